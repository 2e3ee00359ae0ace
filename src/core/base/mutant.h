/*
 * mutant.h
 *		Deliberate faults, to prove that the simulator would notice them.
 *
 * For test/sim/sim_mutants, the files that use QC_MUTATED are compiled a second time with
 * QC_MUTANTS defined, and one fault is chosen at run time. In all other builds the conditions are
 * the constant false.
 */
#ifndef QC_BASE_MUTANT_H
#define QC_BASE_MUTANT_H

typedef enum QcMutant
{
	QC_MUTANT_NONE,
	QC_MUTANT_APPLY_BEFORE_DURABLE, /* written entries count as durable */
	QC_MUTANT_MARK_PAST_UNDECIDED,	/* a checkpoint leaves out entries that are not settled */
	QC_MUTANT_STOP_AT_DAMAGE,	/* records after a damaged one are ignored */
	QC_MUTANT_ACK_PER_LOG,		/* the sync of one log counts for the others too */
	QC_MUTANT_POP_COMMIT_LOOSE, /* the commit of a redelivery is not flushed */
	QC_MUTANT_SPARED_IS_FIRST,	/* the delivery after a spared failure is not flushed */
	QC_MUTANT_ORDER_NOT_FLUSHED,	/* a seek returns before its decision is durable */
	QC_MUTANT_ANSWER_AFTER_SEEK,	/* a delivery can still be acked after a seek */
	QC_MUTANT_PURGE_UNDECIDED,	/* a purge removes undecided messages */
	QC_MUTANT_CALL_TAKES_LATER, /* a purge or a seek takes what was pushed after its call */
	QC_MUTANT_GROUP_FOLLOWS_LATE,	/* a push does not place the groups that begin with it */
	QC_MUTANT_REMOVE_EARLY,		/* a log goes with its last queue, though a start needs it */
	QC_MUTANT_RECLAIM_EARLY,	/* files go before the checkpoint that frees them is stored */
	QC_MUTANT_RETAIN_HELD,		/* retention ignores messages in flight */
	QC_MUTANT_RETAIN_LOST,		/* a checkpoint forgets the first retained position */
	QC_MUTANT_COPY_UNSYNCED,	/* a rewritten file takes the old one's place before it is on disk */
	QC_MUTANT_SNAPSHOT_UNHELD,	/* a snapshot does not keep the files that it needs */
	QC_MUTANT_NOTHING_GONE,		/* reclaim believes that every record is needed */
	QC_MUTANT_LEAVE_DEAD,		/* reclaim does not delete the files that it has renamed */
	QC_MUTANT_GAP_OF_OLD_EPOCH, /* a void entry is of the epoch before the one in force */
	QC_MUTANT_MARK_OF_ANY_LINE, /* a checkpoint is not compared with the epochs of the stash */
	QC_MUTANT_EPOCH_NOT_CARRIED,	/* the entry that begins an epoch is not taken from the stash */
	QC_MUTANT_VOID_RANGE_LONG,	/* a range of void entries takes one seq too many */
	QC_MUTANT_NO_RESEND,		/* entries that the WAL has lost are not sent again */
	QC_MUTANT_RESEND_REAL_XID,	/* a lost joint entry is sent again with its own xid */
	QC_MUTANT_NO_VOUCHED_CUT,	/* a standby keeps entries that the WAL does not vouch for */
	QC_MUTANT_NO_GAP_CHECK,		/* a follower overlooks a missing entry */
	QC_MUTANT_MARK_UNANNOUNCED, /* a checkpoint does not announce its mark */
	QC_MUTANT_TRIM_EARLY,		/* the stash is trimmed before a checkpoint has passed it */
	QC_MUTANT_DIVERTED_UNVOUCHED,	/* the mark of a diverted checkpoint gets no confirm */
	QC_MUTANT_NO_STRIP,			/* a follower keeps the work on local queues */
	QC_MUTANT_NO_TAKEOVER,		/* a promotion does not log the emptying of local queues */
	QC_MUTANT_START_UNCONFIRMED,	/* a start does not confirm its entries */
	QC_MUTANT_FOLD_AHEAD,		/* folding does not raise the minimum recovery point */
	QC_MUTANT_STASH_SYNC_AT_BARRIER,	/* the stash is synced only at barriers */
	QC_MUTANT_STASH_GONE_IN_BACKUP, /* a start removes the stash during a base backup */
	QC_MUTANT_CUT_SEQS_REUSED,	/* a promotion reuses the seq of a confirm that was cut */
	QC_MUTANT_NO_WITNESS,		/* a start does not ask how far the stash had come */
	QC_MUTANT_OLD_EPOCH_LOWERS, /* an old epoch in the stash lowers the vouched seq */
	QC_MUTANT_COPY_TRUSTS_EPOCH,	/* a backup keeps its logs behind an epoch of the stash */
	QC_MUTANT_LOCAL_UPKEEP_RESTORED,	/* a start restores the retention of local queues */
	QC_MUTANT_FINISH_ROLLED_BACK,	/* a delete takes effect although it was rolled back */
	QC_MUTANT_STAYS_PARKED,		/* the end of a lock leaves its flights parked */
	QC_MUTANT_STAYS_STOPPED,	/* the end of a lock leaves its cursors stopped */
	QC_MUTANT_RETRY_UNLOCKED,	/* a pop ignores the lock on a flight */
	QC_MUTANT_OFFER_UNLOGGED,	/* a pop passes a locked message without logging its offer */
	QC_MUTANT_REDRIVE_ROLLED_BACK,	/* a redrive takes its letters although it was rolled back */
	QC_MUTANT_DEDUP_RECORD_GOES,	/* reclaim removes records whose dedup ids still count */
	QC_MUTANT_RUN_PAST_MARK,	/* a start keeps runs of dedup ids that are ahead of the checkpoint */
	QC_MUTANT_VOID_HIDES_TWIN,	/* a replacement that was rolled back hides its twin */
	QC_MUTANT_TWINS_END_LOOSE,	/* the WAL gets a push before our log has the end of its twin */
	QC_MUTANT_TWINS_END_UNDECIDED,	/* a queue-only push rests on an unflushed commit record */
	QC_MUTANT_REASON_UNSTORED,	/* a checkpoint forgets which reasons its flights have */
	QC_MUTANT_POSTPONED_UNSTORED,	/* a checkpoint forgets that a failed flight was postponed */
	QC_MUTANT_PIN_SHARED,		/* two transactions may pin one message */
	QC_MUTANT_COPY_UNDECIDED,	/* a dead letter rests on an unflushed commit record */
	QC_MUTANT_OWN_WRITE_SHORT,	/* the owner of a wide entry leaves out its last log */
	QC_MUTANT_OWN_WRITE_CLEAN,	/* the files that an owner has written are not synced */
	QC_MUTANT_HOLE_IN_LOG,		/* a push in the WAL does not sync earlier ones in the log */
	QC_MUTANT_HOLE_IN_WAL,		/* a queue-only push does not flush earlier joint ones */
	QC_MUTANT_NEVER_OVERDUE,	/* reclaim keeps an unneeded record unless removing it pays */
	QC_MUTANT_ANY_SALT,			/* a start takes the files of another log for its own */
	QC_MUTANT_SYNC_COVERS_LATER,	/* a sync counts for entries that were written while it ran */
	QC_MUTANT_PRUNE_SKIPS_FILE, /* a pruned index leaves out its first file */
	QC_MUTANT_NO_REFILL,		/* a start leaves the holes below the mark as they are */
	QC_MUTANT_REFILL_NO_GROWTH, /* a closed file that was cut short is not lengthened */
	QC_MUTANT_RESCUE_KEEPS_NOTHING, /* a rescue forgets the entries that only the logs have */
	QC_MUTANT_LOST_END_TRUSTED, /* logs may end before the witness, whatever the WAL lacks */
	QC_MUTANT_SHORT_LOG_TRUSTED,	/* a short log needs no grant, whatever the WAL lacks */
	QC_MUTANT_SEEK_UNDEFINES,	/* a seek's successor does not get the group's definition */
	QC_MUTANT_DEFINITION_UNSTORED,	/* the row of a group lacks its definition */
	QC_MUTANT_BAND_REMOVED,		/* a band that is yet to be created counts as removed */
	QC_MUTANT_RAISES_UNSTORED,	/* the row of a partition lacks its raises */
	QC_MUTANT_UNFOLDED_TOO_LOW, /* the oldest delta counts as folded */
	QC_MUTANT_BEGINS_UNFOLDED,	/* a start lets a partition sleep whose cursors are in a delta */
} QcMutant;

#ifdef QC_MUTANTS
extern QcMutant qc_mutant;		/* the fault of this program */
#define QC_MUTATED(fault) (qc_mutant == (fault))
#else
#define QC_MUTATED(fault) false
#endif

#endif							/* QC_BASE_MUTANT_H */
