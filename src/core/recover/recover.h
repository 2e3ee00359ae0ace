/*
 * recover.h
 *		Start: from checkpoint rows and logs to the state that may serve (doc/protocol.md, R1 to R10).
 *
 * These are the steps, under the names and in the order of recover_steps in recover.c.  Files change from "retire" on.
 *
 *	 stash		Read the stash and the epochs in it, and find the logs; those of the checkpoint must exist.  A checkpoint
 *				that reaches the first seq of an epoch unknown to it is of another lineage: the result is QC_HISTORY
 *				with foreign_seq, and the caller tries an older checkpoint.
 *	 end		Read the tail of every log from the mark on.  M is the larger of the mark and the largest durable_seq in
 *				any checksummed record, also behind damage; the seqs in (mark, M] are required.  The end E is the first
 *				missing or incomplete seq above M, or the first seq of an epoch that the logs reach without knowing it.
 *	 replay		Apply the complete entries below E in the order of their seqs.
 *	 judge		Find out which entries of the stash count, and whether an entry that the logs lack had committed.
 *	 retire		Rename the log directories that the state does not know, unfinished creations, to *.dead.
 *	 cut		Remove every record with seq >= E.  The bytes are kept in <file>.cut.<seq> and zeroed in the file.
 *	 settle		Tell the state where each log ends and which files are ready for it.
 *	 sync		Sync all files from the mark on.
 *	 restore	Append again the carried entries of the stash with seq >= E, including those that begin epochs or rolled
 *				back.  Missing seqs below the largest one in the WAL become void entries, one for each range, and gaps
 *				in positions become aborted ranges.
 *	 decide		Decide the joint entries that have no decision that counts: by the commit log if they are in the stash
 *				or confirmed, otherwise as aborted.  Begin a new epoch, its WAL record flushed first, if anything was
 *				cut, restored or voided, if the stash holds a seq >= E, on a new timeline, or in a copy.  Log the
 *				verdicts, release the leases whose pop did not commit, and make all this durable.
 *
 * Only then does the caller remove the stash and open the gate.
 *
 * Nothing is written when nothing has to be changed.  Any number of crashes in between changes nothing in the
 * result.  Runs in one process, before anything is served; allocates.
 */
#ifndef QC_RECOVER_RECOVER_H
#define QC_RECOVER_RECOVER_H

#include "core/commit/plan.h"
#include "core/dir/dir.h"

/* What recovery has to know of the server.	 None of them jumps: what fails is said in err and ends recovery. */
typedef struct QcRecoverHooks
{
	void	   *context;

	/* Does this point lie in the server's history, at or before the end of redo? */
	bool		(*in_history) (void *context, uint32_t timeline, uint64_t lsn);

	/* Verdict of a full xid whose WAL record was durable; in progress counts as aborted. */
	QcStatus	(*xid_committed) (void *context, uint64_t xid, bool *committed, QcError *err);

	/* Insert and flush the WAL record (QC_WAL_EPOCH) of the entry that begins an epoch. */
	QcStatus	(*new_epoch) (void *context, uint64_t epoch, uint64_t first_seq, const uint8_t *body,
							  size_t len, QcError *err);
	QcStatus	(*random) (void *context, uint64_t *value, QcError *err);

	/*
	 * Called at the beginning of every step, with its name, and often within it.  Returning false
	 * ends recovery with QC_INTERRUPTED.
	 */
	bool		(*progress) (void *context, const char *phase, uint64_t done, uint64_t total);

	/*
	 * Sync everything that the directory's file systems hold, at once; NULL = cannot.  With *done
	 * false it was not to be, and each file is synced by itself.
	 */
	QcStatus	(*sync_all) (void *context, bool *done, QcError *err);

	/*
	 * Messages that are in entries given up, or that would have to be (see refused).	NULL = nobody
	 * wants to know.
	 */
	void		(*given_up) (void *context, uint64_t partition, uint64_t first, uint64_t end);
} QcRecoverHooks;

typedef struct QcRecover
{
	QcState    *st;				/* checkpoint rows are loaded: state at seq = mark, or empty */
	QcRing	   *ring;
	QcFiles    *files;
	uint64_t	segment_size;
	const uint8_t *stash;		/* whole stash file, NULL when there is none */
	size_t		stash_len;
	uint32_t	timeline;
	uint64_t	redo_end;		/* end of redo, not 0: LSN of the verdicts given here, which count
								 * wherever that point is in the history */
	bool		copied;			/* the directory is a copy: durable_seq counts nothing, cut at the
								 * first gap */
	uint64_t	low_water;			/* qc_dir_read_low_water: refused when the mark is below it; raised
								 * when an old log goes */
	uint64_t	snapshot;		/* qc_snapshot_oldest: the floor is not raised above it; 0 = none */
	bool		allow_gap;		/* a committed referenced entry may be missing */
	uint64_t	give_up_seq;	/* given_seq of a refused start: entries from it on are given up; 0
								 * = none */
	uint32_t	give_up_logs;	/* given_logs of that start: so many logs go on without their files */
	bool		new_timeline;	/* the epoch's timeline is not this one */
	int64_t		now;			/* wall clock, microseconds */
	int64_t		monotonic;
	QcRecoverHooks hooks;

	/* report */
	uint64_t	mark;			/* where replay began */
	uint64_t	required;		/* M */
	uint64_t	end;			/* E */
	uint64_t	replayed;		/* entries */
	uint64_t	cut_bytes;
	bool		stash_damaged;	/* records of the stash were given up, as allow_gap says */
	uint32_t	restored;
	uint64_t	voided;
	uint32_t	committed;		/* joint entries decided here */
	uint32_t	aborted;
	uint32_t	damaged_queues;
	bool		changed;		/* anything was written */
	uint64_t	foreign_seq;	/* the first seq at which checkpoint (QC_HISTORY) or logs (cut
								 * there) are of another line; 0 = they are not */
	bool		refused;		/* it would go on if what follows were given up; otherwise that was
								 * given up */
	uint64_t	given_seq;		/* the first entry; 0 = none */
	uint64_t	given_entries;	/* how many, it and those behind */
	uint32_t	given_logs;		/* logs whose files are gone or too short */
} QcRecover;

/*
 * On QC_OK the state serves, ring and logs stand at the end, and st->seq is the last used seq.	 QC_DAMAGED,
 * QC_MISSING, QC_VERSION, QC_HISTORY: the directory must not be opened; nothing was cut below what is required.
 */
extern QcStatus qc_recover(QcRecover *recover, QcError *err);

#endif							/* QC_RECOVER_RECOVER_H */
