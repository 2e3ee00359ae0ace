/*
 * key_findings.c
 *		The findings refused_keys and paused_keys (key_findings.h).
 *
 * A dead or disabled receiver among working ones is an everyday state, so both are only information.
 */
#include "pg/health/key_findings.h"

#include "miscadmin.h"

#include "pg/health/remedies.h"
#include "pg/shared/shmem.h"

#include "core/delivery/flight.h"
#include "core/delivery/purge.h"

#define SAMPLES_MAX 8			/* messages whose age is read from the log */

/* The first message of a refused key. */
typedef struct Sample
{
	QlogLocation loc;
	uint64		failures;
} Sample;

/* A walk over the partitions in which a group has flights. */
typedef struct Keys
{
	uint64		partition;		/* the next step begins with this one ... */
	uint64		position;		/* ... and its flights from here on */
	uint64		paused;
	uint64		paused_alone;	/* messages without a key, which hold no others */
	uint64		refused;
	int			nsamples;
	Sample		samples[SAMPLES_MAX];	/* of the keys that have failed most often */
} Keys;

/* Count a refused key, and keep its first message if it is among the worst. The caller holds the state lock. */
static void
keys_note_refused(Keys *keys, const QcCursor *cursor)
{
	const QcFlight *first = QC_AT(qlog_state, QcFlight, cursor->flights.head);
	uint64		failures = (uint64) first->attempt + first->spared;
	Sample	   *sample = keys->samples;
	QcRef		hint = first->hint;

	keys->refused++;
	if (keys->nsamples < SAMPLES_MAX)
		sample += keys->nsamples++;
	else
	{
		for (Sample *other = keys->samples; other < keys->samples + SAMPLES_MAX; other++)
			sample = other->failures < sample->failures ? other : sample;
		if (sample->failures >= failures)
			return;
	}
	sample->failures = failures;
	qlog_locate(QC_AT(qlog_state, QcPartition, cursor->partition), first->position, 0, &hint, &sample->loc);
}

/* Count the paused messages of a cursor that they cannot hold. Returns false if the budget has ended. The caller holds the state lock. */
static bool
keys_note_keyless(Keys *keys, const QcCursor *cursor, int *budget)
{
	const QcFlight *flight = cursor->nholding > 0 ? qc_cursor_seek(qlog_state, cursor, keys->position) : NULL;

	for (; flight != NULL; flight = QC_AT(qlog_state, QcFlight, flight->of_cursor.next))
	{
		keys->position = flight->position;
		if (--*budget < 0)
			return false;
		keys->paused_alone += qc_flight_is_paused(flight);
	}
	return true;
}

/* Judge one cursor. Returns false if the budget has ended in the search for a paused flight. The caller holds the state lock. */
static bool
keys_note_cursor(Keys *keys, const QcCursor *cursor, int *budget)
{
	bool		is_held = qc_cursor_is_held(qlog_state, cursor);
	const QcFlight *flight = is_held ? qc_cursor_seek(qlog_state, cursor, keys->position) : NULL;

	for (; flight != NULL && !qc_flight_is_paused(flight); flight = QC_AT(qlog_state, QcFlight, flight->of_cursor.next))
	{
		keys->position = flight->position;
		if (--*budget < 0)
			return false;
	}

	/* A purge keeps a paused message, and takes a refused one. */
	if (flight != NULL)
		keys->paused++;
	else if ((is_held || qc_cursor_is_refused(qlog_state, cursor)) &&
			 !qc_partition_stale(qlog_state, QC_AT(qlog_state, QcPartition, cursor->partition)))
		keys_note_refused(keys, cursor);
	return true;
}

/* Take the walk's next step, and return true if another is needed. The caller holds the state lock. */
static bool
keys_step(Keys *keys, const QcGroup *group)
{
	for (int budget = QC_WALK_SLICE; budget > 0; budget--)
	{
		const QcCursor *cursor = qc_busy_cursor(qlog_state, group, keys->partition, /* backward */ false);
		uint64		id;

		if (cursor == NULL)
			return false;
		id = QC_AT(qlog_state, QcPartition, cursor->partition)->id;
		if (id != keys->partition)
			keys->position = 0;
		keys->partition = id;
		if (qc_cursor_can_be_held(qlog_state, cursor) ? !keys_note_cursor(keys, cursor, &budget) : !keys_note_keyless(keys, cursor, &budget))
			break;
		keys->partition = id + 1;
		keys->position = 0;
	}
	return true;
}

/* Walk over the keys of a group, if any of them may be held. Takes the state lock in shared mode, once for each step. */
static void
keys_walk(Keys *keys, uint64 id, const QlogStatGroup *row)
{
	for (bool more = row->has_held_keys; more;)
	{
		const QcQueue *queue;
		const QcGroup *group = NULL;

		CHECK_FOR_INTERRUPTS();
		qlog_lock_state_shared();
		queue = qc_queue_by_id(qlog_state, id);
		if (queue != NULL && queue->state != QC_QUEUE_DEAD)
			group = qc_group_by_id(qlog_state, queue, row->id);
		more = group != NULL && keys_step(keys, group);
		qlog_unlock_state();
	}
}

/* Return the age of the oldest sample, or -1 without one. */
static int64
keys_oldest_age(const Health *health, const Keys *keys)
{
	int64		oldest = -1;

	for (int i = 0; i < keys->nsamples; i++)
	{
		int64		pushed_at;

		if (qlog_fetch_time(&keys->samples[i].loc, &pushed_at))
			oldest = Max(oldest, qlog_health_age(health, pushed_at));
	}
	return oldest;
}

/* Add one finding for the paused keys and the paused messages without a key. */
static void
keys_report_paused(Health *health, const Keys *keys)
{
	const char *of_keys = "qlog_blocked_partitions lists the keys with the reason pause. A role that may manage the "
		"queue can resume one by passing its name as the argument partition of queue_resume().";
	const char *of_messages = "qlog_messages lists the messages with the state paused. To resume one, set its visible_at to now().";
	const char *what = qlog_health_count(keys->paused, "key");
	const char *hint = of_keys;

	if (keys->paused_alone > 0)
	{
		const char *alone = psprintf("%s without a key", qlog_health_count(keys->paused_alone, "message"));

		what = keys->paused > 0 ? psprintf("%s and of %s", what, alone) : alone;
		hint = keys->paused > 0 ? psprintf("%s %s", of_keys, of_messages) : of_messages;
	}
	qlog_health_add(health, SEVERITY_INFO, "paused_keys", psprintf("The pops of %s are paused.", what), hint);
}

void
qlog_health_judge_keys(Health *health, uint64 queue)
{
	Keys		keys = {0};
	int64		age;

	keys_walk(&keys, queue, health->group);
	age = keys_oldest_age(health, &keys);
	if (age >= health->behind_us)
		qlog_health_add(health, SEVERITY_INFO, "refused_keys",
						psprintf("Another service refuses the jobs of %s. One of them was pushed %s ago.",
								 qlog_health_count(keys.refused, "key"), qlog_health_duration(age)),
						"The later jobs of such a key wait, so its backlog may grow. qlog_blocked_partitions lists the keys "
						"with the reason back_off, and last_error in qlog_messages says why, to a role that may pop.");
	if (keys.paused > 0 || keys.paused_alone > 0)
		keys_report_paused(health, &keys);
}
