/*
 * draft.h
 *		The sweeper's copy of the inventory during one step, and the bounds within which it keeps the files.
 *
 * Only the process with the sweeper's duty has a draft. Readers see its changes once it is shown or saved.
 */
#ifndef QLOG_PAST_DRAFT_H
#define QLOG_PAST_DRAFT_H

#include "pg/past/filed.h"

/* A draft, in palloc'ed memory. */
typedef struct QlogDraft
{
	QcPastInventory *inventory;
	bool		is_changed;		/* in a way that must be saved */
	int64		now;
	uint64		max_bytes;		/* of all files; 0 until qlog_draft_measure */
	uint32		file_bytes;		/* at which a file is full */
	bool		may_write;
	QcError		err;			/* the first failure */
} QlogDraft;

/* Begin a draft. It writes no files until the disk has been measured. */
extern QlogDraft qlog_draft_begin(void);
extern void qlog_draft_measure(QlogDraft *draft);

/* Note the outcome of a write, and return whether it has succeeded. After a failure, nothing is written for some seconds. */
extern bool qlog_draft_check(QlogDraft *draft, QcStatus status, const QcError *err);

/* Save the inventory if it has changed. */
extern void qlog_draft_save(QlogDraft *draft);

/* List a new, empty file, whose oldest row has this time. Earlier pointers to files stay valid. */
extern QcPastFile *qlog_draft_add_file(QlogDraft *draft, QcPastSeries series, int64 opened_at);
extern void qlog_draft_remove_file(QlogDraft *draft, uint64 number);

/* Add a gap. It joins an earlier one that is near. */
extern void qlog_draft_add_gap(QlogDraft *draft, QcPastGap gap);

/* Remove files until so many more bytes fit. */
extern void qlog_draft_make_room(QlogDraft *draft, uint64 bytes);

/* Remove the files and gaps that are older than qlog.history_retention. */
extern void qlog_draft_forget_old(QlogDraft *draft);

#endif							/* QLOG_PAST_DRAFT_H */
