/*
 * table_dump.h
 *		Dumping a queue that several tables on the server queue_copy name.
 *
 * Any role can create such a table, and pg_dump reads it with the rights of the dumping role. Each
 * table brings its own copy of the messages. The server cannot tell which tables a dump is going to
 * include, so it does not choose one of them. It warns when it meets the second copy, and keeps
 * further tables from harming the queue's best one. A restore skips the copies that it recognizes (table_restore.h).
 */
#ifndef QLOG_TABLE_TABLE_DUMP_H
#define QLOG_TABLE_TABLE_DUMP_H

#include "pg/catalog/list.h"

/* What one table does with the messages of one queue in a dump. */
typedef struct QlogDumpPart
{
	bool		is_left_out;	/* it shows none of them */
	bool		is_spare;		/* it may skip a message that its columns cannot show */
	bool		hides_dedup_ids;
} QlogDumpPart;

/* Has this transaction the settings with which pg_dump reads tables? */
extern bool qlog_table_dump_is_running(void);

/* Call this when a dump of the table meets the first message of a queue. It gives the warnings. */
extern QlogDumpPart qlog_table_dump_queue(Oid table, const QlogListed *queue);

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

/* Name each queue that has several tables, with these and the one to dump. Returns NULL if there is none. */
extern const char *qlog_table_describe_rivals(void);

/*
 * Warn of each queue that has had messages, and that several tables could have filled. pg_dump and pg_restore show
 * the warnings above only with --verbose, and the sessions of a parallel restore do not know of each other.
 */
extern void qlog_table_warn_after_restore(void);

/* Return the quoted name of a table with its schema, or its OID if it has been dropped. */
extern const char *qlog_table_name(Oid table);

#endif							/* QLOG_TABLE_TABLE_DUMP_H */
