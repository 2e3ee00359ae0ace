/*
 * publication.h
 *		Keeping qlog_dumped_queues out of publications FOR ALL TABLES, where qlog_own_schema is installed.
 *
 * The same goes for the tables of handlers and schedules (tasks.h).
 *
 * A subscriber without qlog would fail on that table. PostgreSQL publishes every permanent table, and
 * pg_dump on a standby dumps no other kind, so the table cannot step aside by itself. Instead it is taken
 * out of the list that subscribers ask for, and out of the changes that pgoutput sends. A publication that
 * names the table or its schema still carries it.
 *
 * Both happen only in a database that has qlog_own_schema and such a publication. A TRUNCATE of the table
 * is held back wherever qlog is installed. In other databases the hooks only pass their calls on.
 */
#ifndef QLOG_CATALOG_PUBLICATION_H
#define QLOG_CATALOG_PUBLICATION_H

/* Called by _PG_init while preloading: chains planner_hook and the decoding of heap records. */
extern void qlog_publication_init(void);

#endif							/* QLOG_CATALOG_PUBLICATION_H */
