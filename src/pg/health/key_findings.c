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

#include "core/delivery/flight_walk.h"

#define SAMPLES_MAX 8			/* messages whose age is read from the log */

/* The first message of a refused key. */
typedef struct Sample
{
	QlogLocation loc;
	uint64		failures;
} Sample;

/* What a walk over the flights of a group has found. */
typedef struct Keys
{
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

/* Judge a flight, and return true if the later ones of its partition matter too. The caller holds the state lock. */
static bool
keys_note_flight(Keys *keys, const QcFlight *flight)
{
	const QcCursor *cursor = QC_AT(qlog_state, QcCursor, flight->cursor);
	bool		is_held = qc_cursor_is_held(qlog_state, cursor);

	if (!qc_cursor_can_be_held(qlog_state, cursor))
	{
		keys->paused_alone += qc_flight_is_paused(flight);
		return cursor->nholding > 0;
	}

	/*
	 * A paused message holds its key wherever it stands. A purge keeps it, and takes a refused
	 * one.
	 */
	if (qc_flight_is_paused(flight))
		keys->paused++;
	else if (is_held && flight->of_cursor.next != 0)
		return true;
	else if ((is_held || qc_cursor_is_refused(qlog_state, cursor)) &&
			 !qc_partition_stale(qlog_state, QC_AT(qlog_state, QcPartition, cursor->partition)))
		keys_note_refused(keys, cursor);
	return false;
}

/* Walk over the keys of a group, if any of them may be held. Takes the state lock in shared mode, once for each step. */
static void
keys_walk(Keys *keys, uint64 id, const QlogStatGroup *row)
{
	QcFlightWalk walk = {.queue = id, .group = row->id, .has_ended = !row->has_held_keys};

	while (!walk.has_ended)
	{
		const QcFlight *flight;

		CHECK_FOR_INTERRUPTS();
		qlog_lock_state_shared();
		(void) qc_flight_walk_resume(qlog_state, &walk);
		while ((flight = qc_flight_walk_next(qlog_state, &walk)) != NULL)
		{
			if (!keys_note_flight(keys, flight))
				qc_flight_walk_skip(qlog_state, &walk, flight);
		}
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
	const char *of_keys = "qlog_blocked_partitions lists the partitions with the reason pause. A role that may manage the "
		"queue can resume one by passing its name as the argument partition of queue_resume().";
	const char *of_messages = "qlog_messages lists the messages with the state paused. To resume one, set its visible_at to now().";
	const char *what = qlog_health_count(keys->paused, "partition");
	const char *hint = of_keys;

	if (keys->paused_alone > 0)
	{
		const char *alone = psprintf("%s without a partition", qlog_health_count(keys->paused_alone, "message"));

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
								 qlog_health_count(keys.refused, "partition"), qlog_health_duration(age)),
						"The later jobs of such a partition wait, so its backlog may grow. qlog_blocked_partitions lists them "
						"with the reason back_off, and last_error in qlog_messages says why, to a role that may pop.");
	if (keys.paused > 0 || keys.paused_alone > 0)
		keys_report_paused(health, &keys);
}
