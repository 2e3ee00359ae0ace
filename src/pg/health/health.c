/*
 * health.c
 *		The view qlog_health: the one list of what needs an operator's attention.
 *
 * qlog_report shows its rows, and qlog_metrics passes those about consumers on to the alerts. The other alerts
 * have the same thresholds. The view may be polled: it walks over locks, over leases only if one is old, and over the
 * partitions with flights only if a message is blocked or the queue has a retention. It looks up the last ticks of
 * schedules only in a queue that has dead letters or lacks consumers.
 */
#include "postgres.h"

#include "access/htup_details.h"
#include "access/table.h"
#include "access/xlog.h"
#include "catalog/dependency.h"
#include "catalog/objectaddress.h"
#include "catalog/pg_class.h"
#include "catalog/pg_extension.h"
#include "commands/extension.h"
#include "executor/spi.h"
#include "funcapi.h"
#include "miscadmin.h"
#include "replication/slot.h"
#include "storage/lmgr.h"
#include "utils/acl.h"
#include "utils/builtins.h"
#include "utils/guc.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"
#include "utils/uuid.h"

#include "pg/base/compat.h"
#include "pg/base/row.h"
#include "pg/base/settings.h"
#include "pg/catalog/acl.h"
#include "pg/catalog/extension.h"
#include "pg/catalog/list.h"
#include "pg/catalog/longer_form.h"
#include "pg/catalog/lookup.h"
#include "pg/catalog/tasks.h"
#include "pg/damage/damage.h"
#include "pg/files/disk.h"
#include "pg/files/sleepers.h"
#include "pg/files/standby_check.h"
#include "pg/health/last_tick.h"
#include "pg/message/limit_walk.h"
#include "pg/message/lockers.h"
#include "pg/shared/gate.h"
#include "pg/shared/registry.h"
#include "pg/sql/stat_server.h"
#include "pg/timetable/timetable.h"
#include "pg/trace/buffer.h"
#include "pg/xact/claims.h"

PG_FUNCTION_INFO_V1(qlog_health);

#define IDLE_US			(300 * QC_SECOND)	/* the defaults of the arguments */
#define BEHIND_US		(900 * QC_SECOND)
#define FOLLOWER_US		(60 * QC_SECOND)
#define PROCESS_US		(60 * QC_SECOND)	/* for which a handler may wait for a process */
#define LOCK_US			QC_SECOND	/* younger locks are those of statements at work */
#define LIMIT_RATIO		0.7
#define DISK_RATIO		0.9
#define FAILURES_MIN	10		/* in a row */
#define RENEWALS_MIN	3
#define SPLIT_MIN		20		/* due retries of failed batches; fewer are over in a moment */

typedef enum Severity
{
	SEVERITY_CRITICAL,
	SEVERITY_WARNING,
	SEVERITY_INFO,
	SEVERITIES
} Severity;

/* One row. */
typedef struct Finding
{
	const char *code;
	const char *queue;			/* these two may be NULL */
	const char *group;
	const char *detail;
	const char *hint;
} Finding;

/* A queue in which the last tick of a schedule may be dead or unconsumed. */
typedef struct Troubled
{
	uint64		id;
	const char *name;
	int64		last_death;		/* of its dead letters, or 0 without any */
	bool		lacks_groups;
	List	   *stopped;		/* the names of the groups that have no consumer, or are behind */
} Troubled;

/* One call, and the queue and group that it has reached. */
typedef struct Health
{
	int64		now;
	int64		idle_us;
	int64		behind_us;
	const QlogStatName *queue;	/* or NULL */
	const QlogStatGroup *group; /* or NULL */
	uint64		removed_from;	/* the last queue that was found to have lost unread messages */
	bool		has_stalled;	/* the next list has been made */
	List	   *stalled;		/* QlogStatLease: those that are renewed on and on, without
								 * progress */
	List	   *troubled;		/* Troubled */
	List	   *findings[SEVERITIES];
} Health;

static void
health_add(Health *health, Severity severity, const char *code, const char *detail, const char *hint)
{
	Finding    *finding = palloc(sizeof(Finding));

	*finding = (Finding) {.code = code, .detail = detail, .hint = hint};
	if (health->queue != NULL)
		finding->queue = pnstrdup(health->queue->name, health->queue->name_len);
	if (health->group != NULL)
		finding->group = pnstrdup(health->group->name, health->group->name_len);
	health->findings[severity] = lappend(health->findings[severity], finding);
}

/* Return the time since an earlier reading of the wall clock. */
static int64
health_age(const Health *health, int64 at)
{
	return Max(health->now - qlog_told(at), 0);
}

/* Round a duration down to the largest unit of which it has two. */
static char *
health_duration(int64 us)
{
	int64		seconds = us / QC_SECOND;

	if (us >= 2 * QC_DAY)
		return psprintf(INT64_FORMAT " days", us / QC_DAY);
	if (seconds / SECS_PER_HOUR >= 2)
		return psprintf(INT64_FORMAT " h", seconds / SECS_PER_HOUR);
	if (seconds / SECS_PER_MINUTE >= 2)
		return psprintf(INT64_FORMAT " min", seconds / SECS_PER_MINUTE);
	return psprintf(INT64_FORMAT " s", seconds);
}

static char *
health_count(uint64 n, const char *noun)
{
	return psprintf(UINT64_FORMAT " %s%s", n, noun, n == 1 ? "" : "s");
}

/* ---- limits ---- */

/* QlogLimitVisitor: judge a resource, unless the role may not see its queue. */
static void
health_judge_limit(void *context, const QlogLimit *limit)
{
	Health	   *health = context;
	bool		near = limit->ratio > (limit->resource == QLOG_RESOURCE_DISK ? DISK_RATIO : LIMIT_RATIO);

	/* Both limits of retention tell of the same removal. */
	bool		removed = limit->last_removal != 0 && limit->queue != health->removed_from && health->now - limit->last_removal < QC_DAY;

	if ((!near && !removed) ||
		(limit->queue_name != NULL && !qlog_queue_seen(limit->queue, limit->queue_name->owner, limit->queue_name->flags)))
		return;
	health->queue = limit->queue_name;
	if (removed)
	{
		health->removed_from = limit->queue;
		health_add(health, SEVERITY_CRITICAL, "unread_removed",
				   psprintf("Retention removed unread messages %s ago.", health_duration(Max(health->now - limit->last_removal, 0))),
				   "removed_unread in qlog_stat_queues counts them. Add consumers, or raise retention or retention_bytes.");
	}
	if (near)
		health_add(health, limit->ratio >= 1 ? SEVERITY_CRITICAL : SEVERITY_WARNING, psprintf("limit_%s", limit->name),
				   limit->ratio >= 1 ? psprintf("The limit \"%s\" is reached.", limit->name) :
				   psprintf("The limit \"%s\" is %d%% used.", limit->name, (int) (100 * limit->ratio)), limit->hint);
	health->queue = NULL;
}

/* ---- consumer groups ---- */

/* Only a primary sees polls, and only since it began to serve. A lease shows that somebody is at work. */
static bool
health_judge_polls(Health *health, const QlogStatGroup *group, int64 waited)
{
	int64		since = qlog_shared->serves_since;
	int64		silence = health_age(health, Max(group->last_poll, since));

	if (since == 0 || group->backlog.ready == 0 || group->leased > 0 || group->waiting > 0 ||
		silence < health->idle_us || waited < health->idle_us)
		return false;
	health_add(health, SEVERITY_WARNING, "no_consumer",
			   psprintf("Nobody has popped or waited %s, with %s ready.",
						psprintf(group->last_poll > since ? "for %s" : "in the %s since the server began to serve", health_duration(silence)),
						health_count(group->backlog.ready, "message")),
			   "Start its consumers. If the group is not needed, drop it with queue_unsubscribe().");
	return true;
}

/*
 * Return the microseconds since the lease was taken, or since its job last committed a step. A
 * long job that commits steps is at work, however long it keeps its lease.
 */
static int64
health_lease_stalled(const Health *health, const QcLease *lease)
{
	return health_age(health, lease->leased_at + lease->stepped_s * QC_SECOND);
}

/*
 * Fill health->stalled with the server's leases that have been renewed several times, but have
 * made no progress for health->behind_us. This walks over all leases, so it is done only once in a
 * query of the view.
 */
static void
health_list_stalled(Health *health)
{
	QlogStatLeaseWalk *walk;

	if (health->has_stalled)
		return;
	health->has_stalled = true;
	walk = palloc0(sizeof(QlogStatLeaseWalk));
	while (qlog_stat_copy_leases(walk))
	{
		CHECK_FOR_INTERRUPTS();
		for (const QlogStatLease *row = walk->rows; row < walk->rows + walk->nrows; row++)
		{
			if (row->lease.renewals >= RENEWALS_MIN && health_lease_stalled(health, &row->lease) >= health->behind_us)
				health->stalled = lappend(health->stalled, memcpy(palloc(sizeof(*row)), row, sizeof(*row)));
		}
	}
	pfree(walk);
}

/*
 * Add the finding lease_held_long for the group's oldest lease that is being renewed without
 * progress, if it has one.
 */
static void
health_judge_leases(Health *health, uint64 queue, const QlogStatGroup *group)
{
	const QcLease *oldest = NULL;

	/* If even the group's oldest lease is recent, we can skip the walk over all leases. */
	if (group->leased_since == 0 || health_age(health, group->leased_since) < health->behind_us)
		return;
	health_list_stalled(health);
	for (int i = 0; i < list_length(health->stalled); i++)
	{
		const QlogStatLease *row = list_nth(health->stalled, i);

		if (row->queue_id != queue)
			continue;
		if (row->group_len != group->name_len || memcmp(row->group, group->name, group->name_len) != 0)
			continue;
		if (oldest == NULL || row->lease.leased_at < oldest->leased_at)
			oldest = &row->lease;
	}
	if (oldest != NULL)
		health_add(health, SEVERITY_WARNING, "lease_held_long",
				   psprintf("A lease has been held for %s, and renewed %u times.", health_duration(health_age(health, oldest->leased_at)), oldest->renewals),
				   "qlog_leases names the holder of the lease. Restart that consumer if it hangs.");
}

/*
 * Add the finding handler_waiting if the group's handler has long had messages, but no process to
 * run it. Takes the state lock.
 */
static void
health_judge_handler_wait(Health *health, uint64 queue, const QlogStatGroup *group)
{
	const QlogRegistryHandler *handler;
	int64		waited = -1;	/* microseconds, or -1 if the handler does not wait */
	bool		lacks_slots;

	if (qlog_registry_is_empty() || qlog_max_handler_workers == 0)
		return;
	qlog_lock_state_shared();
	handler = qlog_registry_find(queue, (QlogName) {group->name, group->name_len});
	if (handler != NULL && handler->state == QLOG_REGISTRY_READY)
	{
		/* If its worker pool has failed, the finding handler_held reports that instead. */
		bool		pool_has_failed = handler->pool->backoff.reason[0] != '\0';

		if (handler->running == 0 && !pool_has_failed)
			waited = qlog_monotonic() - handler->ready_since;
	}

	/*
	 * For the hint: is the shortage one of PostgreSQL's worker slots, or due to qlog's own limit?
	 */
	lacks_slots = qlog_registry->no_slot || qlog_registry->limit < qlog_max_handler_workers;
	qlog_unlock_state();
	if (waited >= Min(PROCESS_US, health->idle_us))
		health_add(health, SEVERITY_WARNING, "handler_waiting",
				   psprintf("The handler has waited for a process for %s.", health_duration(waited)),
				   psprintf("qlog_handlers shows which handlers are running. Unless they hang, raise %s.",
							lacks_slots ? "max_worker_processes" : "qlog.max_handler_workers"));
}

static void
health_judge_group(Health *health, uint64 queue, const QlogStatGroup *group, Troubled *troubled)
{
	QlogStatOverdue overdue = qlog_stat_overdue(queue, group, false);
	int64		waited = overdue.since == PG_INT64_MAX ? -1 : Max(health->now - overdue.since, 0);
	bool		lacks_consumer = health_judge_polls(health, group, waited);

	if (lacks_consumer || waited >= health->behind_us)
		troubled->stopped = lappend(troubled->stopped, pnstrdup(group->name, group->name_len));
	health_judge_handler_wait(health, queue, group);

	/* Old failures stop mattering once their messages are gone. */
	if (group->failures >= FAILURES_MIN && (group->in_flight > 0 || health_age(health, group->last_failure) < health->behind_us))
		health_add(health, SEVERITY_CRITICAL, "only_failures",
				   psprintf("The last %u deliveries that ended have all failed.", group->failures),
				   "last_error in qlog_messages says why. queue_pause() keeps the messages from using up their attempts.");
	health_judge_leases(health, queue, group);
	if (waited >= health->behind_us)
		health_add(health, SEVERITY_WARNING, "behind",
				   psprintf("A message has waited for a consumer for %s.", health_duration(waited)),
				   "Add consumers. If they are idle, qlog_blocked_partitions shows what blocks the messages.");
	if (overdue.split >= SPLIT_MIN)
		health_add(health, SEVERITY_WARNING, "behind_retries",
				   psprintf("The pops take %s of failed batches in small pieces, before %s.",
							health_count(overdue.split, "message"), health_count(overdue.behind_split, "fresh message")),
				   "Pop more often until they are done. If the option retry_in_halves is off, turn it on to find a bad message in fewer pops.");
	if (group->dead > 0)
	{
		int64		age = health_age(health, group->last_death);
		bool		growing = age < health->behind_us;

		troubled->last_death = Max(troubled->last_death, group->last_death != 0 ? qlog_told(group->last_death) : health->now);
		health_add(health, growing ? SEVERITY_WARNING : SEVERITY_INFO, growing ? "dead_letters_growing" : "dead_letters",
				   psprintf("%s; the last message died %s ago.", health_count(group->dead, "dead letter"), health_duration(age)),
				   psprintf("qlog_dead_letters has the reasons. After a fix, queue_redrive(%s, consumer_group => %s, only_group => true) delivers the messages to this group again.",
							quote_literal_cstr(pnstrdup(health->queue->name, health->queue->name_len)),
							quote_literal_cstr(pnstrdup(group->name, group->name_len))));
	}
}

static void
health_judge_locks(Health *health, const List *lockers, uint64 queue)
{
	for (int i = 0; i < list_length(lockers); i++)
	{
		const QlogLocker *locker = list_nth(lockers, i);
		int			pid;

		if (locker->queue != queue || locker->age_us < Min(LOCK_US, health->idle_us) || (pid = qlog_claimant_pid(locker->owner)) == 0)
			continue;
		health_add(health, locker->age_us >= health->idle_us ? SEVERITY_WARNING : SEVERITY_INFO, "lock_held",
				   psprintf("The transaction of pid %d has held a lock for %s, on %s.", pid, health_duration(locker->age_us), health_count(locker->messages, "message")),
				   "qlog_blocked_partitions says what waits for it. Commit or roll back that transaction, or end it with pg_terminate_backend().");
	}
}

static void
health_judge_queues(Health *health)
{
	QlogStatGroup *groups = palloc(QC_GROUPS_MAX * sizeof(QlogStatGroup));
	uint32		nids;
	uint64	   *ids = qlog_list_queues(MyDatabaseId, InvalidOid, &nids);
	List	   *lockers = qlog_lockers(0);
	QlogStatName name;

	health->queue = &name;
	for (uint32 i = 0; i < nids; i++)
	{
		uint32		n;
		uint8		paused;
		Troubled	troubled = {.id = ids[i]};

		CHECK_FOR_INTERRUPTS();
		name.name_len = 0;
		qlog_rouse_for_view(ids[i]);
		n = qlog_stat_copy_groups(ids[i], &name, groups);
		if (name.name_len == 0 || !qlog_queue_seen(ids[i], name.owner, name.flags))
			continue;
		paused = name.flags & (QC_QUEUE_NO_PUSH | QC_QUEUE_NO_POP);
		if (paused != 0)
			health_add(health, SEVERITY_WARNING, "paused",
					   paused == QC_QUEUE_NO_PUSH ? "Pushes are paused." : paused == QC_QUEUE_NO_POP ? "Pops are paused." : "Pushes and pops are paused.",
					   "queue_resume() ends the pause.");
		health_judge_locks(health, lockers, ids[i]);
		for (health->group = groups; health->group < groups + n; health->group++)
			health_judge_group(health, ids[i], health->group, &troubled);
		health->group = NULL;
		troubled.lacks_groups = n == 0;
		if (troubled.last_death != 0 || troubled.stopped != NIL || troubled.lacks_groups)
		{
			troubled.name = pnstrdup(name.name, name.name_len);
			health->troubled = lappend(health->troubled, memcpy(palloc(sizeof(Troubled)), &troubled, sizeof(Troubled)));
		}
	}
	health->queue = NULL;
}

/* ---- flows ---- */

/* Return the schema of an extension, or InvalidOid if the extension is gone. */
static Oid
health_schema_of(Oid extension)
{
	Relation	catalog = table_open(ExtensionRelationId, AccessShareLock);
	HeapTuple	row = get_catalog_object_by_oid(catalog, Anum_pg_extension_oid, extension);

	table_close(catalog, AccessShareLock);
	return HeapTupleIsValid(row) ? ((Form_pg_extension) GETSTRUCT(row))->extnamespace : InvalidOid;
}

/* Lock a view for a query. Returns false if the role may not read it, or if that would have to wait. */
static bool
health_try_lock_view(Oid view)
{
	if (pg_class_aclcheck(view, GetUserId(), ACL_SELECT) != ACLCHECK_OK)
		return false;
	return ConditionalLockRelationOid(view, AccessShareLock);
}

/*
 * Lock the view job_held_flows of qlog_jobs, and return its qualified name. Returns NULL if the
 * view is missing, the role may not read it, or its lock is not free, as during an extension
 * update.
 */
static const char *
health_find_held_flows(void)
{
	Oid			extension = get_extension_oid("qlog_jobs", true);
	Oid			schema = OidIsValid(extension) ? health_schema_of(extension) : InvalidOid;
	Oid			view = OidIsValid(schema) ? get_relname_relid("job_held_flows", schema) : InvalidOid;

	/* qlog_jobs 1.3 has no such view, so another role may have made one of that name. */
	if (!OidIsValid(view) || getExtensionOfObject(RelationRelationId, view) != extension)
		return NULL;
	if (!health_try_lock_view(view))
		return NULL;
	return quote_qualified_identifier(get_namespace_name(schema), "job_held_flows");
}

/*
 * Add the finding copied_flows_held for each queue with flows that a restore or a clone has
 * brought. A flow of qlog_jobs is a set of jobs with a follow-up job, and a copied flow does not
 * push its follow-up until qlog_finish_move() is called.
 *
 * The view job_held_flows shows a role only its own queues, and leaves out the flows that a
 * subscription brings.
 */
static void
health_judge_flows(Health *health)
{
	MemoryContext caller = CurrentMemoryContext;
	const char *view = health_find_held_flows();
	QlogStatName name;

	if (view == NULL)
		return;
	SPI_connect();
	(void) SPI_execute(psprintf("SELECT queue, flows FROM %s WHERE cause OPERATOR(pg_catalog.=) 'copy' ORDER BY 1", view), true, 0);
	MemoryContextSwitchTo(caller);

	/* health_add takes the finding's queue from health->queue. */
	health->queue = &name;
	for (uint64 i = 0; i < SPI_processed; i++)
	{
		const char *queue = SPI_getvalue(SPI_tuptable->vals[i], SPI_tuptable->tupdesc, 1);
		uint64		flows = strtoull(SPI_getvalue(SPI_tuptable->vals[i], SPI_tuptable->tupdesc, 2), NULL, 10);

		name.name_len = (uint16) Min(strlen(queue), sizeof(name.name));
		memcpy(name.name, queue, name.name_len);
		health_add(health, SEVERITY_WARNING, "copied_flows_held",
				   psprintf("A restore or a clone has brought %s, whose follow-up%s held.", health_count(flows, "open flow"), flows == 1 ? " is" : "s are"),
				   "Bring over the messages of their members, and then call qlog_finish_move().");
	}
	health->queue = NULL;
	SPI_finish();
}

/* ---- handlers and schedules ---- */

/* A finding, and the query for its queue, group and detail. Its %s is the view, and $1 the tolerance in microseconds. */
typedef struct TaskFinding
{
	const char *code;
	const char *view;
	const char *query;
	const char *hint;
} TaskFinding;

/*
 * A pause has a finding of its own, and a standby is no fault. A queue may have a schedule for each user of an
 * application, so schedules get one finding for each queue.
 */
static const TaskFinding tasks_findings[] = {
	{"handler_held", "qlog_handlers",
		"SELECT queue, consumer_group, format('The handler is held: %%s.', rtrim(held, '.')) FROM %s"
		" WHERE held NOT IN ('its queue is paused', 'this server is a standby') ORDER BY 1, 2",
	"Its messages wait, and lose no attempt. Remove the cause, or call handler_set() or handler_drop()."},
	{"schedule_held", "qlog_schedules",
		"SELECT queue, NULL, format('%%s held. Schedule \"%%s\": %%s.', CASE count(*) WHEN 1 THEN '1 schedule is' ELSE count(*) || ' schedules are' END,"
		" min(name), rtrim((min(ARRAY[name, held]))[2], '.')) FROM %s WHERE state = 'held' GROUP BY 1 ORDER BY 1",
	"qlog_schedules has the reason of each. Remove the cause, or call schedule_set() or schedule_drop()."},
	{"schedule_late", "qlog_schedules",
		"SELECT queue, NULL, format('A tick has been due for %%s.', date_trunc('second', now() - min(next_at))) FROM %s"
		" WHERE state = 'active' AND next_at < now() - $1 * interval '1 us' AND NOT pg_is_in_recovery() GROUP BY 1 ORDER BY 1",
	"An open transaction may have changed the schedule, or no process is free. Check max_worker_processes and the server log."}
};

/*
 * Lock the view qlog_handlers or qlog_schedules, and return its qualified name. Returns NULL if
 * there is nothing to check: the view is missing, the role may not read it, its lock is not free,
 * or the database has no handlers and schedules. The views show a role only its own queues.
 */
static const char *
health_find_task_view(const char *name)
{
	Oid			view = qlog_extension_relation(name);

	if (!OidIsValid(view) || !health_try_lock_view(view))
		return NULL;
	if (!qlog_tasks_may_have_rows())
		return NULL;
	return quote_qualified_identifier(get_namespace_name(get_rel_namespace(view)), name);
}

/*
 * Connect to SPI, and run a read-only query with one argument and a safe search path. The caller
 * must call SPI_finish(), which frees the rows.
 */
static SPITupleTable *
health_query(const char *query, Oid type, Datum argument)
{
	MemoryContext caller = CurrentMemoryContext;
	int			nest_level = NewGUCNestLevel();

	(void) set_config_option("search_path", "pg_catalog, pg_temp", PGC_USERSET, PGC_S_SESSION, GUC_ACTION_SAVE, true, 0, false);
	SPI_connect();
	(void) SPI_execute_with_args(query, 1, &type, &argument, NULL, true, 0);
	AtEOXact_GUC(true, nest_level);
	MemoryContextSwitchTo(caller);
	return SPI_tuptable;
}

/* Return one value of a query's result. Columns count from 1. The value must not be NULL. */
static Datum
health_value(const SPITupleTable *rows, uint64 row, int column)
{
	bool		null;

	return SPI_getbinval(rows->vals[row], rows->tupdesc, column, &null);
}

/* Add a warning about a handler or a schedule to the findings. */
static void
health_add_for_task(Health *health, const char *code, const char *queue, const char *group, const char *detail, const char *hint)
{
	Finding    *finding = palloc(sizeof(Finding));

	*finding = (Finding) {.code = code, .queue = queue, .group = group, .detail = detail, .hint = hint};
	health->findings[SEVERITY_WARNING] = lappend(health->findings[SEVERITY_WARNING], finding);
}

/*
 * Run one check on the view of handlers or schedules. Each row of its query has a queue, a group
 * and a detail, and becomes a warning.
 */
static void
health_judge_tasks(Health *health, const TaskFinding *finding)
{
	const char *view = health_find_task_view(finding->view);
	SPITupleTable *rows;

	if (view == NULL)
		return;
	rows = health_query(psprintf(finding->query, view), INT8OID, Int64GetDatum(health->idle_us));
	for (uint64 i = 0; i < rows->numvals; i++)
		health_add_for_task(health, finding->code, SPI_getvalue(rows->vals[i], rows->tupdesc, 1), SPI_getvalue(rows->vals[i], rows->tupdesc, 2),
							SPI_getvalue(rows->vals[i], rows->tupdesc, 3), finding->hint);
	SPI_finish();
}

/* The schedules of one queue that have the same fault. */
typedef struct Tally
{
	uint64		count;
	const char *first;			/* a sentence about one of them */
} Tally;

/*
 * Add to the count of schedules that have some problem. Returns true if none is described yet, so
 * that the caller sets tally->first.
 */
static bool
health_tally(Tally *tally, uint64 schedules)
{
	tally->count += schedules;
	return tally->first == NULL;
}

/* Add one warning for all schedules counted in the tally, if there are any, and reset the tally. */
static void
health_add_tally(Health *health, Tally *tally, const char *code, const char *queue, const char *hint)
{
	if (tally->count == 1)
		health_add_for_task(health, code, queue, NULL, tally->first, hint);
	else if (tally->count > 1)
		health_add_for_task(health, code, queue, NULL,
							psprintf("%s The queue has %s like this.", tally->first, health_count(tally->count - 1, "more schedule")), hint);
	*tally = (Tally) {0};
}

/*
 * Is the message of a schedule's tick waiting with nobody to take it? `rest` is its state in one
 * consumer group. The answer is yes if that group is in queue->stopped, or if the queue has no
 * group.
 */
static bool
health_is_unconsumed(const Troubled *queue, const QlogTickRest *rest)
{
	if (rest->state != QLOG_TICK_WAITING)
		return false;
	if (rest->group == NULL)
		return true;
	for (int i = 0; i < list_length(queue->stopped); i++)
	{
		if (strcmp(list_nth(queue->stopped, i), rest->group) == 0)
			return true;
	}
	return false;
}

/*
 * Add the findings schedule_dead and schedule_unconsumed for one queue. Each run of a schedule (a
 * "tick") pushes a message. We look up the last such message of each schedule, and report it if it
 * is a dead letter or has no consumer. `view` is the qualified name of qlog_schedules.
 *
 * The detail leaves out the error of a dead message, which not every reader of the findings may
 * see.
 */
static void
health_judge_last_ticks(Health *health, const char *view, const Troubled *queue)
{
	MemoryContext caller = CurrentMemoryContext;
	MemoryContext lookup;
	SPITupleTable *rows;
	QlogListed	listed;
	Tally		dead = {0};
	Tally		unconsumed = {0};

	if (!qlog_list_get(queue->id, &listed) || listed.damaged)
		return;
	lookup = AllocSetContextCreate(caller, "qlog last tick", ALLOCSET_DEFAULT_SIZES);
	rows = health_query(psprintf("SELECT name, last_at, last_message_id FROM %s"
								 " WHERE queue = $1 AND NOT paused AND last_at IS NOT NULL AND last_message_id IS NOT NULL ORDER BY 1", view),
						TEXTOID, CStringGetTextDatum(queue->name));
	for (uint64 i = 0; i < rows->numvals; i++)
	{
		TimestampTz tick = DatumGetTimestampTz(health_value(rows, i, 2));
		bool		is_dead = false;
		bool		is_unconsumed = false;
		List	   *rests;

		/*
		 * A message that was pushed after the queue's last dead letter cannot be dead, unless the
		 * clock was put back.
		 */
		bool		may_be_dead = tick <= qlog_timestamptz(queue->last_death + QC_SECOND) || tick > qlog_timestamptz(health->now);

		CHECK_FOR_INTERRUPTS();

		/* Skip the lookup if neither finding is possible. */
		if (!may_be_dead && queue->stopped == NIL && !queue->lacks_groups)
			continue;

		/* Get the message's state in each group that has not finished it. */
		MemoryContextReset(lookup);
		MemoryContextSwitchTo(lookup);
		rests = qlog_tick_rests(&listed, DatumGetUUIDP(health_value(rows, i, 3))->data, false);
		MemoryContextSwitchTo(caller);
		for (int k = 0; k < list_length(rests); k++)
		{
			const QlogTickRest *rest = list_nth(rests, k);

			is_dead |= rest->state == QLOG_TICK_DEAD;
			is_unconsumed |= health_is_unconsumed(queue, rest);
		}

		/* Count the schedule. Only the first one with each problem is named. */
		if (is_dead && health_tally(&dead, 1))
			dead.first = psprintf("The last tick of schedule \"%s\" is a dead letter.", SPI_getvalue(rows->vals[i], rows->tupdesc, 1));
		if (is_unconsumed && health_tally(&unconsumed, 1))
			unconsumed.first = psprintf("No consumer takes the last tick of schedule \"%s\".", SPI_getvalue(rows->vals[i], rows->tupdesc, 1));
	}
	SPI_finish();
	MemoryContextDelete(lookup);
	health_add_tally(health, &dead, "schedule_dead", queue->name,
					 "qlog_last_ticks has the errors. After a fix, call queue_redrive() or schedule_run().");
	health_add_tally(health, &unconsumed, "schedule_unconsumed", queue->name,
					 "qlog_last_ticks names the consumer group. Give it a handler or a worker that runs, or drop the schedule.");
}

/*
 * Add two kinds of findings about active schedules, at most one of each for a queue:
 * schedule_invalid if schedule_set() would now refuse a schedule's text or time zone, and
 * schedule_ahead if its next run was planned while the server's clock was ahead. `view` is the
 * qualified name of qlog_schedules.
 */
static void
health_judge_timetables(Health *health, const char *view)
{
	/*
	 * Get one row for each queue, schedule text and time zone, so that equal schedules are parsed
	 * only once. The row is that of the schedule with the latest next run, and ends with the
	 * number of such schedules.
	 */
	SPITupleTable *rows = health_query(psprintf("SELECT DISTINCT ON (1, 2, 3) queue, schedule, coalesce(time_zone, 'UTC'), name, next_at,"
												" coalesce(last_at, '-infinity'), count(*) OVER (PARTITION BY queue, schedule, coalesce(time_zone, 'UTC'))"
												" FROM %s WHERE state = $1 AND next_at IS NOT NULL ORDER BY 1, 2, 3, next_at DESC, name", view),
									   TEXTOID, CStringGetTextDatum("active"));
	TimestampTz now = GetCurrentTimestamp();
	Tally		invalid = {0};
	const char *ahead = NULL;

	for (uint64 i = 0; i < rows->numvals; i++)
	{
		const char *queue = SPI_getvalue(rows->vals[i], rows->tupdesc, 1);
		const char *name = SPI_getvalue(rows->vals[i], rows->tupdesc, 4);
		TimestampTz next = DatumGetTimestampTz(health_value(rows, i, 5));
		TimestampTz last = DatumGetTimestampTz(health_value(rows, i, 6));
		int64		with_same_text = DatumGetInt64(health_value(rows, i, 7));
		Datum		schedule_text = health_value(rows, i, 2);
		Datum		time_zone = health_value(rows, i, 3);
		bool		can_judge_clock;
		QlogTimetable timetable;
		const char *error = qlog_timetable_try_parse(schedule_text, time_zone, &timetable);
		const char *fault;

		CHECK_FOR_INTERRUPTS();

		/*
		 * The text may not parse at all, or may parse but probably not mean what the user
		 * intended.
		 */
		if (error != NULL)
			fault = psprintf("Its next tick will fail: %s.", error);
		else
			fault = timetable.misread_text != NULL ? timetable.misread_text : timetable.misread_zone;
		if (fault != NULL && health_tally(&invalid, with_same_text))
			invalid.first = psprintf("Schedule \"%s\" may not tick as intended. %s", name, fault);

		/*
		 * Check the next run against the clock, but not on a standby, whose clock did not plan it.
		 */
		can_judge_clock = error == NULL && !RecoveryInProgress();
		if (ahead == NULL && can_judge_clock && qlog_timetable_is_ahead(&timetable, now, last, next))
			ahead = psprintf("Schedule \"%s\" does not tick until %s, because the server's clock was ahead.", name, timestamptz_to_str(next));

		/* The rows are sorted by queue. Add the findings of a queue after its last row. */
		if (i + 1 < rows->numvals && strcmp(queue, SPI_getvalue(rows->vals[i + 1], rows->tupdesc, 1)) == 0)
			continue;
		health_add_tally(health, &invalid, "schedule_invalid", queue, "Correct its text or its time zone with schedule_set().");
		if (ahead != NULL)
			health_add_for_task(health, "schedule_ahead", queue, NULL, ahead,
								"To restart such schedules, run: SELECT schedule_set(queue, name, paused => paused) FROM qlog_schedules");
		ahead = NULL;
	}
	SPI_finish();
}

/*
 * Add the findings about the last ticks and the times of schedules. The ticks are skipped while a
 * log is damaged, because looking them up could raise an error.
 */
static void
health_judge_schedules(Health *health)
{
	const char *view = health_find_task_view("qlog_schedules");

	if (view == NULL)
		return;
	for (int i = 0; i < list_length(health->troubled) && qlog_shared->ndamage == 0; i++)
		health_judge_last_ticks(health, view, list_nth(health->troubled, i));
	health_judge_timetables(health, view);
}

/* ---- the server ---- */

/* These findings need no state, and may explain why there is none. */
static void
health_judge_processes(Health *health)
{
	int64		lag = qlog_follower_lag();

	for (int i = 0; i < QLOG_WORKER_COUNT; i++)
	{
		char	   *error = pnstrdup(qlog_shared->workers[i].last_error, QLOG_WORKER_ERROR_MAX - 1);

		if (error[0] != '\0')
			health_add(health, SEVERITY_WARNING, "duty_failing", psprintf("The background task \"%s\" has a problem: %s", qlog_duty_names[i], error),
					   "It is retried automatically. See qlog_stat_workers and the server log.");
	}

	/* A caller for whom messages are late after less than a minute is as strict with the follower. */
	if (lag > Min(FOLLOWER_US, health->behind_us))
		health_add(health, SEVERITY_WARNING, "follower_behind", psprintf("The queues of this standby are %s behind its WAL.", health_duration(lag)),
				   "See state and error in qlog_stat_follower.");
}

/* A standby's own slots may be idle copies of the primary's, so the caller asks only on a primary. */
static void
health_judge_slots(Health *health)
{
	for (int i = 0; i < max_replication_slots; i++)
	{
		ReplicationSlot *slot = &ReplicationSlotCtl->replication_slots[i];
		NameData	name;
		bool		away;
		bool		lost;

		LWLockAcquire(ReplicationSlotControlLock, LW_SHARED);
		SpinLockAcquire(&slot->mutex);
		away = slot->in_use && SlotIsPhysical(slot) && QLOG_SLOT_IS_IDLE(slot);
		lost = QLOG_SLOT_IS_LOST(slot);
		name = slot->data.name;
		SpinLockRelease(&slot->mutex);
		LWLockRelease(ReplicationSlotControlLock);
		if (away && lost)
			health_add(health, SEVERITY_CRITICAL, "standby_slot_lost", psprintf("The slot \"%s\" no longer keeps the WAL of its standby.", NameStr(name)),
					   "Unless an archive has that WAL, rebuild the standby from a base backup.");
		else if (away)
			health_add(health, SEVERITY_WARNING, "standby_away", psprintf("The standby of the slot \"%s\" is not connected.", NameStr(name)),
					   "Start the standby, or drop the slot.");
	}
}

static void
health_judge_server(Health *health)
{
	uint64		dropped = qlog_trace_buffer_figures().dropped;
	uint32		out_of_service;
	int64		space;
	int64		reserve;
	bool		refused;

	qlog_disk_figures(&space, &reserve, &refused);
	if (refused)
		health_add(health, SEVERITY_CRITICAL, "pushes_refused", "Pushes are refused for lack of disk space.",
				   "Consumers still work. held_by in qlog_files says why each log file is kept.");
	(void) qlog_damage_out_of_service(&out_of_service);
	if (qlog_shared->ndamage > 0 || out_of_service > 0)
		health_add(health, SEVERITY_CRITICAL, "damage", "The logs are damaged.",
				   "Read qlog_damage and check the disk. qlog_repair() lists the affected messages.");
	qlog_visit_server_limits(health_judge_limit, health);
	if (!RecoveryInProgress())
		health_judge_slots(health);
	if (dropped > 0)
		health_add(health, SEVERITY_INFO, "traces_dropped", psprintf("The traces lack %s.", health_count(dropped, "event")),
				   "No message is affected. A higher trace_every records fewer events.");
}

static int64
health_argument(FunctionCallInfo fcinfo, int n, const char *name, int64 fallback)
{
	return PG_ARGISNULL(n) ? fallback : qlog_interval_us(PG_GETARG_INTERVAL_P(n), name, 0, 365 * QC_DAY);
}

/* List the findings that the role may see, the worst first. While qlog does not serve, that is a finding too. */
Datum
qlog_health(PG_FUNCTION_ARGS)
{
	static const char *const severities[SEVERITIES] = {"critical", "warning", "info"};
	Health		health = {.now = qlog_now(), .idle_us = health_argument(fcinfo, 0, "idle", IDLE_US),
		.behind_us = health_argument(fcinfo, 1, "behind", BEHIND_US)};
	bool		monitors = qlog_acl_monitors();
	const char *state;
	const char *remedy;

	/* The findings repeat figures of these views, so a role that is kept from one gets none. */
	qlog_longer_form_check_source(fcinfo, "qlog_stat_queues");
	qlog_longer_form_check_source(fcinfo, "qlog_stat_consumer_groups");
	qlog_longer_form_check_source(fcinfo, "qlog_limits");
	if (qlog_shared == NULL)
		qlog_gate_check();
	InitMaterializedSRF(fcinfo, 0);
	state = qlog_server_state();
	if (monitors)
		health_judge_processes(&health);
	remedy = qlog_standby_check();
	if (remedy != NULL)
		health_add(&health, SEVERITY_CRITICAL, "standby_lacks_queues",
				   "This standby lacks the queues of its primary. After a promotion it would serve the tables, but no queue.", remedy);
	if (strcmp(state, "ready") != 0 && strcmp(state, "standby") != 0)
		health_add(&health, SEVERITY_CRITICAL, "server_down", psprintf("qlog is %s.", state),
				   "The queues cannot be used. qlog_check_setup() says why.");
	else
	{
		qlog_enter_read();
		if (monitors)
			health_judge_server(&health);
		qlog_visit_queue_limits(MyDatabaseId, health_judge_limit, &health);
		health_judge_queues(&health);
		health_judge_flows(&health);
		for (size_t i = 0; i < lengthof(tasks_findings); i++)
			health_judge_tasks(&health, &tasks_findings[i]);
		health_judge_schedules(&health);
	}
	for (int severity = 0; severity < SEVERITIES; severity++)
	{
		for (int i = 0; i < list_length(health.findings[severity]); i++)
		{
			const Finding *finding = list_nth(health.findings[severity], i);
			const char *const texts[] = {severities[severity], finding->code, finding->queue, finding->group, finding->detail, finding->hint};
			QlogRow		row = {0};

			for (size_t k = 0; k < lengthof(texts); k++)
				qlog_row_add_if(&row, texts[k] != NULL, texts[k] == NULL ? (Datum) 0 : CStringGetTextDatum(texts[k]));
			qlog_row_put(fcinfo, &row);
		}
	}
	return (Datum) 0;
}
