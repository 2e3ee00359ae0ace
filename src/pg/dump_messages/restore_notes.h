/*
 * restore_notes.h
 *		The table _qlog_dump_messages.restores, which says what restores have done.
 *
 * A note of success keeps a repeated restore from giving a queue the same messages again. A note of a problem shows in
 * qlog_health. The table has no index, and is used without triggers or privilege checks.
 */
#ifndef QLOG_DUMP_MESSAGES_RESTORE_NOTES_H
#define QLOG_DUMP_MESSAGES_RESTORE_NOTES_H

#include "postgres.h"

#include "nodes/pg_list.h"
#include "storage/itemptr.h"

#define QLOG_RESTORE_AGAIN_HINT \
	"Remove the cause, and run pg_restore --data-only --schema=_qlog_dump_messages on a dump that has the messages. " \
	"To do without them, let the owner of the database delete only the row with this problem from _qlog_dump_messages.restores."

/* One row. */
typedef struct QlogRestoreNote
{
	const char *queue;			/* NULL for all queues */
	const char *problem;		/* whole sentences, or NULL if the queue was restored */
	const char *dump_id;
	uint64		queue_id;		/* of the restored queue */
	Oid			role;
	ItemPointerData place;
} QlogRestoreNote;

/* Return the newest notes, or NIL if the database lacks the extension. */
extern List *qlog_restore_notes_read(void);

/* Add a note, and delete one that was read. */
extern void qlog_restore_notes_add(const QlogRestoreNote *note);
extern void qlog_restore_notes_delete(QlogRestoreNote *note);

/* Report the problem of a note at this level. */
extern void qlog_restore_note_report(int level, const QlogRestoreNote *note);

/* Warn of each problem. pg_restore shows the restore's own warnings only with --verbose. */
extern void qlog_restore_notes_warn(void);

#endif							/* QLOG_DUMP_MESSAGES_RESTORE_NOTES_H */
