/*
 * limit_walk.c
 *		Measuring the resources that can run short (limit_walk.h).
 */
#include "pg/figures/limit_walk.h"

#include <sys/stat.h>

#include "miscadmin.h"
#include "utils/builtins.h"

#include "pg/base/ceiling.h"
#include "pg/base/settings.h"
#include "pg/base/times.h"
#include "pg/catalog/acl.h"
#include "pg/catalog/list.h"
#include "pg/files/disk.h"
#include "pg/files/sleepers.h"
#include "pg/shared/shmem.h"

#include "core/delivery/volume.h"
#include "core/state/band.h"
#include "core/state/dedup.h"
#include "core/state/share.h"
#include "core/state/wait.h"

#define TIGHT_RATIO 0.5			/* of the room for other objects than waiting work */

/* A walk, and the queue or server that it has reached. */
typedef struct LimitWalk
{
	QlogLimitVisitor visit;
	void	   *context;
	QlogLimit	limit;
	QlogAgeAllowance *allowance;
} LimitWalk;

/* The figures of a queue, copied under the state lock. */
typedef struct QueueUse
{
	QcQueue		queue;
	QlogStatName name;
	QcShareUse	memory;
	bool		may_grow;		/* the budget is below its ceiling */
	bool		starved;		/* the pops of a group are held back for lack of memory */
	uint64		bytes;			/* that max_bytes counts */
	uint64		unread_bytes;	/* of the slowest group */
	uint32		leased;			/* the most of one group in one partition */
} QueueUse;

/* Visit one resource. `in_force` says that it refuses work now, whatever the figures are. */
static void
limit_visit(LimitWalk *walk, QlogResource resource, int64 used, int64 capacity, bool in_force)
{
#define QLOG_RESOURCE_TEXTS(NAME, name, hint) {name, hint},
	static const char *const texts[][2] = {QLOG_RESOURCE_LIST(QLOG_RESOURCE_TEXTS)};
#undef QLOG_RESOURCE_TEXTS
	QlogLimit	limit = walk->limit;

	limit.resource = resource;
	limit.name = texts[resource][0];
	limit.hint = limit.hint != NULL ? limit.hint : texts[resource][1];
	limit.used = used;
	limit.capacity = capacity;
	limit.ratio = in_force || used >= capacity ? 1 : (double) used / (double) capacity;
	walk->visit(walk->context, &limit);
}

/* The use of the state memory, by the server or by a queue. */
typedef struct MemoryUse
{
	int64		used;
	int64		ceiling_room;	/* what can be added to it at most */
	int64		other;			/* the part of `used` that is no waiting work */
	int64		room;			/* what can be added without growth */
	bool		may_grow;
	bool		in_force;
} MemoryUse;

/*
 * Visit the state memory. Its capacity is that of the ceiling. But the budget grows only for waiting work,
 * so if other objects are about to fill it, these are shown with the room that they have.
 */
static void
limit_visit_memory(LimitWalk walk, QlogResource resource, MemoryUse use)
{
	double		of_ceiling = (double) use.used / (double) Max(use.used + use.ceiling_room, 1);
	double		of_budget = (double) use.other / (double) Max(use.other + use.room, 1);

	/* A remainder of less than a page may be too small for even one message. */
	if (use.room < QC_PAGE_SIZE)
		use.in_force = true;

	if (use.may_grow && of_budget > Max(of_ceiling, TIGHT_RATIO))
	{
		walk.limit.hint = "Raise qlog.state_memory and restart, on the standbys first. Set qlog.max_state_memory too, so that the memory can still grow.";
		limit_visit(&walk, resource, use.other, use.other + use.room, use.in_force);
		return;
	}
	if (qlog_state_grows())
		walk.limit.hint = resource == QLOG_RESOURCE_STATE_MEMORY ? "Raise qlog.max_state_memory and restart, on the standbys first." :
			QLOG_FINISH_OR_RAISE("qlog.max_state_memory");
	limit_visit(&walk, resource, use.used, use.used + use.ceiling_room, use.in_force && !use.may_grow);
}

/* ---- queues ---- */

/*
 * Only the default partition and its bands are asked for their leases, unless another one is full: order or
 * partition_concurrency bounds the others first. The caller holds the state lock.
 */
static void
limit_copy_group(const QcQueue *queue, const QcGroup *group, QueueUse *use)
{
	use->starved |= group->lacks != 0;
	if (group->nfull > 0)
		use->leased = qlog_state->max_leased;
	for (const QcPartition *partition = qc_resident_by_id(qlog_state, queue->default_partition_id); partition != NULL && group->nleased > use->leased;
		 partition = qc_band_next(qlog_state, partition))
	{
		const QcCursor *cursor = qc_cursor_of(qlog_state, partition, group);

		if (cursor != NULL)
			use->leased = Max(use->leased, cursor->nleased);
	}
}

/* Copy the figures of a queue, or return false if it is gone. Takes the state lock in shared mode. */
static bool
limit_copy_queue(uint64 id, QueueUse *use)
{
	const QcQueue *queue;

	qlog_lock_state_shared();
	queue = qlog_stat_copy_name(id, &use->name);
	if (queue != NULL)
	{
		use->queue = *queue;
		use->may_grow = qc_mem_growth_left(&qlog_state->mem) > 0;
		use->starved = false;
		use->leased = 0;
		use->bytes = qc_volume_queue(qlog_state, queue);
		use->unread_bytes = qc_volume_unread(qlog_state, queue);
		qc_share_use(qlog_state, queue, &use->memory);
		for (const QcGroup *group = QC_AT(qlog_state, QcGroup, queue->groups); group != NULL;
			 group = QC_AT(qlog_state, QcGroup, group->next))
			limit_copy_group(queue, group, use);
	}
	qlog_unlock_state();
	return queue != NULL;
}

/* Return the age of the queue's oldest unfinished message in microseconds, or 0. */
static int64
limit_oldest_age(uint64 id, QlogAgeAllowance *allowance)
{
	QlogStatGroup *groups = palloc(QC_GROUPS_MAX * sizeof(QlogStatGroup));
	QlogStatName name;
	int64		now = qlog_now();
	int64		oldest = now;

	qlog_rouse_for_view(id);
	for (uint32 i = qlog_stat_copy_groups(id, &name, groups); i-- > 0;)
	{
		int64		estimate = qlog_stat_oldest(&groups[i], allowance);
		int64		in_flight = qlog_stat_overdue(id, &groups[i], true, allowance).since;

		oldest = Min(oldest, Min(estimate, in_flight));
	}
	pfree(groups);
	return now - oldest;
}

static void
limit_visit_queue(LimitWalk *walk, const QueueUse *use)
{
	const QcQueue *queue = &use->queue;
	const int64 *option = queue->options.value;
	const QcShareUse *share = &use->memory;
	MemoryUse	memory = {.used = share->firm, .ceiling_room = share->ceiling_room, .other = share->other, .room = share->room,
		.may_grow = use->may_grow, .in_force = use->starved};

	walk->limit = (QlogLimit) {.queue = queue->id, .database = queue->database, .queue_name = &use->name, .allowance = walk->allowance};
	limit_visit_memory(*walk, QLOG_RESOURCE_MEMORY, memory);
	limit_visit(walk, QLOG_RESOURCE_LEASES, use->leased, qlog_state->max_leased, false);
	limit_visit(walk, QLOG_RESOURCE_CONSUMER_GROUPS, queue->ngroups, QC_GROUPS_MAX, false);
	limit_visit(walk, QLOG_RESOURCE_GRANTS, queue->ngrants, QLOG_GRANTS_MAX, false);
	if (option[QC_OPT_MAX_BYTES] != QC_FOREVER)
		limit_visit(walk, QLOG_RESOURCE_MAX_BYTES, (int64) use->bytes, option[QC_OPT_MAX_BYTES], false);
	walk->limit.last_removal = queue->unread_at == 0 ? 0 : qlog_told(queue->unread_at);
	if (option[QC_OPT_RETENTION_BYTES] != QC_FOREVER)
		limit_visit(walk, QLOG_RESOURCE_RETENTION_BYTES, (int64) use->unread_bytes, option[QC_OPT_RETENTION_BYTES], false);
	if (option[QC_OPT_RETENTION] != QC_FOREVER)
		limit_visit(walk, QLOG_RESOURCE_RETENTION, limit_oldest_age(queue->id, walk->allowance) / QC_SECOND,
					(option[QC_OPT_RETENTION] - 1) / QC_SECOND + 1, false);
}

void
qlog_visit_queue_limits(const uint64 *ids, uint32 n, QlogLimitVisitor visit, void *context)
{
	QlogAgeAllowance allowance = qlog_ages_allowance(n);
	LimitWalk	walk = {.visit = visit, .context = context, .allowance = &allowance};
	QueueUse	use;

	for (uint32 i = 0; i < n; i++)
	{
		CHECK_FOR_INTERRUPTS();
		if (limit_copy_queue(ids[i], &use))
			limit_visit_queue(&walk, &use);
	}
}

/* ---- the server ---- */

/*
 * The room that is not free counts as used, with reserves and whole pages. Partitions that can sleep
 * do not: they fill what is left, and make way.
 */
static void
limit_visit_state_memory(LimitWalk *walk)
{
	uint32		n;
	uint64	   *ids = qlog_list_queues(InvalidOid, InvalidOid, &n);
	QueueUse	use;
	int64		idle = 0;
	int64		usable;
	int64		headroom;
	int64		growth;
	int64		waiting;
	int64		used;

	for (uint32 i = 0; i < n; i++)
	{
		CHECK_FOR_INTERRUPTS();
		if (limit_copy_queue(ids[i], &use))
			idle += use.memory.total - use.memory.firm;
	}
	pfree(ids);
	qlog_lock_state_shared();
	usable = qc_mem_usable(&qlog_state->mem);
	headroom = qc_mem_headroom(&qlog_state->mem);
	growth = qc_mem_growth_left(&qlog_state->mem);
	waiting = (int64) qc_mem_waiting(&qlog_state->mem);
	qlog_unlock_state();
	used = Max(usable - headroom - idle, 0);
	limit_visit_memory(*walk, QLOG_RESOURCE_STATE_MEMORY,
					   (MemoryUse) {used, usable + growth - used, Max(used - waiting, 0), usable - used, growth > 0, headroom <= 0});
}

/* A state fits into the budget under which it grew. */
uint64
qlog_memory_for_copies(void)
{
	const QcMem *mem = &qlog_state->mem;
	uint64		bytes = 0;
	uint64		least;

	qlog_lock_state_shared();
	least = Min(mem->initial, (uint64) QLOG_STATE_MEMORY_DEFAULT_KB * 1024);

	/*
	 * A copy may have to load all pages in use. After a promotion, its queues stop at three
	 * quarters.
	 */
	if (mem->total[QC_BUDGET_STATE] - mem->left[QC_BUDGET_STATE] > least / 16 * 15 || qc_mem_waiting(mem) > least / 4 * 3)
		bytes = mem->total[QC_BUDGET_STATE];
	qlog_unlock_state();
	return qlog_state_grows() && bytes > least ? bytes : 0;
}

/* Dedup ids beyond the capacity of their filter make pushes slower. */
static void
limit_visit_dedup_memory(LimitWalk *walk)
{
	int64		bytes = (int64) qlog_dedup_memory * 1024;
	int			pct;

	qlog_lock_state_shared();
	pct = qc_dedup_filter_pct(qlog_state);
	qlog_unlock_state();
	limit_visit(walk, QLOG_RESOURCE_DEDUP_MEMORY, bytes * pct / 100, bytes, false);
}

/* The file of the store is as long as its map has ever been used. */
static void
limit_visit_checkpoint_store(LimitWalk *walk)
{
	char		path[MAXPGPATH];
	struct stat st;

	qlog_store_path(path);
	strlcat(path, "/data.mdb", sizeof(path));
	limit_visit(walk, QLOG_RESOURCE_CHECKPOINT_STORE, stat(path, &st) == 0 ? st.st_size : 0,
				(int64) qlog_checkpoint_max_size * 1024 * 1024, pg_atomic_read_u32(&qlog_shared->store_full) != 0);
}

/* Return the most sessions that wait in one database. Each writes its own word, so no lock is needed. */
static int
limit_most_waiters(void)
{
	Oid		   *databases = palloc(MaxBackends * sizeof(Oid));
	int			most = 0;

	for (int i = 0; i < MaxBackends; i++)
		databases[i] = qc_waiter(qlog_state, 0)[i].database;
	qsort(databases, MaxBackends, sizeof(Oid), oid_cmp);
	for (int i = 0, first = 0; i < MaxBackends; i++)
	{
		if (databases[i] != databases[first])
			first = i;
		if (OidIsValid(databases[i]))
			most = Max(most, i - first + 1);
	}
	pfree(databases);
	return most;
}

void
qlog_visit_server_limits(QlogLimitVisitor visit, void *context)
{
	LimitWalk	walk = {.visit = visit, .context = context};
	int64		used;
	int64		capacity;

	limit_visit_state_memory(&walk);
	limit_visit_dedup_memory(&walk);
	if (qlog_disk_fullest(&used, &capacity))
		limit_visit(&walk, QLOG_RESOURCE_DISK, used, capacity, qlog_disk_short());
	limit_visit_checkpoint_store(&walk);
	if (qlog_max_waiters >= 0)
		limit_visit(&walk, QLOG_RESOURCE_WAITERS, limit_most_waiters(), qlog_max_waiters, false);
}
