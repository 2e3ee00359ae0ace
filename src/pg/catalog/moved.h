/*
 * moved.h
 *		What the stored row of a queue (stored.h) says about messages that stayed behind in a move.
 *
 * There are three kinds of move:
 *
 * - A clone of a template has rows with the origin of another database. Its queues start empty.
 * - A dump or a subscription inserts rows. The trigger (pg/dump/dump.c) creates the queues and notes
 *	 where their messages are. The first use warns, and the messages can be imported at any time.
 * - After pg_upgrade, rows have the origin of this database and of another directory. That directory
 *	 can only be adopted as a whole, so the queues are stranded: no queue is created in the database
 *	 until the directory is back or qlog_finish_move() has given it up.
 */
#ifndef QLOG_CATALOG_MOVED_H
#define QLOG_CATALOG_MOVED_H

#include "pg/catalog/stored.h"

/* Would the queue of this row be stranded if it were missing from the state? */
extern bool qlog_moved_strands(const QlogStored *row);

/* Report a stranded queue, with SQLSTATE 55000. */
extern void qlog_moved_report_stranded(int level, const QlogStored *row);

/* Before a queue is created from its row: warn if the row says that this very directory had the queue. */
extern void qlog_moved_report_lost(const QlogStored *row);

/* Say where the row's queue has left messages, or return NULL. This is not for a stranded queue. */
extern const char *qlog_moved_left_behind(const QlogStored *row);

/* The remedies, for a stranded queue or else for messages that were left behind. */
extern char *qlog_moved_hint(bool stranded);

/*
 * Call this when the session first meets a committed queue. It warns of messages that were left
 * behind, and notes the queue as stale if its row needs writing. It waits for no lock.
 */
extern void qlog_moved_meet(QlogName name, const QlogQueue *queue);

/* Have the queue's row checked when this session next commits queue work (record.h). */
extern void qlog_moved_note_stale(uint64 queue);

/* The ids of these queues, as uint64 pointers in TopMemoryContext. record.c removes them. */
extern List *qlog_moved_stale;

#endif							/* QLOG_CATALOG_MOVED_H */
