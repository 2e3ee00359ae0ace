/*
 * table_dump.h
 *		The tables on the server queue_copy through which releases up to 1.11 dumped messages (table_restore.h).
 */
#ifndef QLOG_DUMP_TABLE_DUMP_H
#define QLOG_DUMP_TABLE_DUMP_H

#include "pg/catalog/list.h"

/* Warn that a second table brings the messages of a queue. */
extern void qlog_table_warn_of_copies(QlogName queue, Oid first, Oid second);

/* Has the table all columns, and does a restore through it keep all that one through the other table would? */
extern bool qlog_table_covers(Oid table, Oid other);

/* Return the table through which the extension pgmq dumps its messages, or InvalidOid. */
extern Oid	qlog_table_of_pgmq(void);

/* List the tables that a dump may include, and whose rows a restore can push. */
extern List *qlog_table_list_loadable(MemoryContext memory);

/* Has such a list another table for the queue, which this one covers? */
extern bool qlog_table_covers_rival(const List *tables, Oid table, const char *queue);

/* Return the quoted name of a table with its schema, or its OID if it has been dropped. */
extern const char *qlog_table_name(Oid table);

#endif							/* QLOG_DUMP_TABLE_DUMP_H */
