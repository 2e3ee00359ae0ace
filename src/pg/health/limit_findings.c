/*
 * limit_findings.c
 *		The findings limit_*, queue_full, unread_removed, failed_expired and no_groups (limit_findings.h).
 */
#include "pg/health/limit_findings.h"

#include "pg/base/times.h"
#include "pg/catalog/lookup.h"
#include "pg/files/disk.h"
#include "pg/health/remedies.h"
#include "pg/shared/overflows.h"
#include "pg/shared/shmem.h"

#define LIMIT_RATIO		0.7
#define DISK_RATIO		0.9
#define OVERFLOWS_MIN	5		/* in a row; one oversized push with the default retries makes four */
#define RECENT_US		QC_DAY	/* for which a removal, a refusal or a push is reported */

/* Copy a queue. The copy is zeroed if the queue is gone. Takes the state lock in shared mode. */
static QcQueue
findings_copy_queue(uint64 id)
{
	const QcQueue *queue;
	QcQueue		copy = {0};

	qlog_lock_state_shared();
	queue = qc_queue_by_id(qlog_state, id);
	if (queue != NULL)
		copy = *queue;
	qlog_unlock_state();
	return copy;
}

/*
 * Copy the consumer group that brings its queue nearest to the limit: for retention that with the
 * oldest message, and otherwise that with the most. Returns false if no group has a message.
 */
static bool
findings_slowest_group(const QlogLimit *limit, QlogStatGroup *slowest)
{
	QlogStatGroup *groups = palloc(QC_GROUPS_MAX * sizeof(QlogStatGroup));
	QlogStatName name;
	uint32		n = qlog_stat_copy_groups(limit->queue, &name, groups);
	bool		by_age = limit->resource == QLOG_RESOURCE_RETENTION && n > 1;
	bool		found = false;
	int64		oldest = PG_INT64_MAX;

	for (const QlogStatGroup *group = groups; group < groups + n; group++)
	{
		int64		pushed_at;

		if (group->lag == 0)
			continue;
		pushed_at = by_age ? qlog_stat_oldest(group, limit->allowance) : PG_INT64_MAX;
		if (!found || pushed_at < oldest || (pushed_at == oldest && group->lag > slowest->lag))
		{
			*slowest = *group;
			oldest = pushed_at;
			found = true;
		}
	}
	pfree(groups);
	return found;
}

/* Say what fills a queue towards max_bytes, retention or retention_bytes, and what helps. */
static const char *
findings_cause_of_size(const Health *health, const QlogLimit *limit)
{
	QlogStatGroup group;
	QlogStatOverdue overdue = {0};
	uint64		lag = findings_slowest_group(limit, &group) ? group.lag : 0;

	/* Retention spares dead letters and delayed messages, but max_bytes counts them. */
	if (limit->resource == QLOG_RESOURCE_MAX_BYTES)
	{
		QcQueue		queue = findings_copy_queue(limit->queue);

		if (queue.dead > lag && queue.dead >= queue.delayed)
			return "Most of the messages are dead letters, which stay until they are redriven or purged.";
		if (queue.delayed > lag)
			return "Most of the messages are delayed, so more consumers will not help.";
	}
	if (lag == 0)
		return "The queue has no backlog, so only smaller pushes fit.";
	return psprintf("%s is furthest behind. %s", qlog_remedy_group_title(&group),
					qlog_remedy_backlog(health, limit->queue, &group, &overdue));
}

/* Return the hint of a limit, with the privilege that its step needs. */
static const char *
findings_limit_hint(const Health *health, const QlogLimit *limit)
{
	const char *fullest;

	switch (limit->resource)
	{
		case QLOG_RESOURCE_DISK:
			fullest = qlog_disk_setting_above(0);
			return fullest == NULL ? limit->hint : psprintf("Make room on the file system that holds %s.", fullest);
		case QLOG_RESOURCE_MAX_BYTES:
		case QLOG_RESOURCE_RETENTION:
		case QLOG_RESOURCE_RETENTION_BYTES:
			return psprintf("%s A role that may manage the queue can also raise the option %s with queue_set().",
							findings_cause_of_size(health, limit), limit->name);
		case QLOG_RESOURCE_CHECKPOINT_STORE:
			/* Any failed checkpoint puts this limit in force, however small the store is. */
			if ((double) limit->used <= LIMIT_RATIO * (double) limit->capacity)
				return "No checkpoint can be stored. last_error in qlog_stat_workers says why.";
			return psprintf("%s Changing a setting needs a superuser.", limit->hint);
		case QLOG_RESOURCE_CONSUMER_GROUPS:
			return psprintf("%s That needs a role that may manage the queue.", limit->hint);
		case QLOG_RESOURCE_GRANTS:
			return psprintf("%s Only the owner of the queue can change its grants.", limit->hint);
		default:
			return psprintf("%s Changing a setting needs a superuser.", limit->hint);
	}
}

/* Name each group of a queue that has a pause of its own, and say how to end it. Each sentence begins with a space. */
static const char *
findings_paused_groups(const Health *health, uint64 queue)
{
	QlogStatGroup *groups = palloc(QC_GROUPS_MAX * sizeof(QlogStatGroup));
	QlogStatName name;
	uint32		n = qlog_stat_copy_groups(queue, &name, groups);
	StringInfoData sentences;

	initStringInfo(&sentences);
	for (const QlogStatGroup *group = groups; group < groups + n; group++)
	{
		if (group->is_paused)
			appendStringInfo(&sentences, " %s is paused. %s", qlog_remedy_group_title(group), qlog_remedy_resume_group(health, group));
	}
	pfree(groups);
	return sentences.data;
}

/* Add the finding unread_removed. A queue without groups is an archive, whose messages only retention removes. */
static void
findings_add_removal(Health *health, const QlogLimit *limit)
{
	QcQueue		queue = findings_copy_queue(limit->queue);
	const char *step = " Let the consumers keep up.";
	const char *copies = "";
	const char *paused_groups;

	if (queue.ngroups == 0)
		return;

	/* Retention does not read the messages, so it cannot tell for which group a copy was meant. */
	if (queue.ngroups > 1)
		copies = " The count includes messages that were redriven to one group alone, unless all other groups had "
			"passed over them. If that group has finished them, nothing is lost.";
	paused_groups = findings_paused_groups(health, limit->queue);
	if (queue.flags & QC_QUEUE_NO_POP)
		step = psprintf(" Pops are paused. %s%s", qlog_remedy_resume(health, "pop"), paused_groups);
	else if (paused_groups[0] != '\0')
		step = paused_groups;
	else if (queue.ngroups > 1)
	{
		/* The removal may have left no lag, but a forgotten group has not polled either. */
		step = " Serve the group that has the largest lag or no recent last_poll in qlog_stat_consumer_groups. If it is "
			"not needed, a role that may manage the queue can unsubscribe it with force, which removes its messages for good, "
			"and its dead letters too.";
	}
	qlog_health_add(health, SEVERITY_CRITICAL, "unread_removed",
					psprintf("Retention removed unread messages %s ago.",
							 qlog_health_duration(Max(health->now - limit->last_removal, 0))),
					psprintf("removed_unread in qlog_stat_queues counts them.%s%s A role that may manage the queue can "
							 "also raise the option retention or retention_bytes with queue_set().", copies, step));
}

/* Count the pushes in a row that max_bytes has refused. Returns 0 if the last of them would fit now. */
static uint64
findings_count_overflows(const QlogLimit *limit)
{
	QlogOverflows overflows;

	if (limit->resource != QLOG_RESOURCE_MAX_BYTES)
		return 0;
	overflows = qlog_overflows_of(limit->queue);
	if (overflows.count == 0 || (int64) overflows.bytes <= limit->capacity - limit->used)
		return 0;
	return qlog_monotonic() - overflows.last_at < RECENT_US ? overflows.count : 0;
}

void
qlog_health_judge_limit(void *context, const QlogLimit *limit)
{
	Health	   *health = context;
	const QlogStatName *name = limit->queue_name;
	bool		near = limit->ratio > (limit->resource == QLOG_RESOURCE_DISK ? DISK_RATIO : LIMIT_RATIO);
	uint64		refused = findings_count_overflows(limit);

	/* Both limits of retention tell of the same removal. */
	bool		removed = limit->last_removal != 0 && limit->queue != health->removed_from &&
		health->now - limit->last_removal < RECENT_US;

	if (!near && !removed && refused < OVERFLOWS_MIN)
		return;
	if (name != NULL && !qlog_queue_seen(limit->queue, name->owner, name->flags))
		return;
	health->queue = name;
	if (removed)
	{
		health->removed_from = limit->queue;
		findings_add_removal(health, limit);
	}
	if (refused >= OVERFLOWS_MIN)
		qlog_health_add(health, SEVERITY_CRITICAL, "queue_full",
						psprintf("The last " UINT64_FORMAT " pushes were refused, because they would exceed max_bytes.",
								 refused),
						findings_limit_hint(health, limit));
	if (near)
		qlog_health_add(health, limit->ratio >= 1 ? SEVERITY_CRITICAL : SEVERITY_WARNING,
						psprintf("limit_%s", limit->name),
						limit->ratio >= 1 ? psprintf("The limit \"%s\" is reached.", limit->name) :
						psprintf("The limit \"%s\" is %d%% used.", limit->name, (int) (100 * limit->ratio)),
						findings_limit_hint(health, limit));
	health->queue = NULL;
}

void
qlog_health_judge_groupless(Health *health, uint64 id)
{
	QcQueue		queue = findings_copy_queue(id);
	const int64 *option = queue.options.value;
	bool		is_archive = option[QC_OPT_RETENTION] != QC_FOREVER || option[QC_OPT_RETENTION_BYTES] != QC_FOREVER;

	/*
	 * What the last group has left behind is no growth. Nor can a queue grow while its pushes are
	 * paused.
	 */
	bool		grows = (uint32) queue.pushed != queue.pushed_at_unsubscribe &&
		(queue.flags & QC_QUEUE_NO_PUSH) == 0 && qlog_health_age(health, queue.last_push) < RECENT_US;

	if (queue.ngroups > 0 || queue.visible == 0 || is_archive || !grows)
		return;
	qlog_health_add(health, SEVERITY_WARNING, "no_groups",
					psprintf("The queue has no consumer group and no retention, so it keeps every push. It holds %s.",
							 qlog_health_count(queue.visible, "message")),
					psprintf("A role that may manage the queue can let consumers read the messages with "
							 "queue_subscribe(%s, '', 'oldest'). For an archive, it can set the option retention, which "
							 "removes older messages for good. If nobody needs the messages, stop the producers.",
							 qlog_remedy_queue(health)));
}

/*
 * Return the calls that leave each group of a queue at most one retry, or "" if the groups' own limits do that already.
 * The queue's value does not reach a group that has its own.
 */
static const char *
findings_lower_retry_limits(const Health *health, uint64 queue)
{
	QlogStatGroup *groups = palloc(QC_GROUPS_MAX * sizeof(QlogStatGroup));
	QlogStatName name;
	uint32		n = qlog_stat_copy_groups(queue, &name, groups);
	bool		some_follow_queue = n == 0;
	StringInfoData calls;

	initStringInfo(&calls);
	for (const QlogStatGroup *group = groups; group < groups + n; group++)
	{
		int64		retries = group->options.value[QC_OPT_RETRY_LIMIT];

		if ((group->own_options & QC_OPTION_BIT(QC_OPT_RETRY_LIMIT)) == 0)
			some_follow_queue = true;
		else if (retries < 0 || retries > 1)
			appendStringInfo(&calls, "%squeue_set(%s, 'retry_limit', '1', consumer_group => %s)", calls.len > 0 ? ", " : "",
							 qlog_remedy_queue(health), qlog_remedy_group(group));
	}
	if (some_follow_queue)
		appendStringInfo(&calls, "%squeue_set(%s, 'retry_limit', '1')", calls.len > 0 ? ", " : "", qlog_remedy_queue(health));
	pfree(groups);
	return calls.data;
}

void
qlog_health_judge_expiry(Health *health, uint64 id)
{
	int64		lapsed_at = findings_copy_queue(id).lapsed_at;
	int64		age = lapsed_at == 0 ? RECENT_US : qlog_health_age(health, qlog_told(lapsed_at));
	const char *hint = "by_ttl in qlog_stat_removals counts the expired messages. Push with a longer ttl.";
	const char *calls;

	if (age >= RECENT_US)
		return;
	calls = findings_lower_retry_limits(health, id);
	if (calls[0] != '\0')
		hint = psprintf("%s Or, so that a failing message becomes a dead letter before it expires, a role that may manage "
						"the queue can allow fewer retries: SELECT %s", hint, calls);
	qlog_health_add(health, SEVERITY_WARNING, "failed_expired",
					psprintf("A message that had failed expired %s ago, and left no dead letter.", qlog_health_duration(age)),
					hint);
}
