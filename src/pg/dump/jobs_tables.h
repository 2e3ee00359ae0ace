/*
 * jobs_tables.h
 *		Letting the database's owner dump the tables of qlog_jobs.
 *
 * These tables have the rows of all queues, so no role has SELECT on them by default. A policy would fail pg_dump, and a
 * grant would also open their statistics. So pg_dump's own two statements run as pg_read_all_data, for an owner who may read
 * every row that they show.
 */
#ifndef QLOG_DUMP_JOBS_TABLES_H
#define QLOG_DUMP_JOBS_TABLES_H

#include "postgres.h"

#include "nodes/nodes.h"

/*
 * Is this such a statement, which must run as pg_read_all_data? If it dumps one of the tables, and the role may not,
 * raise 42501 with the grant.
 */
extern bool qlog_jobs_tables_admit(const Node *statement);

/* For qlog_check_setup(): does a dump by the database's owner work? If it may not, set the hint to the grant, and otherwise to NULL. */
extern void qlog_jobs_tables_advise(const char **detail, const char **hint);

#endif							/* QLOG_DUMP_JOBS_TABLES_H */
