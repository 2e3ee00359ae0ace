/*
 * sim_mutants.c
 *		Would the simulation notice? Deliberate faults of the core (core/base/mutant.h), one test for each: the simulation
 *		finds it within a few seeds, and finds nothing in the same seed without the fault.
 *
 * Linked with copies of those core files that can have the faults, in place of the core's own.
 *
 *	 sim_mutants						all tests
 *	 sim_mutants NUMBER SCENARIO SEED	one seed with that fault, telling every step on stderr
 */
#define _POSIX_C_SOURCE 200809L

#include "sim_scenario.h"

#include "core/base/mutant.h"
#include "unit.h"

#include <stdio.h>
#include <stdlib.h>

#define SEEDS 1000				/* tried at most */

QcMutant	qc_mutant;

typedef struct Mutant
{
	const char *name;
	QcMutant	fault;
	const char *scenarios[3];	/* that are about it */
} Mutant;

static const Mutant mutants[] = {
	{"applied before it is durable", QC_MUTANT_APPLY_BEFORE_DURABLE, {"life-queue-only", "sweep-queue-only"}},
	{"the mark passes an undecided entry", QC_MUTANT_MARK_PAST_UNDECIDED, {"life-carried", "life-referenced"}},
	{"the scan stops at damage", QC_MUTANT_STOP_AT_DAMAGE, {"damage-only", "damage-queue"}},
	{"a start takes the files of another log for its own", QC_MUTANT_ANY_SALT, {"damage-swap-shared", "damage-swap"}},
	{"acknowledged per log", QC_MUTANT_ACK_PER_LOG, {"life-several", "sweep-several"}},
	{"a sync counts for entries that were written while it ran", QC_MUTANT_SYNC_COVERS_LATER, {"life-several", "sweep-several"}},
	{"the commit of a redelivery is not flushed", QC_MUTANT_POP_COMMIT_LOOSE, {"life-queue-only", "life-carried"}},
	{"the delivery after a spared failure is not flushed", QC_MUTANT_SPARED_IS_FIRST, {"life-queue-only", "life-carried"}},
	{"a seek is told before its decision is durable", QC_MUTANT_ORDER_NOT_FLUSHED, {"life-ordered"}},
	{"an answer from before a seek counts after it", QC_MUTANT_ANSWER_AFTER_SEEK, {"life-groups", "sweep-groups"}},
	{"a purge takes what is not decided", QC_MUTANT_PURGE_UNDECIDED, {"life-groups", "sweep-groups"}},
	{"a push does not place the groups that begin with it", QC_MUTANT_GROUP_FOLLOWS_LATE, {"life-groups", "sweep-groups"}},
	{"a directory is removed early", QC_MUTANT_REMOVE_EARLY, {"life-catalog", "life-snapshot"}},
	{"files go before the checkpoint is stored", QC_MUTANT_RECLAIM_EARLY, {"life-reclaim", "life-groups"}},
	{"messages in flight are removed", QC_MUTANT_RETAIN_HELD, {"life-retained"}},
	{"the start is not stored", QC_MUTANT_RETAIN_LOST, {"life-retained"}},
	{"the oldest delta counts as folded", QC_MUTANT_UNFOLDED_TOO_LOW, {"life-sleep"}},
	{"a start overlooks the cursors in a delta", QC_MUTANT_BEGINS_UNFOLDED, {"life-sleep"}},
	{"a rewritten file is not synced", QC_MUTANT_COPY_UNSYNCED, {"life-reclaim", "life-snapshot"}},
	{"a pruned index leaves out a file", QC_MUTANT_PRUNE_SKIPS_FILE, {"life-prune"}},
	{"a snapshot does not hold the floor", QC_MUTANT_SNAPSHOT_UNHELD, {"life-snapshot"}},
	{"nothing is ever gone", QC_MUTANT_NOTHING_GONE, {"churn"}},
	{"an unneeded record stays unless removing it pays", QC_MUTANT_NEVER_OVERDUE, {"churn-timeout"}},
	{"what was renamed is left lying about", QC_MUTANT_LEAVE_DEAD, {"churn"}},
	{"a gap is of the old epoch", QC_MUTANT_GAP_OF_OLD_EPOCH, {"lineage"}},
	{"a checkpoint of another line is taken", QC_MUTANT_MARK_OF_ANY_LINE, {"lineage"}},
	{"the entry of an epoch is not carried", QC_MUTANT_EPOCH_NOT_CARRIED, {"lineage"}},
	{"a range of void entries is too long", QC_MUTANT_VOID_RANGE_LONG, {"lineage"}},
	{"entries that the WAL has lost are not sent again", QC_MUTANT_NO_RESEND, {"cluster-async"}},
	{"a lost joint entry is sent again with its own xid", QC_MUTANT_RESEND_REAL_XID, {"cluster-async"}},
	{"a standby keeps entries that the WAL does not vouch for", QC_MUTANT_NO_VOUCHED_CUT, {"cluster-async"}},
	{"a follower overlooks a missing entry", QC_MUTANT_NO_GAP_CHECK, {"cluster-async"}},
	{"a start overlooks the loss of the last stash file", QC_MUTANT_NO_WITNESS, {"cluster-async"}},
	{"a checkpoint does not announce its mark", QC_MUTANT_MARK_UNANNOUNCED, {"cluster-async"}},
	{"the stash is trimmed before a checkpoint has passed it", QC_MUTANT_TRIM_EARLY, {"cluster-async"}},
	{"the mark of a diverted checkpoint gets no confirm", QC_MUTANT_DIVERTED_UNVOUCHED, {"cluster-async"}},
	{"a follower keeps the work on local queues", QC_MUTANT_NO_STRIP, {"cluster-async"}},
	{"a promotion does not log the emptying of local queues", QC_MUTANT_NO_TAKEOVER, {"cluster-async"}},
	{"a start does not confirm its entries", QC_MUTANT_START_UNCONFIRMED, {"cluster-async"}},
	{"a promotion reuses the seq of a confirm that was cut", QC_MUTANT_CUT_SEQS_REUSED, {"cluster-async"}},
	{"a start removes the stash during a base backup", QC_MUTANT_STASH_GONE_IN_BACKUP, {"cluster-async"}},
	{"an old epoch in the stash lowers the vouched seq", QC_MUTANT_OLD_EPOCH_LOWERS, {"cluster-async"}},
	{"a backup keeps its logs behind an epoch of the stash", QC_MUTANT_COPY_TRUSTS_EPOCH, {"cluster-async"}},
	{"a start restores the retention of local queues", QC_MUTANT_LOCAL_UPKEEP_RESTORED, {"cluster-async"}},
	{"folding does not raise the minimum recovery point", QC_MUTANT_FOLD_AHEAD, {"cluster-async"}},
	{"a delete that was rolled back takes effect", QC_MUTANT_FINISH_ROLLED_BACK, {"cluster-async"}},
	{"the end of a lock leaves its flights parked", QC_MUTANT_STAYS_PARKED, {"cluster-async"}},
	{"the end of a lock leaves its cursors stopped", QC_MUTANT_STAYS_STOPPED, {"cluster-async"}},
	{"a pop ignores the lock on a flight", QC_MUTANT_RETRY_UNLOCKED, {"cluster-async"}},
	{"a pop passes a locked message without logging its offer", QC_MUTANT_OFFER_UNLOGGED, {"cluster-async"}},
	{"the stash is synced only at barriers", QC_MUTANT_STASH_SYNC_AT_BARRIER, {"cluster-async"}},
	{"a redrive that was rolled back takes its letters", QC_MUTANT_REDRIVE_ROLLED_BACK, {"life-redrive"}},
	{"... on some server of a cluster", QC_MUTANT_REDRIVE_ROLLED_BACK, {"cluster-async"}},
	{"records go while their dedup ids count", QC_MUTANT_DEDUP_RECORD_GOES, {"damage-dedup"}},
	{"a start keeps runs that are ahead of the checkpoint", QC_MUTANT_RUN_PAST_MARK, {"life-dedup", "cluster-async"}},
	{"a replacement that was rolled back hides its twin", QC_MUTANT_VOID_HIDES_TWIN, {"cluster-async"}},
	{"the WAL gets a push before our log has the end of its twin", QC_MUTANT_TWINS_END_LOOSE, {"cluster-async"}},
	{"a queue-only push rests on an unflushed end of its twin", QC_MUTANT_TWINS_END_UNDECIDED, {"cluster-async"}},
	{"a push in the WAL leaves earlier ones of its queue unsynced in the log", QC_MUTANT_HOLE_IN_LOG, {"cluster-async"}},
	{"a queue-only push leaves earlier joint ones of its queue unflushed", QC_MUTANT_HOLE_IN_WAL, {"cluster-async"}},
	{"the owner of a wide entry does not write its last log", QC_MUTANT_OWN_WRITE_SHORT, {"life-queue-only"}},
	{"the files that the owner of a wide entry has written are not synced", QC_MUTANT_OWN_WRITE_CLEAN, {"life-queue-only"}},
	{"a checkpoint forgets the reasons of nacks", QC_MUTANT_REASON_UNSTORED, {"cluster-sync"}},
	{"a checkpoint forgets that a failed message was postponed", QC_MUTANT_POSTPONED_UNSTORED, {"cluster-sync"}},
	{"two transactions pin one message", QC_MUTANT_PIN_SHARED, {"life-pins"}},
	{"a message dies before the commit of its push is flushed", QC_MUTANT_COPY_UNDECIDED, {"cluster-async"}},
	{"a start leaves the holes below the mark", QC_MUTANT_NO_REFILL, {"cluster-mend"}},
	{"a closed file that was cut short is not lengthened", QC_MUTANT_REFILL_NO_GROWTH, {"cluster-mend"}},
	{"a rescue forgets the entries that only the logs have", QC_MUTANT_RESCUE_KEEPS_NOTHING, {"damage-sector-carried", "damage-sector"}},
	{"the logs may end before the witness, whatever the WAL lacks", QC_MUTANT_LOST_END_TRUSTED, {"cluster-mend-local"}},
	{"a short log needs no grant, whatever the WAL lacks", QC_MUTANT_SHORT_LOG_TRUSTED, {"cluster-mend"}},
	{"a purge or a seek takes what is pushed after its call", QC_MUTANT_CALL_TAKES_LATER, {"life-groups", "sweep-groups"}},
	{"a seek loses the definition of its group", QC_MUTANT_SEEK_UNDEFINES, {"life-groups"}},
	{"a checkpoint forgets the definition of a group", QC_MUTANT_DEFINITION_UNSTORED, {"life-groups"}},
	{"... on some server of a cluster", QC_MUTANT_DEFINITION_UNSTORED, {"cluster-sync"}},
	{"a band that is yet to be created counts as removed", QC_MUTANT_BAND_REMOVED, {"life-priorities"}},
	{"a checkpoint forgets the raises of a partition", QC_MUTANT_RAISES_UNSTORED, {"life-priorities"}},
};

/* Run a seed with this fault. */
static bool
run_with(QcMutant fault, const char *scenario, uint64_t seed, const SimOptions *options,
		 SimFailure *failure)
{
	SimTotals	totals = {0};
	bool		good;

	qc_mutant = fault;
	good = sim_scenario_run(sim_scenario_find(scenario), seed, options, &totals, failure);
	qc_mutant = QC_MUTANT_NONE;
	return good;
}

static void
test_mutant(const void *argument)
{
	const Mutant *mutant = argument;
	SimOptions	options = {0};
	SimFailure	failure = {0};

	for (uint64_t seed = 1; seed <= SEEDS; seed++)
	{
		for (int i = 0; i < 3 && mutant->scenarios[i] != NULL; i++)
		{
			if (run_with(mutant->fault, mutant->scenarios[i], seed, &options, &failure))
				continue;
			printf("# caught by %s\n# again: %s %d %s %llu\n", failure.text, sim_program("sim_mutants"),
				   (int) mutant->fault, mutant->scenarios[i], (unsigned long long) seed);
			if (!CHECK(run_with(QC_MUTANT_NONE, mutant->scenarios[i], seed, &options, &failure)))
				printf("# and without the fault: %s\n", failure.text);
			return;
		}
	}
	CHECK(!"caught");
}

static int
run_one(char **argv)
{
	SimOptions	options = {.trace = stderr};
	SimFailure	failure = {0};

	if (sim_scenario_find(argv[1]) == NULL)
		return 2;
	if (run_with((QcMutant) atoi(argv[0]), argv[1], strtoull(argv[2], NULL, 10), &options, &failure))
		return 0;
	printf("%s\n", failure.text);
	return 1;
}

int
main(int argc, char **argv)
{
	int			result;

	(void) setenv("SIM_CHURN", "6", 0); /* per cent are enough */
	if (argc == 4)
		result = run_one(argv + 1);
	else
	{
		for (size_t i = 0; i < sizeof(mutants) / sizeof(mutants[0]); i++)
			unit_run_with(mutants[i].name, test_mutant, &mutants[i]);
		result = unit_end();
	}
	sim_server_cleanup();
	return result;
}
