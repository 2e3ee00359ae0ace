/*
 * sim_scenario.c
 *		The scenarios of the simulation.
 */
#include "sim_cluster.h"
#include "sim_line.h"
#include "sim_scenario.h"

#include <stdio.h>
#include <string.h>

#define ROUNDS	12				/* server lives of one long life */

/* ---- configurations ---- */

/* Nothing but the logs decides. */
static void
queue_only(SimConfig *c)
{
	c->joint = c->catalog = 0;
}

/* The WAL decides, and holds what it decides about. */
static void
carried(SimConfig *c)
{
	c->joint = c->joint < 50 ? 50 : c->joint;
	c->carry_limit = 1000000;
}

/* The WAL decides about what stands in the logs only. */
static void
referenced(SimConfig *c)
{
	c->joint = c->joint < 50 ? 50 : c->joint;
	c->carry_limit = 0;
}

/* Every push and every answer travels in the WAL. */
static void
carry_all(SimConfig *c)
{
	c->joint = 100;
	c->carry_limit = UINT32_MAX;
}

/* Joint commits that guard themselves. */
static void
unguarded(SimConfig *c)
{
	carried(c);
	c->guards = 0;
}

/* Most transactions push into several of many logs. */
static void
several(SimConfig *c)
{
	c->names = SIM_NAMES_MAX;
	c->several = 80;
	c->clients = c->clients < 3 ? 3 : c->clients;
}

/* Queues come and go. */
static void
catalog(SimConfig *c)
{
	c->names = c->names < 3 ? 3 : c->names;
	c->catalog = 25;
	c->checkpoint = 40;
}

/* ... in logs that they share. */
static void
shared(SimConfig *c)
{
	c->names = SIM_NAMES_MAX;
	c->catalog = 10;
	c->shards = 2;
}

/* Consumer groups come, go and are sought, and queues are purged. */
static void
groups(SimConfig *c)
{
	c->groups = 30;
	c->pop = 50;
	c->names = c->names > 3 ? 3 : c->names;
	c->checkpoint = c->checkpoint > 1000 ? 200 : c->checkpoint;
	c->clients = c->clients < 3 ? 3 : c->clients;
}

static void
limited(SimConfig *c)
{
	groups(c);
	c->limits = 1;
}

/* Checkpoints and folds come often, and few messages are in flight, so that many partitions can sleep. */
static void
sleepy(SimConfig *c)
{
	groups(c);
	c->groups = 10;
	c->checkpoint = 15;
	c->sleeps = true;
}

/* The state memory is so small that a few dozen waiting messages make it grow. */
static void
growing(SimConfig *c)
{
	c->ceiling = c->state;
	c->state = UINT64_C(256) * 1024;
	c->delay = 60;
}

/* Little but seeks and purges flushes the log, so a crash leaves many commits in the WAL alone. */
static void
ordered(SimConfig *c)
{
	groups(c);
	carry_all(c);
	c->clients = 6;
	c->names = 1;
	c->guards = 2;
	c->catalog = c->delay = c->weak = 0;
	c->checkpoint = 100000;
}

/* Most of the logs lies above the mark. */
static void
unchecked(SimConfig *c)
{
	c->checkpoint = 100000;
}

static void
unchecked_groups(SimConfig *c)
{
	groups(c);
	unchecked(c);
}

/* ... and the WAL has all pushes and answers since. */
static void
unchecked_carried(SimConfig *c)
{
	carry_all(c);
	unchecked(c);
	c->pg_checkpoint = 100000;
}

/* The WAL has all work, for no queue is local or becomes so. The oracle reads deleted messages too, which a mend may leave out. */
static void
all_travel(SimConfig *c)
{
	c->all_travel = c->no_deletes = true;
	c->catalog = 0;
}

/* What stands where, and what was cancelled, cannot be told when a part of the logs is lost. */
static void
no_groups(SimConfig *c)
{
	c->groups = c->delay = 0;
}

/* Much is purged, and its files go. */
static void
reclaimed(SimConfig *c)
{
	c->segment = 4096;
	c->pop = c->pop < 40 ? 40 : c->pop;
	c->names = c->names > 3 ? 3 : c->names;
	c->checkpoint = 30;
	c->groups = 30;
	c->reclaim = 4;
	c->large = 0;
}

/* Pushes have priorities, among all that groups, limits and reclaim do. The oracle knows dedup ids only within one partition. */
static void
prioritized(SimConfig *c)
{
	reclaimed(c);
	c->priorities = true;
	c->limits = c->guards == 0;
	c->dedup = 0;
}

/* All files stay, as nothing but them can make up for a checkpoint that is lost, or torn in a copy. */
static void
unreclaimed(SimConfig *c)
{
	c->reclaim = 0;
}

static void
unreclaimed_no_groups(SimConfig *c)
{
	no_groups(c);
	unreclaimed(c);
}

/* What is done is removed at once, and some of what is not. */
static void
retained(SimConfig *c)
{
	c->retain = 1;
	c->expire = 10;
	c->pop = 50;
	c->lease_us = 60000000;
	c->checkpoint = 40;
}

/* Snapshots are taken, files go that they do not need, and the checkpoint is lost. */
static void
snapshots(SimConfig *c)
{
	reclaimed(c);
	c->snapshot = 40;
	c->lost = 40;
	c->catalog = 15;
}

/* Dumps replay the logs privately, while snapshots are taken and files go. */
static void
dumps(SimConfig *c)
{
	snapshots(c);
	c->dumps = true;
}

/* ... and queues grow by several files before they are dropped, so that a dump keeps only a part of a log. */
static void
dumped_drops(SimConfig *c)
{
	dumps(c);
	c->names = 1;
	c->shards = c->joint = c->rollback = c->groups = c->delay = c->dedup = c->reclaim = 0;
	c->pop = 5;
	c->large = c->noise = 100;
	c->catalog = 10;
	c->snapshot = 20;
}

/* Most messages have a dedup id, and these soon go to files; their records do not stay for any other reason. */
static void
deduplicated(SimConfig *c)
{
	reclaimed(c);
	c->dedup = 90;
	c->dedup_bytes = 16384;
	c->several = 80;
}

/* ... and these files are damaged. */
static void
spoiled(SimConfig *c)
{
	deduplicated(c);
	c->spoil = 50;
}

/* Many dead letters come back. */
static void
redriven(SimConfig *c)
{
	c->redrive = 80;
	c->pop = 80;
	c->lease_us = 60000000;
	c->rollback = 20;
	c->names = c->names > 2 ? 2 : c->names;
}

static void
one_lease(SimConfig *c)
{
	c->share = 8;
	c->pop = 15;
	c->rollback = 30;
	c->clients = 6;
	c->think = c->catalog = 0;
	c->lease_us *= 10;
	c->names = 1;
}

/* Hours of large messages, most of which are read soon. */
static void
churn(SimConfig *c)
{
	c->clients = 4;
	c->names = 4;
	c->partitions = 2;
	c->shards = 0;
	c->segment = 65536;
	c->ring = 262144;
	c->index = 524288;
	c->max_leased = 1000;
	c->joint = 20;
	c->weak = c->catalog = c->groups = c->stranger = c->several = 0;
	c->dedup = c->redrive = 0;
	c->rollback = 5;
	c->pop = 60;
	c->delay = 3;
	c->large = c->noise = 100;
	c->carry_limit = 500;
	c->checkpoint = 20;
	c->pg_checkpoint = 300;
	c->lease_us = 60000000;
	c->retain = 1;
	c->ages = 1;
	c->expire = 0;
	c->pace = 400;
	c->think = 30;
	c->reclaim = 2;
	c->snapshot = 200;
	c->lost = 20;
}

/* Many small files come and go beside a few held messages, so merged indexes are built and pruned. */
static void
pruned(SimConfig *c)
{
	churn(c);
	c->names = 1;
	c->segment = 4096;
	c->large = c->ages = c->snapshot = c->lost = 0;
	c->delay = 1;
	c->expire = 50;
	c->prunes = true;
}

static void
churn_shared(SimConfig *c)
{
	churn(c);
	c->shards = 2;
}

/* The load is light, because a short timeout causes more rewrites than a busy disk could take. */
static void
churn_timeout(SimConfig *c)
{
	churn(c);
	c->clients = 2;
	c->think = 300;
	c->timeout_us = 300 * QC_SECOND;
}

/* Calls of the disk fail. */
static void
failing(SimConfig *c)
{
	c->faults = 80;
	if (c->names > 1)
	{
		/* Files are extended several times while there are records in them. */
		c->segment = 262144;
		c->large = 30;
	}
}

/* ... one of them. */
static void
any_fault(SimConfig *c)
{
	c->faults = 1;
}

/* The disk gets full, and there is room again. */
static void
full(SimConfig *c)
{
	c->full = 60;
	c->segment = 65536;
}

/* ---- what is done ---- */

static bool
run_prunes(SimWorld *world, const SimScenario *scenario)
{
	(void) scenario;
	return sim_prune_life(world);
}

static bool
run_life(SimWorld *world, const SimScenario *scenario)
{
	(void) scenario;
	return sim_life(world, ROUNDS);
}

static bool
run_sweep(SimWorld *world, const SimScenario *scenario)
{
	(void) scenario;
	return sim_sweep(world);
}

static bool
run_fail_sweep(SimWorld *world, const SimScenario *scenario)
{
	(void) scenario;
	return sim_fail_sweep(world);
}

static bool
run_churn(SimWorld *world, const SimScenario *scenario)
{
	return sim_churn(world, scenario->kind);
}

static bool
run_cluster(SimWorld *world, const SimScenario *scenario)
{
	return sim_cluster(world, scenario->kind != 0);
}

static bool
run_cluster_damage(SimWorld *world, const SimScenario *scenario)
{
	(void) scenario;
	return sim_cluster_damage(world);
}

static bool
run_lineage(SimWorld *world, const SimScenario *scenario)
{
	(void) scenario;
	return sim_lineage(world);
}

static bool
run_damage(SimWorld *world, const SimScenario *scenario)
{
	return sim_damage(world, (SimDamage) scenario->kind);
}

static bool
run_sector(SimWorld *world, const SimScenario *scenario)
{
	(void) scenario;
	return sim_zeroed_sector(world);
}

const SimScenario sim_scenarios[] = {
	{"life", "work and crashes", 20, NULL, run_life, 0},
	{"life-queue-only", "... decided by the logs", 12, queue_only, run_life, 0},
	{"life-carried", "... decided by the WAL, which carries the messages", 16, carried, run_life, 0},
	{"life-referenced", "... decided by the WAL, which refers to the logs", 12, referenced, run_life, 0},
	{"life-carry-all", "... all of it in the WAL", 10, carry_all, run_life, 0},
	{"life-unguarded", "... joint commits that guard themselves", 10, unguarded, run_life, 0},
	{"life-several", "... in several logs at once", 12, several, run_life, 0},
	{"life-catalog", "... with queues that come and go", 12, catalog, run_life, 0},
	{"life-shared", "... that come and go in shared logs", 12, shared, run_life, 0},
	{"life-groups", "... with consumer groups that begin, end, pause, get limits and are sought, and purges", 16, groups, run_life, 0},
	{"life-limits", "... and with limits of concurrency and rate", 8, limited, run_life, 0},
	{"life-sleep", "... and with partitions that sleep once their deltas are folded", 8, sleepy, run_life, 0},
	{"life-ordered", "... among commits that only the WAL makes durable", 8, ordered, run_life, 0},
	{"life-reclaim", "... whose files go and are rewritten", 16, reclaimed, run_life, 0},
	{"life-prune", "... whose merged indexes are pruned meanwhile", 8, pruned, run_prunes, 0},
	{"life-priorities", "... whose pushes have priorities", 16, prioritized, run_life, 0},
	{"life-retained", "... that removes what is done", 16, retained, run_life, 0},
	{"life-snapshot", "... that loses its checkpoint and begins with a snapshot", 16, snapshots, run_life, 0},
	{"life-dump", "... whose logs a dump replays up to its cut", 16, dumps, run_life, 0},
	{"life-dump-drops", "... while queues that it reads are dropped", 100, dumped_drops, run_life, 0},
	{"life-dedup", "... with dedup ids that go to files", 16, deduplicated, run_life, 0},
	{"life-redrive", "... with dead letters that are redriven", 12, redriven, run_life, 0},
	{"life-pins", "... whose clients answer the same leases", 12, one_lease, run_life, 0},
	{"life-growth", "... in a state memory that grows", 12, growing, run_life, 0},
	{"life-failing", "... on a disk whose calls fail", 20, failing, run_life, 0},
	{"life-full", "... on a disk that gets full", 12, full, run_life, 0},
	{"sweep", "a crash before every step, and recovery cut short", 1, NULL, run_sweep, 0},
	{"sweep-queue-only", "... decided by the logs", 1, queue_only, run_sweep, 0},
	{"sweep-carried", "... decided by the WAL, which carries the messages", 1, carried, run_sweep, 0},
	{"sweep-referenced", "... decided by the WAL, which refers to the logs", 1, referenced, run_sweep, 0},
	{"sweep-several", "... in several logs at once", 1, several, run_sweep, 0},
	{"sweep-catalog", "... with queues that come and go", 1, catalog, run_sweep, 0},
	{"sweep-shared", "... that come and go in shared logs", 1, shared, run_sweep, 0},
	{"sweep-groups", "... with consumer groups that begin, end, pause, get limits and are sought, and purges", 1, groups, run_sweep, 0},
	{"sweep-reclaim", "... while files go and are rewritten", 1, reclaimed, run_sweep, 0},
	{"sweep-retained", "... while what is done is removed", 1, retained, run_sweep, 0},
	{"sweep-snapshot", "... while snapshots are taken, and a start with them", 1, snapshots, run_sweep, 0},
	{"sweep-dedup", "... while dedup ids go to files", 1, deduplicated, run_sweep, 0},
	{"sweep-redrive", "... while dead letters are redriven", 1, redriven, run_sweep, 0},
	{"sweep-failing", "every step fails once", 1, any_fault, run_fail_sweep, 0},
	{"churn", "hours in which most of 100 GB goes through small segments", 1, churn, run_churn, 1000},
	{"churn-shared", "... and the rest, in shared logs", 1, churn_shared, run_churn, 600},
	{"churn-timeout", "... and a little of it, while no unneeded record may stay for five minutes", 1, churn_timeout, run_churn, 150},
	{"damage-queue", "a byte of a queue's log flipped", 10, no_groups, run_damage, SIM_DAMAGE_QUEUE},
	{"damage-system", "a byte of the system log flipped", 10, no_groups, run_damage, SIM_DAMAGE_SYSTEM},
	{"damage-only", "a byte of the only queue's log flipped", 10, no_groups, run_damage, SIM_DAMAGE_ONLY},
	{"damage-sector", "a sector of a log zeroed", 20, unchecked, run_sector, 0},
	{"damage-sector-groups", "... among seeks and purges", 20, unchecked_groups, run_sector, 0},
	{"damage-sector-carried", "... whose entries the WAL has", 20, unchecked_carried, run_sector, 0},
	{"damage-directory", "a log directory missing", 10, no_groups, run_damage, SIM_DAMAGE_DIRECTORY},
	{"damage-file", "a log file missing", 10, no_groups, run_damage, SIM_DAMAGE_FILE},
	{"damage-swap", "two log directories swapped", 10, NULL, run_damage, SIM_DAMAGE_SWAP},
	{"damage-swap-shared", "... of shared logs", 10, shared, run_damage, SIM_DAMAGE_SWAP},
	{"damage-swap-reclaim", "... whose first files are gone", 10, reclaimed, run_damage, SIM_DAMAGE_SWAP},
	{"damage-checkpoint", "the checkpoint lost", 15, unreclaimed, run_damage, SIM_DAMAGE_CHECKPOINT},
	{"damage-copy", "a copy taken while the server ran", 15, unreclaimed_no_groups, run_damage, SIM_DAMAGE_COPY},
	{"damage-dedup", "files of dedup ids damaged, cut or missing", 12, spoiled, run_life, 0},
	{"lineage", "several servers and timelines: failovers, returns, restores", 20, NULL, run_lineage, 0},
	{"cluster-sync", "replicating servers with a synchronous standby", 30, NULL, run_cluster, 1},
	{"cluster-async", "replicating servers with asynchronous standbys", 30, NULL, run_cluster, 0},
	{"cluster-mend", "a replicating server whose logs are damaged or cut short", 20, all_travel, run_cluster_damage, 0},
	{"cluster-mend-local", "... beside a queue that does not travel", 10, NULL, run_cluster_damage, 0},
	{NULL, NULL, 0, NULL, NULL, 0}
};

const SimScenario *
sim_scenario_find(const char *name)
{
	for (const SimScenario *scenario = sim_scenarios; scenario->name != NULL; scenario++)
	{
		if (strcmp(scenario->name, name) == 0)
			return scenario;
	}
	return NULL;
}

const char *
sim_program(const char *name)
{
	static char path[100];
#ifdef __clang__
	const char *compiler = "clang";
#else
	const char *compiler = "gcc";
#endif
#ifdef QLOG_DEBUG
	const char *debug = "-debug";
#else
	const char *debug = "";
#endif
#ifdef SIM_SANITIZED
	const char *sanitized = "-san";
#else
	const char *sanitized = "";
#endif

	(void) snprintf(path, sizeof(path), "build/%s%s%s/test/sim/%s", compiler, debug, sanitized, name);
	return path;
}

/* What is wrong, and in which configuration. */
static void
tell(const SimScenario *scenario, uint64_t seed, const SimWorld *world, SimFailure *failure)
{
	char		config[500];

	sim_world_describe(world, config, sizeof(config));
	(void) snprintf(failure->text, sizeof(failure->text), "%s, seed %llu: %s\n#   (%s)", scenario->name,
					(unsigned long long) seed, world->failure, config);
	failure->step = world->failed_step;
}

bool
sim_scenario_run(const SimScenario *scenario, uint64_t seed, const SimOptions *options,
				 SimTotals *totals, SimFailure *failure)
{
	SimWorld   *world = sim_world_new(seed);
	bool		good;

	if (scenario->configure != NULL)
		scenario->configure(&world->config);
	world->sweep_step = options->step;
	sim_world_trace(world, options->trace);
	good = scenario->run(world, scenario);
	if (sim_world_failed(world) || !good)
	{
		(void) sim_world_fail(world, "it ended too early");
		tell(scenario, seed, world, failure);
		good = false;
	}
	totals->seeds++;
	sim_totals_add(totals, world, 0);
	sim_world_free(world);
	return good;
}
