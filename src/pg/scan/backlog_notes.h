/*
 * backlog_notes.h
 *		The half of a backlog scan that asks the state which messages there are.
 *
 * Each function adds the notes of one slice, under the shared state lock, and writes the log out so
 * that their messages can be read. Only the files of the scan call them, holding no lock.
 */
#ifndef QLOG_SCAN_BACKLOG_NOTES_H
#define QLOG_SCAN_BACKLOG_NOTES_H

#include "pg/group/copies.h"
#include "pg/group/dead_walk.h"
#include "pg/read/delayed.h"

/* The values that a column may have, sorted by qlog_name_compare. Ids count as names of 16 bytes. */
typedef struct QlogChoice
{
	bool		given;			/* otherwise any value will do */
	uint32		n;
	QlogName   *values;
} QlogChoice;

extern int	qlog_name_compare(const void *a, const void *b);
extern bool qlog_choice_has(const QlogChoice *choice, QlogName value);

/* A consumer group whose rows are wanted. */
typedef struct QlogNotedGroup
{
	uint64		id;				/* in the state, unless it is `own` */
	uint64		dead_side;		/* or 0 */
	bool		own;			/* made by this transaction, so it has no place in the partitions
								 * yet */
	QlogName	name;
} QlogNotedGroup;

/* What the state says about one message and group. */
typedef struct QlogNote
{
	const QlogNotedGroup *group;
	QlogHolder	holder;
	uint64		target;			/* the partition that it belongs to */
	QlogDeadLetter letter;		/* of a dead one */
} QlogNote;

/* The current slice of one scan. */
typedef struct QlogNotes
{
	const QlogQueue *queue;
	uint64		takes;			/* of the scan's horizon */
	bool		committed;		/* as in its filter */
	uint32		states;			/* others need not be noted */
	QlogNotedGroup *groups;
	uint32		ngroups;
	QlogNote   *notes;
	QlogLocation *locs;			/* one for each note */
	uint32		n;
	uint32		cap;
} QlogNotes;

/* Positions [at, end) of a partition or a side queue that are still to be noted. */
typedef struct QlogStretch
{
	uint64		partition;
	uint64		at;
	uint64		end;
	bool		backward;		/* the slices are taken from the end, though each of them ascends */
	bool		only_timed;		/* only flights with a visible_at of their own are wanted */
	uint32		most;			/* messages in the next slice; 0 for a whole one */
	uint8		side;			/* QC_SIDE_* */
	const QlogNotedGroup *group;	/* of dead letters */
	uint64		late_at;		/* out: the positions [late_at, late_end) were not visible yet */
	uint64		late_end;
} QlogStretch;

/* What the state says about a stretch, in one hold of its lock. */
typedef struct QlogSurvey
{
	uint64		seq;			/* of the newest entry */
	uint64		ascends_from;	/* as in QcQueue, but UINT64_MAX if there is no such entry */
	uint64		undelivered;	/* the first wanted message without a flight, or UINT64_MAX */
	uint64		flights_end;	/* no wanted flight lies here or above */
} QlogSurvey;

/* Set the groups: those that this transaction sees and that are wanted. */
extern void qlog_notes_groups(QlogNotes *notes, const QlogChoice *wanted);

/* Raise 40001 if a seek has replaced one of them since, or if one has been dropped and the result is `partial`. */
extern void qlog_notes_check_groups(const QlogNotes *notes, bool partial);

/*
 * Find the first partition from *id to `last`, in either direction, that may have wanted messages. Returns false if
 * there is none. It may pause the state lock, and may rouse sleepers.
 */
extern bool qlog_notes_find_partition(const QlogNotes *notes, uint64 *id, uint64 last, bool backward);

/*
 * If only leased messages are wanted, and they are few among many flights, return a palloc'd array of stretches that has
 * them all, in the order of their places. Otherwise return NULL.
 */
extern QlogStretch *qlog_notes_few_leased(const QlogNotes *notes, uint32 *n);

/* Complete the stretch of a record in the log. Returns false if its partition has no wanted messages. */
extern bool qlog_notes_describe(const QlogNotes *notes, QlogStretch *stretch);

/* Return about how many messages are wanted, or more. */
extern uint64 qlog_notes_estimate(const QlogNotes *notes);

/* Narrow a stretch of a partition or of the delayed messages to its first and last wanted positions, and describe it. */
extern void qlog_notes_survey(const QlogNotes *notes, QlogStretch *stretch, QlogSurvey *survey);

/* Note messages of a partition or dead letters, and shorten the stretch. Its end drops to the partition's stable one. */
extern void qlog_notes_partition(QlogNotes *notes, QlogStretch *stretch);
extern void qlog_notes_dead(QlogNotes *notes, QlogStretch *stretch);

/* Note the current slice of a walk. A delayed message gets a note for each group. */
extern void qlog_notes_delayed(QlogNotes *notes, const QlogDelayedWalk *walk);

/*
 * Note a copy for the groups that have not finished it, except for those whose bit in `done` is set. Returns
 * false if it was a dead letter, and has left since the last look.
 */
extern bool qlog_notes_copy(QlogNotes *notes, const QlogCopy *copy, uint64 done);

#endif							/* QLOG_SCAN_BACKLOG_NOTES_H */
