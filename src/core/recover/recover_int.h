/*
 * recover_int.h
 *		Declarations that the files of recovery share. The public interface is recover.h.
 *
 * Recovery reads the logs twice: pass 1 finds the end (end.c), and pass 2 applies the entries
 * (replay.c). It is the only owner of the state, so no function here needs a lock.
 *
 * Memory grows with the number of logs, damaged places and parts of one entry, and by one bit per
 * entry. It never grows with the bytes or records of the logs or of the stash.
 */
#ifndef QC_RECOVER_RECOVER_INT_H
#define QC_RECOVER_RECOVER_INT_H

#include "core/apply/apply.h"
#include "core/base/array.h"
#include "core/base/intervals.h"
#include "core/dir/stash_segments.h"
#include "core/format/walrec.h"
#include "core/read/scan.h"
#include "core/recover/recover.h"
#include "core/state/log.h"

#define QC_NO_SEQ UINT64_MAX

/* One log directory, and how far the current pass has read its records above the mark. */
typedef struct QcLogTail
{
	uint64_t	log;
	bool		known;			/* the checkpoint knows it */
	bool		gone;			/* renamed away */
	bool		lost;			/* files that the checkpoint expects are missing or damaged */
	QcScanPlace lost_at;		/* ... and where it expects the log to end */
	uint64_t	start_file;		/* where records above the mark begin; 0 if none is read */
	uint64_t	start_position;
	QcScan	   *scan;			/* NULL if nothing is left to read */
	uint64_t	last_seq;		/* of the last record taken in this pass, 0 = none */
	uint64_t	tail_file;		/* the end of the last record taken */
	uint64_t	tail_position;
	bool		clean;			/* only zeros follow the tail */
	uint64_t	idle_size;		/* of the active file if the log is idle (merge.c), or else 0 */
} QcLogTail;

/* A place in a log where a valid record was expected and not found. */
typedef struct QcDamagedPlace
{
	uint32_t	log_index;
	uint64_t	file;
	uint64_t	position;
	uint64_t	size;			/* of the record, by its len */
	uint64_t	after;			/* seq of the record before it in its log, 0 = none */
	uint64_t	before;			/* seq of the next record, or QC_NO_SEQ */
	bool		message;		/* it was one message record, so only queues are affected */
	bool		solo;			/* that record was a whole entry */
	bool		used;			/* it already accounts for a missing seq */
	QcError		fault;
} QcDamagedPlace;

/* A message record of a bundle. */
typedef struct QcBundleRecord
{
	uint64_t	partition;
	uint64_t	first;
	uint32_t	count;
	uint32_t	size;
	uint64_t	file;
	uint64_t	position;
	bool		dedups;			/* a message may have a dedup id; known only for a start's replay */
} QcBundleRecord;

/* One log's share of an entry: message records, ended by the entry, a stub, or nothing. */
typedef struct QcBundlePart
{
	uint64_t	log;
	uint32_t	log_index;
	uint32_t	record;			/* its first message record in the bundle */
	uint32_t	nrecords;
	uint32_t	matched;		/* of these, named by append effects so far */
	uint32_t	ndamaged;		/* message records that are damaged */
	uint32_t	damage;			/* index of one of them in QcRecovery.damages */
	uint8_t		end;			/* kind of its closing record; QC_KIND_PAD if none */
	bool		is_void;		/* belongs to an epoch that had ended below its seq */
	uint32_t	copies;
	uint64_t	epoch;
	uint64_t	durable_seq;	/* as a solo record states it */
	int64_t		created_at;
	size_t		payload;		/* offset of that record's payload in QcBundle.bytes */
	uint32_t	payload_len;
	uint64_t	end_file;		/* the end of its last record */
	uint64_t	end_position;
} QcBundlePart;

/* All records of one seq. */
typedef struct QcBundle
{
	uint64_t	seq;
	uint32_t	nparts;
	uint32_t	cap_parts;
	QcBundlePart *parts;		/* by log */
	uint32_t	nrecords;
	uint32_t	cap_records;
	QcBundleRecord *records;
	uint32_t	nbytes;
	uint32_t	cap_bytes;
	uint8_t    *bytes;			/* payloads of entries and stubs */
} QcBundle;

/* Epochs in the order in which they began: the checkpoint's, then those in logs and stash. */
typedef struct QcEpochList
{
	uint32_t	count;
	uint32_t	cap;
	QcEpochRow *rows;
} QcEpochList;

/* An epoch whose first entry is in the stash. */
typedef struct QcLineageEpoch
{
	uint64_t	epoch;
	uint64_t	first_seq;
	uint64_t	lsn;			/* of its WAL record's end */
	uint32_t	timeline;
} QcLineageEpoch;

/* This server's lineage, as far as the stash shows it. */
typedef struct QcLineage
{
	uint32_t	count;
	uint32_t	cap;
	QcLineageEpoch *epochs;		/* sorted: LSN and first seq ascend */
	uint32_t	above;			/* the first that begins above the mark */
	uint32_t	next;			/* pass 1: the first that the logs have not reached */
} QcLineage;

/* A repeated decision on a seq, which overrides the earlier ones. */
typedef struct QcRedecision
{
	uint64_t	seq;
	uint64_t	at;				/* seq of the entry that decides it again */
} QcRedecision;

/* The decisions seen in pass 1 (decide.c). */
typedef struct QcDecisions
{
	uint64_t	base;			/* seq of the first bit */
	uint64_t	nbits;
	uint8_t    *bits;			/* decided at least once */
	uint32_t	nagain;
	uint32_t	cap_again;
	QcRedecision *again;
	uint32_t	nproven;		/* seqs whose commit another lineage has logged */
	uint32_t	cap_proven;
	uint64_t   *proven;
	uint64_t	examined;		/* last seq that qc_decisions_ordered has seen */
} QcDecisions;

/* The WAL record of an entry of this directory and this server's history. */
typedef struct QcStashEntry
{
	uint64_t	seq;
	uint64_t	end_lsn;
	uint64_t	segment;		/* its place in the stash, for errors */
	uint64_t	position;
	uint8_t    *body;			/* a copy, into which `wal` points */
	QcWalEntry	wal;
} QcStashEntry;

/* The entries in one segment of the stash. */
typedef struct QcStashSpan
{
	uint64_t	segment;
	uint64_t	position;		/* of the last one */
	uint64_t	low;			/* their seqs */
	uint64_t	high;
} QcStashSpan;

/* The first entry at or below the mark of which the stash has records for a log. */
typedef struct QcStashReach
{
	uint64_t	log;
	uint64_t	seq;
} QcStashReach;

/* What is known of the stash, and a window of its entries (stash_window.c). */
typedef struct QcStash
{
	uint32_t	nspans;
	uint32_t	cap_spans;
	QcStashSpan *spans;
	uint64_t	last_carried;	/* of the entries from the end on, or 0 */
	uint64_t	first_missing;	/* the same for those that are committed and only referenced */
	uint64_t	after;			/* the window has the seqs in (after, through] */
	uint64_t	through;
	uint32_t	count;
	uint32_t	cap;
	QcStashEntry *entries;		/* by seq, one per seq */
	uint64_t	told;			/* the largest seq of a barrier in a live epoch */
	uint32_t	nbarriers;
	uint32_t	cap_barriers;
	QcWalMark  *barriers;
	uint64_t	last_entry;		/* the seq of the last replicated entry */
	uint32_t	nreaches;
	uint32_t	cap_reaches;
	QcStashReach *reaches;		/* by log */
} QcStash;

/* Which entries the stash can give back (gap.c). */
typedef struct QcCoverage
{
	uint64_t	highest;		/* the highest seq that it mentions */
	uint64_t	reached;		/* the same among the records that can satisfy a follower's witness */
	uint64_t	chain;			/* its last replicated entry */
	uint64_t	needed;			/* the last entry that such entries rest on and that it lacks */
	uint64_t	hole;			/* its last replicated entry before that one */
	uint64_t	durable;		/* as `needed`, for the other entries */
	uint64_t	first;			/* the latest run of these without a hole */
	uint64_t	last;
	bool		completes_logs; /* the logs end before the witness, and it has all work in between */
} QcCoverage;

/* One record of a parcel. */
typedef struct QcPiece
{
	uint64_t	log;
	uint8_t    *bytes;			/* unsalted */
	uint32_t	order;			/* in its log */
	QcRecord	record;
} QcPiece;

/* The records of one entry on their way from the WAL into the logs. Its memory is reused. */
typedef struct QcParcel
{
	uint32_t	count;
	uint32_t	cap;
	QcPiece    *pieces;			/* the entry record comes last, until qc_parcel_finish */
	bool		solo;
	QcEntry		entry;			/* without effects if solo */
	uint8_t    *stubs;
	uint8_t    *stripped;		/* the entry record that qc_parcel_strip has made */
	uint8_t    *fitted;			/* the same for qc_parcel_fit */
	uint8_t		implied[QC_WALREC_IMPLIED_SIZE];	/* the entry record of a short joint push */
} QcParcel;

/* The logs are cut at a damaged entry, and the later ones are appended again (rescue.c). */
typedef struct QcRescue
{
	uint64_t	from;			/* that entry; 0 if there is no rescue */
	uint64_t	last;			/* the last entry that the logs had */
	uint64_t	confirmed;		/* the WAL has had the records of the entries up to here */
	uint64_t	lost;			/* entries that neither the logs nor the stash have whole */
	bool		is_stored;		/* the file exists */
	bool		is_cut;			/* ... and the logs have been cut */
	QcError		reason;			/* the damage at `from` */

	/* The walk over the logs. */
	uint64_t	expected;		/* the next seq */
	uint64_t	untravelled;	/* missing entries that the WAL was not meant to have */
	bool		has_local_queue;
	bool		is_surveyed;	/* an earlier walk has counted the losses */

	/* The entry that was read last, from the logs or from the file. */
	uint8_t    *body;
	uint32_t	body_len;
	uint64_t	offset;			/* in the file, behind it */
} QcRescue;

/* A recovery under way. */
typedef struct QcRecovery
{
	QcRecover  *r;
	uint32_t	nlogs;
	uint32_t	cap_logs;
	QcLogTail  *logs;			/* sorted by id */
	uint32_t	nheap;
	uint32_t   *heap;			/* logs with a record to be taken, by its seq */
	uint32_t	ndamages;
	uint32_t	cap_damages;
	QcDamagedPlace *damages;
	QcBundle	bundle;			/* the current bundle */
	QcEpochList epochs;
	QcLineage	line;
	QcDecisions decisions;
	QcStash		stash;
	QcCoverage	cover;
	uint64_t	excused;		/* the start has given up missing entries up to here */
	uint64_t	void_seq;		/* salvage gives up this entry of the stash, or 0 */
	QcRescue	rescue;
	bool		lossy;			/* entries are given up, so later ones may not fit (fit.c) */
	bool		rehearsing;		/* entries are applied, but nothing is written */
	uint64_t	durable_seq;	/* largest one seen */
	bool		cut;			/* something was cut */
	bool		live_stash;		/* the stash holds a seq at or above the end */
	uint64_t	new_epoch;		/* the one that recovery begins */
	uint64_t	barrier_lsn;	/* the end of the barrier that the start confirms */
	QcIntervals given;			/* messages that are given up ... */
	QcIntervals spared;			/* ... unless they are kept or finished after all */
	uint64_t	last_seen;		/* the last seq from the hard fault on that a log has */
	uint64_t	confirmed;		/* the largest seq that the entries from there on confirm */
	uint64_t	nreleased;		/* messages released because their pops never committed */
	uint32_t	nlost;			/* logs that are lost, unless the WAL mends them */
	bool		has_missing_log;	/* one of them is gone, and not merely too short */
	QcError		lost_error;		/* the error of the first lost log */
	uint64_t	ticks;
	const char *phase;			/* the phase that was reported last */
	QcParcel	parcel;
	bool		replicated;		/* the checkpoint, the logs or the stash show a replicating server */
	uint64_t	before_wal;		/* the last entry that the stash cannot give back, if replicated */
	uint64_t	used;			/* as QcFollowing.used */
	uint64_t	vouched;		/* the WAL has every replicated entry up to this seq */
	bool		replaying;		/* pass 2 has begun */
	bool		following;		/* this start ends as a follower */
	bool		folding;		/* ... and has done so: entries now come from the WAL */
	uint64_t	behind;			/* bytes of WAL that the follower has yet to fold in this round */
	QcStashReader reader;		/* the follower's place, or that of the window */
	uint8_t    *unpacked;		/* the messages of a compressed record */
	uint32_t	cap_unpacked;
	uint64_t	scanned_lsn;	/* the start has checked the epochs up to here */
	uint32_t	empty_rounds;	/* left in which queues that do not travel are emptied */
	uint64_t	provisional_seq;	/* decided entries up to this seq may be provisional */
	uint64_t	provisional_finish; /* the newest of these that deletes or reschedules */
	bool		provisional_finishes;	/* there is more than one such entry */
	uint64_t	empty_until;	/* a round ends when the entries up to this seq are settled */
	uint64_t   *pinned;			/* the partitions of the current entry (resident.c) */
	uint32_t	npinned;
	uint32_t	cap_pinned;
	uint64_t   *passed;			/* broken entries of other databases, which a private replay passes
								 * over; ascending */
	uint32_t	npassed;
	uint32_t	cap_passed;
} QcRecovery;

/* Take or release the state lock, if a follower shares the state. */
static inline void
qc_recover_lock(QcRecovery *rc, bool take)
{
	if (rc->r->hooks.lock != NULL)
		rc->r->hooks.lock(rc->r->hooks.context, take);
}

/* Let the readers of a standby in between two slices of work. The caller holds the state lock. */
static inline void
qc_recover_pause(QcRecovery *rc)
{
	qc_recover_lock(rc, false);
	qc_recover_lock(rc, true);
}

/*
 * ahead.c: do most of the work of an effect, or of committing an entry, in slices beforehand. Only a
 * follower calls these. It holds the state lock, which they release between slices.
 */
extern void qc_ahead_of_effect(QcRecovery *rc, const QcEffect *effect);
extern void qc_ahead_of_commit(QcRecovery *rc, const QcUnsettled *unsettled, uint64_t lsn);

/* Apply the whole effect of a promotion in such slices. */
extern void qc_ahead_take_over(QcRecovery *rc);

/* Free a recovery with everything that it owns. */
extern void qc_recover_free(QcRecovery *rc);

static inline QcLog *
qc_recover_log(QcRecovery *rc, const QcLogTail *tail)
{
	return qc_log_by_id(rc->r->st, tail->log);
}

/*
 * Report progress at the beginning of a phase and now and then within it. Returns QC_INTERRUPTED
 * if the caller wants to stop. phase must be a constant, as it is compared by address.
 */
extern QcStatus qc_recover_tick(QcRecovery *rc, const char *phase, uint64_t done, uint64_t total,
								QcError *err);

/* The tail of a log, or NULL if the log has no directory. */
extern QcLogTail *qc_recover_tail(QcRecovery *rc, uint64_t log);

/* Add a log to be read from file and position. This invalidates pointers into rc->logs. */
extern QcStatus qc_recover_add_tail(QcRecovery *rc, uint64_t log, bool known, uint64_t file,
									uint64_t position, QcError *err);

/* ---- merge ---- */

/* Begin a pass over all tails. */
extern QcStatus qc_merge_begin(QcRecovery *rc, QcError *err);

/* Begin a scan of one log. In a private replay, that is a scan of a live log. */
extern QcStatus qc_merge_begin_scan(QcRecovery *rc, QcScan *scan, uint64_t log, QcScanPlace from, QcError *err);

/* The seq of the next bundle, or QC_NO_SEQ if there is none. */
extern uint64_t qc_merge_peek(const QcRecovery *rc);

/* Take the next bundle into rc->bundle; QC_END after the last. */
extern QcStatus qc_merge_next(QcRecovery *rc, QcError *err);

/* Close all scans. Each tail then points past the last record taken from its log. */
extern void qc_merge_end(QcRecovery *rc);

/*
 * Account for a missing seq with an unused damaged solo record that lies between the right
 * neighbours, and mark that record as used. Returns NULL if there is none.
 */
extern QcDamagedPlace *qc_merge_excuse(QcRecovery *rc, uint64_t seq);

/* A damaged place that may have held a part of this entry, or NULL. */
extern const QcDamagedPlace *qc_merge_suspect(const QcRecovery *rc, uint64_t seq);

/* ---- bundle ---- */

typedef enum QcBundleState
{
	QC_BUNDLE_WHOLE,
	QC_BUNDLE_DAMAGED,			/* whole but for damaged message records */
	QC_BUNDLE_PARTIAL,			/* a part is missing, or parts do not agree */
	QC_BUNDLE_VOID				/* all parts belong to epochs that had ended */
} QcBundleState;

/* The entry that a complete bundle holds: either a solo record or a decoded entry. */
typedef struct QcWhole
{
	const QcBundlePart *part;	/* that holds it */
	bool		solo;
	uint64_t	last;			/* seq: its own, or the end of the range that it voids */
	QcEntry		entry;
} QcWhole;

/*
 * Classify rc->bundle, ignoring parts of epochs that had ended. *whole is valid unless the bundle
 * is partial or void; *why explains a partial one. Returns QC_VERSION for a newer format.
 */
extern QcStatus qc_bundle_judge(QcRecovery *rc, QcBundleState *state, QcWhole *whole,
								const char **why, QcError *err);

/* The append effect that a solo record implies. */
extern QcEffect qc_bundle_solo_effect(const QcRecovery *rc, const QcWhole *whole);

/* Assemble a bundle: clear it, add each log's records in order, then sort the parts by log. */
extern void qc_bundle_clear(QcBundle *bundle, uint64_t seq);
extern QcStatus qc_bundle_add(QcRecovery *rc, uint32_t log_index, uint64_t log,
							  const QcRecord *record, uint64_t file, uint64_t position,
							  QcError *err);
extern void qc_bundle_sort(QcBundle *bundle);

/* Get a reader for the frames of a message record. It is valid until the next call. */
extern QcStatus qc_recover_frames(QcRecovery *rc, const QcRecord *record, QcReader *frames, QcError *err);

/* Does one of these frames have a dedup id, or is it unreadable? */
extern bool qc_recover_frames_have_dedups(QcReader frames, uint32_t count);

/* ---- epochs ---- */

/* Reset rc->epochs to the epochs of the state. */
extern QcStatus qc_epochs_reset(QcRecovery *rc, QcError *err);

/* Add an epoch unless it is known. It replaces the epochs that began at first_seq or later. */
extern QcStatus qc_epochs_add(QcRecovery *rc, uint64_t epoch, uint64_t first_seq, QcError *err);

/* Add the epochs that a complete entry begins. */
extern QcStatus qc_epochs_learn(QcRecovery *rc, const QcEntry *entry, QcError *err);

/* Is the epoch known, and had its successor begun by seq? */
extern bool qc_epochs_ended(const QcEpochList *list, uint64_t epoch, uint64_t seq);

/* Is the epoch known, and had no successor begun by seq? */
extern bool qc_epochs_live(const QcEpochList *list, uint64_t epoch, uint64_t seq);

/* ---- lineage ---- */

/* Note an epoch found in the stash. lsn is the end of its WAL record. */
extern QcStatus qc_lineage_add(QcRecovery *rc, const QcEpoch *epoch, uint64_t lsn, QcError *err);

/*
 * Once the stash is read, check that the checkpoint belongs to this server's lineage: its
 * timelines and its last commit must be in the history, and it must know the stash's epochs up to
 * the mark. Otherwise set foreign_seq and return QC_HISTORY.
 */
extern QcStatus qc_lineage_check_mark(QcRecovery *rc, QcError *err);

/*
 * Find where the logs leave this server's lineage. Pass 1 has reached rc->bundle, whose last seq
 * is `last`. Returns the first seq of a stashed epoch up to there that the logs do not know, or
 * QC_NO_SEQ.
 */
extern uint64_t qc_lineage_parts_at(QcRecovery *rc, uint64_t last);

/* Is the timeline (0 = unknown) in this server's history? */
extern bool qc_lineage_has_timeline(const QcRecovery *rc, uint32_t timeline);

/* After replay, add the stash's epochs to rc->epochs. */
extern QcStatus qc_lineage_learn(QcRecovery *rc, QcError *err);

/* Does the entry begin an epoch of a timeline that is not in this server's history? */
extern bool qc_lineage_is_foreign(const QcRecovery *rc, const QcWhole *whole);

/* ---- gaps ---- */

/* The seq up to which the witness says that the logs were durable, or 0. The stash's epochs must be known. */
extern uint64_t qc_gap_witnessed(const QcRecovery *rc);

/* The last seq that the logs must have, because the stash goes on behind it. */
extern uint64_t qc_gap_needed(const QcRecovery *rc);

/* Note a record of the stash that belongs to this directory and this history. Call it in WAL order. */
extern void qc_gap_note(QcRecovery *rc, QcWalKind kind, const QcWalEntry *wal);

/* After replay, return QC_GAP if queue work is missing, unless allow_gap or a salvage gives it up. */
extern QcStatus qc_gap_judge(QcRecovery *rc, QcError *err);

/* Report that the entries behind both `after` and the state's seq are missing, up to `last`. */
extern QcStatus qc_gap_error(const QcRecovery *rc, uint64_t after, uint64_t last, QcError *err);

/*
 * An entry could not be applied. Behind a loss, it may rest on missing work in a way that fit.c
 * does not foresee. Then propose the salvage that gives up this one entry.
 */
extern void qc_gap_misfit(QcRecovery *rc, uint64_t seq, QcStatus status);

/* Does that salvage give up this entry of the stash? */
static inline bool
qc_gap_voids(const QcRecovery *rc, uint64_t seq)
{
	return seq == rc->void_seq;
}

/* Were the logs written or copied in an order of their own, so that the stash has to complete them? */
static inline bool
qc_recover_is_ragged(const QcRecovery *rc)
{
	return rc->following || (rc->r->copied && rc->r->from_backup);
}

/*
 * placement.c: return QC_FOREIGN if a log's directory holds a file of another log. Pass 1 calls this
 * when it has opened the logs, before it judges any record.
 */
extern QcStatus qc_placement_check(QcRecovery *rc, QcError *err);

/* ---- rescue ---- */

/* Read the head of the file of an unfinished rescue into rc->rescue, if there is one. */
extern QcStatus qc_rescue_load(QcRecovery *rc, QcError *err);

/* The step "survey": set `last`, `confirmed` and `lost` of a rescue that has just begun. */
extern QcStatus qc_rescue_survey(QcRecovery *rc, QcError *err);

/*
 * After replay, survey the entries [first, last] as if the logs lacked them all. Only `lost` and
 * `has_local_queue` of *survey are of use.
 */
extern QcStatus qc_rescue_survey_range(QcRecovery *rc, uint64_t first, uint64_t last, QcRescue *survey, QcError *err);

/* Set rc->cover.completes_logs if the logs end before the witness, and the stash has all work in between (R11). */
extern QcStatus qc_rescue_survey_lost_end(QcRecovery *rc, QcError *err);

/* Begin a walk over the logs from `from` on. It moves the tails. */
extern QcStatus qc_rescue_walk(QcRecovery *rc, QcError *err);

/* Go to the next entry of the walk that the stash lacks, and put it into rescue.body. QC_END after the last. */
extern QcStatus qc_rescue_step(QcRecovery *rc, QcError *err);

/* Walk to the end, with `visit` after each step unless it is NULL, and put the tails back. */
extern QcStatus qc_rescue_each(QcRecovery *rc, QcStatus (*visit) (QcRecovery *rc, void *context, QcError *err), void *context,
							   QcError *err);

/* The step "rescue": write the file. */
extern QcStatus qc_rescue_store(QcRecovery *rc, QcError *err);

/* Note in the file's name that the logs are cut. */
extern QcStatus qc_rescue_note_cut(QcRecovery *rc, QcError *err);

/* Get the next rescued entry, from the file or in a rehearsal from the logs. Its seq is QC_NO_SEQ after the last. */
extern QcStatus qc_rescue_next(QcRecovery *rc, QcWalEntry *wal, QcError *err);

/* Remove the file, once all restored entries are durable. */
extern QcStatus qc_rescue_remove(QcRecovery *rc, QcError *err);

/* ---- losses ---- */

/* Note that the messages [first, end) of a partition are given up, or that they are no loss in any case. */
extern QcStatus qc_losses_add(QcRecovery *rc, uint64_t partition, uint64_t first, uint64_t end, QcError *err);
extern QcStatus qc_losses_spare(QcRecovery *rc, uint64_t partition, uint64_t first, uint64_t end, QcError *err);

/* Note that all readable messages of rc->bundle are given up. */
extern QcStatus qc_losses_add_bundle(QcRecovery *rc, QcError *err);

/* Report the messages that are lost to the caller. */
extern void qc_losses_tell(QcRecovery *rc);

/* ---- salvage ---- */

/* Note the confirms of rc->bundle, which will be cut. They remain true for earlier entries. */
extern void qc_salvage_note_confirms(QcRecovery *rc);

/* After replay, apply the noted confirms to the entries below the end. */
extern void qc_salvage_confirmed(QcRecovery *rc);

/* Does the state have a queue whose messages are not in the WAL? */
extern bool qc_salvage_has_local_queue(const QcState *st);

/* Mark a log as lost, because it cannot be read from the place that the checkpoint names. */
extern void qc_salvage_log(QcRecovery *rc, QcLogTail *tail, const QcError *why);

/* Refuse the start if logs are lost, unless exactly that many may be given up. */
extern QcStatus qc_salvage_judge_logs(QcRecovery *rc, QcError *err);

/* Continue a lost log in a new file, and put its queues out of service unless it was spared. */
extern QcStatus qc_salvage_renew_log(QcRecovery *rc, QcLogTail *tail, QcLog *log, QcError *err);

/* ---- parcels ---- */

/* Check and decode the records of a carried entry. They stay in the memory of the WAL record. */
extern QcStatus qc_parcel_open(QcParcel *parcel, const QcWalEntry *wal, QcError *err);

/* Make a parcel of an entry record for the system log. */
extern QcStatus qc_parcel_wrap(QcParcel *parcel, uint8_t *record, size_t size, QcError *err);

/* Add the stubs, and sort the pieces by log. */
extern QcStatus qc_parcel_finish(QcParcel *parcel, QcError *err);

/* Take out of rc->parcel the work on local queues that this server cannot use. Its count is 0 if nothing remains. */
extern QcStatus qc_parcel_strip(QcRecovery *rc, QcError *err);

/*
 * Replace the parcel's entry record with one that has these effects, and that names only the logs of the
 * remaining records. The effects must be preceded by room for the new head.
 */
extern QcStatus qc_parcel_reseal(QcParcel *parcel, const QcWriter *effects, uint32_t neffects, QcError *err);

/* After a loss, take out of rc->parcel what rests on the lost entries. Its count is 0 if nothing remains. */
extern QcStatus qc_parcel_fit(QcRecovery *rc, QcError *err);

/* Return QC_DAMAGED if no primary can have made this effect of the current bundle. Needs the state lock. */
extern QcStatus qc_follow_vet(const QcRecovery *rc, const QcEffect *effect, bool joint, QcError *err);

/*
 * Check, append and apply rc->parcel, whose seq is the next. After QC_NOSPACE nothing has changed.
 * After any other error the state is unusable.
 */
extern QcStatus qc_restore_parcel(QcRecovery *rc, QcError *err);

/* Append void entries until the state has reached `last`. Errors are as above. */
extern QcStatus qc_restore_void(QcRecovery *rc, uint64_t last, QcError *err);

/* Write out the ring, sync the dirty files and publish the durable seq. */
extern QcStatus qc_restore_flush(QcRecovery *rc, QcError *err);

/* ---- steps ---- */

/* Insert into the WAL the replicated entries below the end that it lacks. */
extern QcStatus qc_recover_resend(QcRecovery *rc, QcError *err);

/* Insert a rescued entry that was just applied, if it travels and the WAL may lack it. */
extern QcStatus qc_resend_rescued(QcRecovery *rc, QcError *err);

/*
 * Make the WAL record of rc->bundle in a new buffer of *w, which the caller frees. The caller has set
 * the epoch, the xid and the fields of replication in *wal. Damaged message records are left out.
 */
extern QcStatus qc_resend_encode(QcRecovery *rc, const QcWhole *whole, QcWalEntry *wal, QcWriter *w, QcError *err);

/* Does allow_gap skip a record of the stash that had this error? If so, that is noted. */
extern bool qc_recover_gives_up(QcRecovery *rc, QcStatus status);

/* Decode a record of the stash. QC_NOTFOUND means that it belongs to another directory. */
extern QcStatus qc_recover_decode(QcRecovery *rc, const QcStashRecord *record, QcWalEntry *wal, QcError *err);

/* Find the epoch that a QC_WAL_EPOCH record begins. QC_DAMAGED unless it agrees with the record. */
extern QcStatus qc_recover_epoch_of(const QcWalEntry *wal, QcEpoch *epoch, QcError *err);

/* Pass 1: set `required` and `end`, and begin a rescue if a required entry is damaged. */
extern QcStatus qc_recover_find_end(QcRecovery *rc, QcError *err);

/* Pass 2: apply everything below the end. */
extern QcStatus qc_recover_replay(QcRecovery *rc, QcError *err);

/*
 * Apply and index the entry of rc->bundle, whose records are in the logs. A queue-only entry is
 * settled at once; a joint one waits for its decision.
 */
extern QcStatus qc_recover_apply(QcRecovery *rc, const QcWhole *whole, QcError *err);

/* Cut every log in which anything but zeros follows the tail. */
extern QcStatus qc_recover_cut(QcRecovery *rc, QcError *err);

/* Remove the files derived from a log file, or they would be trusted for its new contents. */
extern QcStatus qc_recover_remove_indexes(QcFiles *files, uint64_t log, uint64_t file, QcError *err);

/* After replay, stop counting the logs as lost if they are only too short, and the WAL has all that they lack. */
extern QcStatus qc_refill_spare_logs(QcRecovery *rc, QcError *err);

/* Write the stash's records into the holes below the mark. */
extern QcStatus qc_recover_refill(QcRecovery *rc, QcError *err);

/* Rename a log's files after `file` to *.cut.<seq>, or remove them if they are blank. */
extern QcStatus qc_recover_cut_behind(QcRecovery *rc, uint64_t log, uint64_t file, QcError *err);

/* Rename the log directories that the state does not know and that replay did not read from. */
extern QcStatus qc_recover_retire(QcRecovery *rc, QcError *err);

/*
 * Record in the state where each log ends and which files are ready, and repair the headers of
 * blank files. A lost log is renewed, and a log that a copy lacks is created. Any other missing
 * log that is needed gives QC_MISSING.
 */
extern QcStatus qc_recover_settle_logs(QcRecovery *rc, QcError *err);

/* Sync all log files from the mark on; with many logs, whole file systems if possible. */
extern QcStatus qc_recover_sync(QcRecovery *rc, QcError *err);

/* Read the stash, if there is one, and check the checkpoint against the lineage. */
extern QcStatus qc_recover_read_stash(QcRecovery *rc, QcError *err);

/* After replay, learn the stash's epochs and find its highest barrier. */
extern QcStatus qc_recover_judge_stash(QcRecovery *rc, QcError *err);

/* Look at the entries from the end on, and set live_stash, last_carried and first_missing. */
extern QcStatus qc_stashed_survey(QcRecovery *rc, QcError *err);

/*
 * Find the stash's first entry at or above seq that counts, or NULL. It is valid until the next call.
 * The epochs must be known, as they are from the step "judge" on.
 */
extern QcStatus qc_stashed_from(QcRecovery *rc, uint64_t seq, const QcStashEntry **entry, QcError *err);

/* Free the entries of the window. */
extern void qc_stashed_forget(QcStash *stash);

/* Append, apply and sync the rescued and carried entries from the end on, with void entries for the gaps. */
extern QcStatus qc_recover_restore(QcRecovery *rc, QcError *err);

/* Pass 1: note the decisions of one effect, which was logged at seq `at`. */
extern QcStatus qc_decisions_note(QcRecovery *rc, uint64_t at, const QcEffect *effect, QcError *err);

/*
 * Collect the commits that rc->bundle, an entry of another lineage, records for earlier entries.
 * If they lie in this server's history they are true, and may be recorded nowhere else.
 */
extern QcStatus qc_decisions_prove(QcRecovery *rc, QcError *err);

/* Replay a decision effect logged at seq `at`, skipping foreign and overridden decisions. */
extern void qc_decisions_apply(QcRecovery *rc, uint64_t at, const QcEffect *effect);

/*
 * Find the outcomes of the oldest undecided ordered entries that no earlier call has returned.
 * Stores *n of them, at most `max`, and settles none.
 */
extern QcStatus qc_decisions_ordered(QcRecovery *rc, QcDecisionItem *items, uint32_t max, uint32_t *n,
									 QcError *err);

/* Decide and settle all joint entries that are still undecided. qc_recover_finish logs that. */
extern QcStatus qc_recover_decide(QcRecovery *rc, QcError *err);

/* Begin a new epoch if one is needed, log the decisions and releases, and make them durable. */
extern QcStatus qc_recover_finish(QcRecovery *rc, QcError *err);

/* ---- resident.c ---- */

/* Before an entry is applied: rouse its partitions, and pin them. */
extern QcStatus qc_resident_hold(QcRecovery *rc, const QcWhole *whole, QcError *err);

/* The same for rc->parcel, which need not be whole yet. */
extern QcStatus qc_resident_hold_parcel(QcRecovery *rc, QcError *err);

/* Between two entries: end these pins, and make room if the state memory is short. */
extern QcStatus qc_resident_release(QcRecovery *rc, QcError *err);

/* provisional.c: return QC_RETRY if the next entry, or a promotion (NULL), must not build on provisional outcomes. */
extern QcStatus qc_provisional_check(QcRecovery *rc, const QcParcel *next, bool new_epoch, QcError *err);

#endif							/* QC_RECOVER_RECOVER_INT_H */
