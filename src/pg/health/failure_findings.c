/*
 * failure_findings.c
 *		The findings only_failures and many_retries (failure_findings.h).
 *
 * The number of retrying messages proves nothing, because a busy queue with a long backoff always
 * has many. So many_retries also needs a high share of failures, and an old message among them.
 */
#include "pg/health/failure_findings.h"

#include "pg/health/remedies.h"
#include "pg/shared/shmem.h"

#include "core/delivery/flight.h"
#include "core/state/walk.h"

#define RETRYING_MIN	20
#define BALANCE_MIN		20		/* a start sets the balance to 0, so a few failures must not do */
#define SAMPLES_MAX		8		/* messages whose age is read from the log */

/* The retries of a group whose deliveries often fail. */
typedef struct Retries
{
	uint64		count;			/* of those that wait for their time */
	int			nsamples;
	QlogLocation samples[SAMPLES_MAX];	/* the first message of some of their partitions */
} Retries;

/* Find samples among the group's oldest partitions that have flights. The caller holds the state lock. */
static void
failure_take_samples(const QcGroup *group, Retries *retries)
{
	uint64		next = 0;

	for (int n = 0; n < QC_VIEW_PARTITIONS && retries->nsamples < SAMPLES_MAX; n++)
	{
		const QcCursor *cursor = qc_busy_cursor(qlog_state, group, next, /* backward */ false);
		QcPartition *partition;
		QcView		first;

		if (cursor == NULL)
			return;
		partition = QC_AT(qlog_state, QcPartition, cursor->partition);
		next = partition->id + 1;
		if (cursor->nwaiting > 0 && qc_view_first_unfinished(qlog_state, group, partition, &first))
			qlog_locate(partition, first.position, 0, &first.hint, &retries->samples[retries->nsamples++]);
	}
}

/* Copy the retries of a group, or none unless its deliveries often fail. Takes the state lock in shared mode. */
static void
failure_copy_retries(uint64 id, const QlogStatGroup *row, Retries *retries)
{
	const QcGroup *group;

	retries->count = 0;
	retries->nsamples = 0;
	qlog_lock_state_shared();
	group = qc_walk_find_group(qlog_state, id, row->id);

	/* Dormant messages were postponed, as sleeping jobs are. The other waiting ones have failed. */
	if (group != NULL && group->failure_balance >= BALANCE_MIN &&
		group->nwaiting >= (uint64) group->ndormant + RETRYING_MIN)
	{
		retries->count = group->nwaiting - group->ndormant;
		failure_take_samples(group, retries);
	}
	qlog_unlock_state();
}

/* Has the trouble lasted? Without a sample that cannot be ruled out. */
static bool
failure_has_lasted(const Health *health, const Retries *retries)
{
	for (int i = 0; i < retries->nsamples; i++)
	{
		int64		pushed_at;

		if (!qlog_fetch_time(&retries->samples[i], &pushed_at) || qlog_health_age(health, pushed_at) >= health->idle_us)
			return true;
	}
	return retries->nsamples == 0;
}

static void
failure_judge_retries(Health *health, uint64 queue)
{
	const QlogStatGroup *group = health->group;
	Retries		retries;

	if (group->in_flight < group->leased + RETRYING_MIN)
		return;
	failure_copy_retries(queue, group, &retries);
	if (retries.count == 0 || !failure_has_lasted(health, &retries))
		return;
	qlog_health_add(health, SEVERITY_WARNING, "many_retries",
					psprintf("%s wait for a retry, and more than a fifth of the recent deliveries have failed.",
							 qlog_health_count(retries.count, "message")),
					psprintf("last_error in qlog_messages says why, to a role that may pop. After a fix, that role can "
							 "retry them at once: UPDATE qlog_messages SET visible_at = now() "
							 "WHERE queue = %s AND consumer_group = %s AND state = 'retrying'",
							 qlog_remedy_queue(health), qlog_remedy_group(group)));
}

/* A pause of the whole queue would stop the groups that work well, so the hint names the group. */
static void
failure_add_only_failures(Health *health)
{
	const char *step;

	if ((health->queue->flags & QC_QUEUE_NO_POP) != 0 || health->group->is_paused)
		step = "Pops are paused, so the messages keep their attempts.";
	else
		step = psprintf("To keep many failing messages from using up their attempts, a role that may manage the queue "
						"can call queue_pause(%s, 'pop', consumer_group => %s). That stops the pops of this group alone, and pushes go on. "
						"If another service is down, workers should answer with Unavailable or queue_back_off instead.",
						qlog_remedy_queue(health), qlog_remedy_group(health->group));
	qlog_health_add(health, SEVERITY_CRITICAL, "only_failures",
					psprintf("The last %u deliveries that ended have all failed.", health->group->failures),
					psprintf("last_error in qlog_messages says why, to a role that may pop. On a quiet queue, a single "
							 "job that fails again and again may be the cause, and needs no pause. %s During a pause, "
							 "messages still expire, and retention, retention_bytes and max_bytes still apply. "
							 "If the queue has these options, raise them for the time of the pause.", step));
}

void
qlog_health_judge_failures(Health *health, uint64 queue)
{
	if (qlog_health_only_fails(health, health->group))
		failure_add_only_failures(health);
	else if (!qlog_health_backs_off(health->group))
		failure_judge_retries(health, queue);
}
