/*
 * unfinished.h
 *		Picking the unfinished messages out of a queue's records, by the state at a dump's cut.
 *
 * The messages that are found must add up to the counts of that state. So a damaged or missing record is noticed
 * exactly if the dump needs it. Of a finished message, only a dedup id within its window is picked.
 */
#ifndef QLOG_DUMP_UNFINISHED_H
#define QLOG_DUMP_UNFINISHED_H

#include "pg/dump/row_writer.h"
#include "pg/files/dumps.h"

#include "core/format/record.h"

/* The name of a queue, a partition or a group in a state. */
#define QLOG_NAME_IN(st, object) ((QlogName) {(object)->name_len == 0 ? "" : qc_name_at((st), (object)->name), (object)->name_len})

/* The search for the unfinished messages of one queue. */
typedef struct QlogUnfinished
{
	QcState    *st;
	const QlogDumpRange *range;
	uint64		id;				/* of the queue */
	uint64		log;
	QlogName	name;
	bool		is_damaged;
	bool		is_forbidden;	/* the role may not read the queue, so any row fails the dump */
	bool		keeps_leases;	/* a leased message stays hidden until its lease ends, as in pgmq */
	int64		dedup_since;	/* finished messages from this time on hold their dedup ids, or 0 */
	int64		missing;		/* it is 0 once all are found */
	int64		nrows;			/* and so the last ordinal */
} QlogUnfinished;

/* What the state says about the messages of one record. It has no pointer into the state. */
typedef struct QlogRecordFacts QlogRecordFacts;

/* Begin the search. The caller holds the lock of a shared state, and then sets the name. */
extern QlogUnfinished qlog_unfinished_begin(QcState *st, const QlogDumpRange *range, const QcQueue *queue);

/*
 * Copy the facts about a record of the queue, or set NULL if it yields no row. The caller holds the lock
 * of a shared state. Returns QC_RETRY if the dump must go over to a private state.
 */
extern QcStatus qlog_unfinished_judge(QlogUnfinished *search, const QcRecord *record, QlogRecordFacts **facts, QcError *err);

/*
 * Add the texts of the reasons to these facts, without the lock. Sets *has_any if there are reasons. A shared state
 * may have lost them meanwhile, so the caller must then check that it still serves.
 */
extern QcStatus qlog_unfinished_read_reasons(const QlogUnfinished *search, const QcRecord *record, QlogRecordFacts *facts, bool *has_any,
											 QcError *err);

/* Write the rows of that record. This needs no lock. Returns QC_RETRY if the batch is full before their end. */
extern QcStatus qlog_unfinished_write(QlogUnfinished *search, const QcRecord *record, QlogRecordFacts *facts,
									  QlogDumpRows *rows, QcError *err);

#endif							/* QLOG_DUMP_UNFINISHED_H */
