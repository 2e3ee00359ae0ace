/*
 * table_restore.h
 *		Restoring a queue whose messages several tables of a dump bring (table_dump.h).
 *
 * A dump cannot know which tables will follow, but a restore knows which have come. If a queue has several tables, the
 * session remembers the messages of the first that covers another one. A row of a covered table is skipped if it repeats
 * one of these. Any other row is pushed, so a doubt leads to a second copy, and never to a loss.
 *
 * The session forgets the messages when it begins another restore or a load, and when a rollback undoes any of them.
 */
#ifndef QLOG_DUMP_TABLE_RESTORE_H
#define QLOG_DUMP_TABLE_RESTORE_H

#include "pg/catalog/list.h"

/* The parts of a row by which its message is recognized. */
typedef struct QlogRestoredRow
{
	const uint8 *id;			/* or NULL */
	const char *payload;
	size_t		payload_len;
	bool		has_partition;	/* its table has that column */
	QlogName	partition;
	bool		has_dedup_id;
} QlogRestoredRow;

/* Call this before a table restores messages of a queue. If it returns true, pass their rows to the functions below. */
extern bool qlog_restored_begin(Oid table, QlogName queue);

/* Is the row to be skipped? A further table gets one warning for the rows that it skips, and one for the others. */
extern bool qlog_restored_skips(Oid table, QlogName queue, const QlogRestoredRow *row);

/* Note that a row has been pushed. */
extern void qlog_restored_note(Oid table, QlogName queue, const QlogRestoredRow *row);

#endif							/* QLOG_DUMP_TABLE_RESTORE_H */
