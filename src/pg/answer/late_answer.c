/*
 * late_answer.c
 *		Accepting a late answer, or noting that it has missed (late_answer.h).
 */
#include "pg/answer/late_answer.h"

#include "miscadmin.h"
#include "storage/proc.h"

#include "pg/base/times.h"
#include "pg/base/uuid.h"
#include "pg/catalog/lookup.h"
#include "pg/log/append.h"
#include "pg/log/flush.h"
#include "pg/log/heartbeat.h"
#include "pg/answer/lease.h"
#include "pg/shared/consumers.h"
#include "pg/shared/lapses.h"
#include "pg/shared/shmem.h"
#include "pg/xact/claims.h"
#include "pg/xact/given_back.h"
#include "pg/xact/require_ack.h"
#include "pg/xact/xact_leases.h"

#include "core/base/search.h"
#include "core/delivery/flight.h"
#include "core/delivery/pop.h"
#include "core/delivery/purge.h"
#include "core/delivery/ready.h"
#include "core/state/acked.h"
#include "core/state/group_definition.h"

#define LEASE_ID_BITS 57		/* as for a pop */
#define SLICE QC_SLICE_RUNS		/* messages in one hold of the state lock, each of which may be a
								 * run */

/* What has become of a message since it left the lease. For the last two, the answer waits. */
typedef enum Fate
{
	FATE_FREE,					/* it is unfinished, and nobody holds it */
	FATE_ANSWERED,				/* the worker has answered it since */
	FATE_LOST,					/* somebody else holds it, has finished it or put it off, or
								 * nothing is known */
	FATE_LOCKED,				/* another transaction has locked it */
	FATE_ANSWERING,				/* another transaction has a late answer of this lease for it */
} Fate;

/* One late answer. */
typedef struct Late
{
	uint64		lease;
	bool		by_id;
	QlogLapsed	lapsed;
	QlogQueue	queue;
	QlogLocation *locs;			/* the messages that are meant, in the order of their delivery */
	uint32		nlocs;
	bool		has_missed;		/* a message that may be meant is lost */
	bool		has_own_heir;	/* an earlier late answer of this transaction has one of them */
	QlogLocation put_off;		/* the last message that was found to be put off */
	QcClaimant	locker;			/* for FATE_LOCKED */
	VirtualTransactionId answerer;	/* for FATE_ANSWERING */
	uint64		heir;
	uint32		ninherited;
} Late;

/* See qlog_late_heir_or_self(). */
static uint64 newest_lease;
static uint64 newest_heir;

/* The last lease of another consumer of which this session has given messages back. */
static uint64 last_taken_away;

/* A named message that the lease held at its end. */
typedef struct Held
{
	uint64		run;			/* its number in the ring */
	uint64		partition;
	uint64		position;
} Held;

/* Find a lease that has ended, or return false if the ring does not know it. Takes the state lock, shared. */
static bool
late_find_lease(Late *late)
{
	bool		is_found;

	qlog_lock_state_shared();
	is_found = qc_lease_listed(qlog_state, late->lease) == NULL && qlog_lapses_find(late->lease, &late->lapsed);
	qlog_unlock_state();
	return is_found;
}

/* Find the queue of the runs, and check the privilege. Returns false if this database has no such queue. */
static bool
late_find_queue(Late *late)
{
	char		copy[QLOG_NAME_MAX];
	QlogName	name = {copy, 0};
	const QcQueue *queue;
	uint64		id = 0;

	qlog_lock_state_shared();
	queue = qc_partition_queue(qlog_state, late->lapsed.first.partition);
	if (queue != NULL && queue->database == MyDatabaseId && queue->state != QC_QUEUE_DEAD)
	{
		id = queue->id;
		name.len = queue->name_len;
		memcpy(copy, qc_name_at(qlog_state, queue->name), queue->name_len);
	}
	qlog_unlock_state();
	if (id == 0 || !qlog_queue_by_id(id, &late->queue))
		return false;
	qlog_lease_check_privilege(&late->queue, name);
	return true;
}

/* List the messages that the lease held at its end, or return false if it is forgotten by now. Takes the state lock, shared. */
static bool
late_list_all(Late *late)
{
	QlogLapse  *runs = palloc(Min(late->lapsed.first.nheld, QLOG_LAPSES) * sizeof(QlogLapse));
	uint32		nruns;

	qlog_lock_state_shared();
	nruns = qlog_lapses_copy_held(&late->lapsed, runs);
	qlog_unlock_state();
	late->locs = palloc0(late->lapsed.first.nheld * sizeof(QlogLocation));
	late->nlocs = 0;
	for (const QlogLapse *run = runs; run < runs + nruns; run++)
	{
		for (uint32 i = 0; i < run->count; i++)
		{
			late->locs[late->nlocs].partition = run->partition;
			late->locs[late->nlocs++].position = run->first + i;
		}
	}
	pfree(runs);
	return nruns > 0;
}

/* Read the ids of the listed messages. Those of a sleeping partition are finished, and are left out. */
static QlogLeaseIds *
late_read_ids(const Late *late)
{
	QlogLocation *readable = palloc0(late->nlocs * sizeof(QlogLocation));
	uint32		n = 0;

	for (uint32 from = 0; from < late->nlocs; from += SLICE)
	{
		qlog_lock_state_shared();
		for (uint32 i = from; i < Min(from + SLICE, late->nlocs); i++)
		{
			QcPartition *partition = qc_resident_by_id(qlog_state, late->locs[i].partition);
			QcRef		hint = 0;

			if (partition != NULL)
				qlog_locate(partition, late->locs[i].position, 0, &hint, &readable[n++]);
		}
		qlog_unlock_state();
	}
	return qlog_lease_ids_read(late->lease, readable, n);
}

/* The order of delivery. */
static int
late_compare_held(const void *a, const void *b)
{
	const Held *x = a;
	const Held *y = b;

	return x->run != y->run ? qc_compare_u64(&x->run, &y->run) : qc_compare_u64(&x->position, &y->position);
}

/* List those of n messages that the lease held at its end, or return false if it is forgotten by now. Takes the state lock, shared. */
static bool
late_list_held(Late *late, const QlogLeasedId **messages, uint32 n)
{
	Held	   *held = palloc(n * sizeof(Held));
	bool		is_known = true;

	late->nlocs = 0;
	for (uint32 from = 0; from < n; from += SLICE)
	{
		CHECK_FOR_INTERRUPTS();
		qlog_lock_state_shared();
		is_known = qlog_lapses_knows(&late->lapsed);
		for (uint32 i = from; i < Min(from + SLICE, n); i++)
		{
			uint64		run = qlog_lapses_find_held(&late->lapsed, messages[i]->partition, messages[i]->position);

			if (run != 0)
				held[late->nlocs++] = (Held) {run, messages[i]->partition, messages[i]->position};
		}
		qlog_unlock_state();
	}
	qsort(held, late->nlocs, sizeof(Held), late_compare_held);
	late->locs = palloc(late->nlocs * sizeof(QlogLocation));
	for (uint32 i = 0; i < late->nlocs; i++)
		late->locs[i] = (QlogLocation) {.partition = held[i].partition, .position = held[i].position};
	return is_known;
}

/*
 * List the named messages that the lease held at its end. Returns false if an id is not among them, and may be that of a
 * lost message. The session's cache may also know messages that had left the lease before its end.
 */
static bool
late_list_named(Late *late, Datum message_ids)
{
	const QlogLapse *first = &late->lapsed.first;
	QlogLeaseIds *known = qlog_lease_ids_cached(late->lease);
	uint32		nids;
	uint8	   *ids = qlog_ids_sorted(message_ids, &nids);
	const QlogLeasedId **named;
	uint32		nnamed;

	if (known == NULL && !late_list_all(late))
		return false;
	if (known == NULL)
		known = late_read_ids(late);
	named = qlog_lease_ids_match(known, ids, nids, &nnamed);
	if (!late_list_held(late, named, nnamed))
		return false;
	if (late->nlocs >= qlog_lease_count_ids(message_ids))
		return true;
	return known->n >= first->nheld && !first->had_lost && !first->had_followers;
}

/* Return the group's cursor at a message, or NULL if its flights tell nothing. The caller holds the state lock. */
static QcCursor *
late_cursor(const Late *late, const QlogLocation *loc)
{
	const QcQueue *queue = qc_queue_by_id(qlog_state, late->queue.id);
	const QcPartition *partition = qc_resident_by_id(qlog_state, loc->partition);
	const QcGroup *group;
	QcCursor   *cursor;

	if (queue == NULL || queue->state == QC_QUEUE_DEAD || queue->damaged || queue->recheck != 0)
		return NULL;
	group = qc_group_by_id(qlog_state, queue, late->lapsed.first.group);
	if (group == NULL || group->state != QC_GROUP_LIVE || partition == NULL || qc_partition_stale(qlog_state, partition))
		return NULL;
	cursor = qc_cursor_of(qlog_state, partition, group);
	if (cursor == NULL || cursor->seeking || cursor->purging)
		return NULL;

	/*
	 * A back-off is kept in the bucket of a rate limit, and a delivery would take it for an
	 * ordinary debt.
	 */
	if (qc_pop_is_limited(qc_group_options(qlog_state, group)) && group->allowance.backs_off)
		return NULL;
	return cursor;
}

/* Does another consumer work in this ordered partition? An answer beside it could overtake its message. */
static bool
late_key_is_busy(const QcCursor *cursor)
{
	const QcFlight *flight = QC_AT(qlog_state, QcFlight, cursor->flights.head);

	if (cursor->nleased == 0 || !qc_partition_ordered(qlog_state, QC_AT(qlog_state, QcPartition, cursor->partition)))
		return false;
	for (int i = 0; i < SLICE && flight->lease == 0; i++)
		flight = QC_AT(qlog_state, QcFlight, flight->of_cursor.next);
	return flight->lease == 0 || QC_AT(qlog_state, QcLease, flight->lease)->owner != (uint32) MyProcPid;
}

static bool
late_is_ordered(const Late *late, const QlogLocation *loc)
{
	return qc_options_ordered(&late->queue.options, loc->partition != late->queue.default_partition);
}

/* Judge a message as if the late nacks of its lease had come in time. Returns FATE_FREE if none concerns it. The caller holds the state lock. */
static Fate
late_fate_of_given_back(const Late *late, const QlogLocation *loc)
{
	const QlogLapsed *lapsed = &late->lapsed;
	const QlogLapse *run;

	/* The ring may have lost the lease since the answer began, and with it a nack of this message. */
	if (!qlog_lapses_knows(lapsed) && lapsed->first.has_given_back)
		return FATE_LOST;
	run = qlog_lapses_find_answer(lapsed, QLOG_LAPSE_GIVEN_BACK, loc->partition, loc->position);

	/* In an ordered partition, a nack takes the later messages along. */
	if (run == NULL && late_is_ordered(late, loc) && qlog_lapses_gave_back_up_to(lapsed, loc->partition, loc->position))
	{
		if (late->by_id)
			return FATE_LOST;
		run = qlog_lapses_find_give_back_up_to(lapsed, loc->partition, loc->position);
	}
	if (run == NULL)
		return FATE_FREE;
	if (run->pid == MyProcPid)
		return FATE_ANSWERED;

	/*
	 * As in late_judge(), a worker without a pool misses a lease that another session has given
	 * back whole.
	 */
	return run->is_foreign || (run->was_whole && late->lapsed.first.popper == MyProcPid) ? FATE_LOST : FATE_ANSWERED;
}

/*
 * Has somebody chosen a time for the message since the lease expired, or for one that it must follow? That asks for
 * another delivery, which neither the answer nor its rollback may undo. The caller holds the state lock.
 */
static bool
late_is_put_off(Late *late, const QcCursor *cursor, const QcFlight *flight, const QlogLocation *loc)
{
	if (late_is_ordered(late, loc) && (QC_AT(qlog_state, QcFlight, cursor->flights.head)->is_put_off ||
									   (late->put_off.partition == loc->partition && late->put_off.position < loc->position)))
		return true;

	/* Each expiry clears is_put_off, so that says nothing to an older lease. */
	if (!flight->is_put_off && (!flight->was_put_off || qlog_lapses_is_last(late->lease, late->lapsed.first.group, loc->partition, loc->position)))
		return false;
	late->put_off = *loc;
	return true;
}

/* Judge a message that is leased, or has no flight. The caller holds the state lock. */
static Fate
late_fate_of_taken(Late *late, const QlogLocation *loc)
{
	const QlogLapse *inheritance = qlog_lapses_find_answer(&late->lapsed, QLOG_LAPSE_INHERITED, loc->partition, loc->position);
	const QcLease *heir;

	if (inheritance == NULL)
		return FATE_LOST;
	heir = qc_lease_by_id(qlog_state, inheritance->heir);
	if (heir != NULL && heir->owner == (uint32) MyProcPid)
	{
		late->has_own_heir = true;
		return FATE_ANSWERED;
	}
	if (heir != NULL && heir->owner != 0 && !VirtualTransactionIdEquals(late->answerer, inheritance->transaction))
	{
		late->answerer = inheritance->transaction;
		return FATE_ANSWERING;
	}

	/* Of two transactions that have raced with their answers, the second has repeated the work. */
	if (heir != NULL || VirtualTransactionIdIsValid(late->answerer))
		return FATE_LOST;
	return qc_lease_ended_well(qlog_state, inheritance->heir, 0) ? FATE_ANSWERED : FATE_LOST;
}

/* Judge a message, and set the attempt of one that is free. The caller holds the state lock. */
static Fate
late_fate(Late *late, QlogLocation *loc)
{
	const QcCursor *cursor = late_cursor(late, loc);
	const QcFlight *flight = cursor == NULL ? NULL : qc_cursor_flight(qlog_state, cursor, loc->position);
	Fate		given_back = late_fate_of_given_back(late, loc);
	const QcClaim *claim;

	if (given_back != FATE_FREE)
		return given_back;
	if (flight == NULL || flight->state == QC_FLIGHT_LEASED)
		return late_fate_of_taken(late, loc);

	/* The timer worker may be writing the dead letter of an exhausted message. */
	if (flight->state == QC_FLIGHT_EXHAUSTED || qc_flight_is_withdrawn(qlog_state, flight) || late_key_is_busy(cursor))
		return FATE_LOST;
	claim = qc_claim_find(qlog_state, loc->partition, loc->position, 1);
	if (claim != NULL)
	{
		late->locker = claim->owner;
		if (!qlog_claim_is_mine(claim))
			return FATE_LOCKED;

		/* This transaction may have rescheduled it. */
		late->put_off = *loc;
		return FATE_LOST;
	}
	if (late->lapsed.first.kind == QLOG_LAPSE_EXPIRED && late_is_put_off(late, cursor, flight, loc))
		return FATE_LOST;

	/* The heir continues the last attempt, so its rollback costs no further one. */
	loc->attempt = Max(flight->attempt, 1);
	return FATE_FREE;
}

/* Return the first fate for which the answer must wait, or else FATE_FREE. Then the list has only the free messages. */
static Fate
late_keep_free(Late *late)
{
	uint32		n = 0;
	Fate		fate = FATE_FREE;

	for (uint32 at = 0; at < late->nlocs && fate <= FATE_LOST;)
	{
		CHECK_FOR_INTERRUPTS();
		qlog_lock_state_shared();
		for (uint32 end = Min(at + SLICE, late->nlocs); at < end && fate <= FATE_LOST; at++)
		{
			fate = late_fate(late, &late->locs[at]);
			late->has_missed |= fate == FATE_LOST;
			if (fate == FATE_FREE)
				late->locs[n++] = late->locs[at];
		}
		qlog_unlock_state();
	}
	late->nlocs = n;
	return fate <= FATE_LOST ? FATE_FREE : fate;
}

/*
 * Turn the next n messages into the items of a delivery, and return their number. Returns 0 if one is no longer free, or if
 * a seek has taken messages from the heir. The caller holds the state lock.
 */
static uint32
late_choose(Late *late, uint32 n, QcDeliverItem *items)
{
	const QcLease *heir = qc_lease_by_id(qlog_state, late->heir);
	uint32		nitems = 0;

	if (late->ninherited > 0 && (heir == NULL || heir->nflights != late->ninherited))
		return 0;
	for (QlogLocation *loc = late->locs + late->ninherited, *end = loc + n; loc < end; loc++)
	{
		QcDeliverItem *last = nitems == 0 ? NULL : &items[nitems - 1];

		if (late_fate(late, loc) != FATE_FREE)
			return 0;
		if (last != NULL && last->partition == loc->partition && last->first + last->count == loc->position && last->attempt == loc->attempt)
			last->count++;
		else
			items[nitems++] = (QcDeliverItem) {.partition = loc->partition, .first = loc->position, .count = 1, .attempt = loc->attempt};
	}
	return nitems;
}

/* Log the delivery of the items to the heir, and hand that to the transaction. The caller has begun the append. */
static void
late_deliver(Late *late, QcSmallPlan *small, const QcDeliverItem *items, uint32 nitems)
{
	QcDeliver	deliver = {.queue = late->queue.id, .group = late->lapsed.first.group, .lease_us = (uint64) late->queue.options.value[QC_OPT_LEASE]};
	QlogLapse	run = {.lease = late->lease, .kind = QLOG_LAPSE_INHERITED, .transaction = QLOG_VXID(QLOG_MY_BACKEND, QLOG_MY_LXID)};
	QcWriter	w = qc_plan_small_writer(small);
	QcLease    *heir;

	/* As for a pop, the id must not be in use (doc/internals/protocol.md, C27). */
	while (late->ninherited == 0 &&
		   (late->heir == 0 || qc_lease_listed(qlog_state, late->heir) != NULL || qc_acked_find(qlog_state, late->heir) != NULL))
		late->heir = late->heir % ((UINT64CONST(1) << LEASE_ID_BITS) - 1) + 1;
	deliver.lease = run.heir = late->heir;
	qc_effect_put(&w, QC_EFFECT_DELIVER, &deliver, nitems);
	for (uint32 i = 0; i < nitems; i++)
	{
		qc_effect_put_item(&w, QC_EFFECT_DELIVER, &items[i]);
		run.partition = items[i].partition;
		run.first = items[i].first;
		run.count = (uint16) items[i].count;
		qlog_lapses_add(&run);
	}
	qc_plan_small_done(small, &w, 1);
	qlog_append_sequence(&small->plan);
	heir = qc_lease_by_id(qlog_state, late->heir);
	heir->pid = (uint32) MyProcPid;
	heir->has_members = 1;		/* no pop reads its messages */
	heir->consumer = qlog_consumer_number(small->plan.created_at);
	qlog_xact_leases_add(late->heir, heir->nflights - late->ninherited);
	late->ninherited = heir->nflights;
}

/* Deliver the listed messages to the heir, slice by slice. It stops early if one is taken meanwhile, or if qlog has no room. */
static void
late_inherit(Late *late)
{
	QcDeliverItem items[SLICE];
	QcDeliver	nothing = {0};
	size_t		effect_max = qc_effect_size(QC_EFFECT_DELIVER, &nothing, Min(late->nlocs, SLICE));
	uint8	   *buffer = palloc(QC_SMALL_BUFFER(effect_max));

	late->heir = qlog_random(LEASE_ID_BITS);
	qlog_xact_leases_prepare(qlog_stage_enter());
	if (qlog_heartbeat_is_due(&late->queue.options))
		qlog_heartbeat_await(&late->queue.options, false);
	while (late->ninherited < late->nlocs)
	{
		uint32		n = Min(late->nlocs - late->ninherited, SLICE);
		uint32		nitems;
		QcSmallPlan small;
		QcError		err;

		qlog_xact_leases_credit(n);
		qc_plan_small(&small, buffer, effect_max);
		small.plan.pid = small.plan.owner = (uint32) MyProcPid;
		small.plan.needs.nleases = late->ninherited == 0;
		qc_error_clear(&err);
		if (qlog_append_try_begin(&small.plan, &err) != QC_OK)
			return;
		nitems = late_choose(late, n, items);
		if (nitems > 0)
			late_deliver(late, &small, items, nitems);
		(void) qlog_append_end(&small.plan);
		if (nitems == 0)
			return;
		if (small.plan.travels)
			qlog_heartbeat_commit_too();
		qlog_write(small.plan.seq);
	}
}

bool
qlog_late_has_missed(uint64 id, bool by_id)
{
	const QcLease *lease;
	bool		has_missed;

	/*
	 * An ack of what is left does not mean the followers of a nack, and a session knows what it
	 * has given back.
	 */
	uint64		harmless = (by_id ? 0 : QC_LOSS_FOLLOWERS) | (id == last_taken_away ? QC_LOSS_TAKEN_AWAY : 0);

	qlog_lock_state_shared();
	lease = qc_lease_by_id(qlog_state, id);
	if (lease == NULL)
		has_missed = !qc_lease_ended_well(qlog_state, id, harmless);
	else
	{
		const QcQueue *queue = QC_AT(qlog_state, QcQueue, lease->queue);

		has_missed = queue->database != MyDatabaseId || queue->state == QC_QUEUE_DEAD || qc_lease_expiring(lease) ||
			qc_lease_has_lost(lease) || (qc_lease_losses(lease) & ~harmless) != 0;
	}
	qlog_unlock_state();
	return has_missed;
}

/* List the messages that the answer means, and keep the free ones. Unless it returns FATE_FREE, the list is void. */
static Fate
late_judge(Late *late, bool by_id, Datum message_ids)
{
	if (!late_find_lease(late))
		return qlog_late_has_missed(late->lease, by_id) ? FATE_LOST : FATE_ANSWERED;

	/*
	 * A worker that has given its lease back itself knows that, even if another connection has
	 * popped it.
	 */
	if (late->lapsed.first.kind == QLOG_LAPSE_TAKEN_AWAY && late->lapsed.first.pid == MyProcPid)
		return qlog_late_has_missed(late->lease, by_id) ? FATE_LOST : FATE_ANSWERED;

	/*
	 * A worker that answers in the session of its pop has no pool, so somebody else has given the
	 * lease back.
	 */
	if (!late_find_queue(late) || (late->lapsed.first.kind == QLOG_LAPSE_TAKEN_AWAY && late->lapsed.first.popper == MyProcPid))
		return FATE_LOST;
	if (late->lapsed.first.is_spoiled)
		return FATE_LOST;
	late->has_missed = by_id ? !late_list_named(late, message_ids) : !late_list_all(late) || late->lapsed.first.had_lost;
	return late_keep_free(late);
}

/* Let an ack that is sent again find its count under the old lease. */
static void
late_stage_receipt(const Late *late, bool by_id, Datum message_ids)
{
	bool		is_whole = late->lapsed.first.was_whole && late->ninherited == late->lapsed.first.nheld;
	QcReceipt	receipt = {.lease = late->lease, .queue = late->queue.id, .count = late->ninherited,
		.key = is_whole ? late->lease : qlog_lease_receipt_key(late->lease, by_id, message_ids)};

	qlog_stage_effect(0, QC_EFFECT_RECEIPT, &receipt);
}

/*
 * Does an answer that has got no heir concern none of the transaction's messages? Those that it answers stay in their lease
 * until COMMIT. Without ids, an answer means what is left, and the transaction may have left nothing on purpose.
 */
static bool
late_is_void(const Late *late, Datum message_ids)
{
	QlogLease	lease;

	if (late->has_own_heir || (!late->by_id && qlog_given_back_has(late->lease)))
		return false;
	return !qlog_lease_look(late->lease, false, late->by_id, message_ids, &lease) || lease.nlocs == 0;
}

QlogLateAnswer
qlog_late_answer(uint64 lease, bool by_id, Datum message_ids, bool is_ack)
{
	Late		late = {0};
	Fate		fate;

	if (by_id && qlog_lease_count_ids(message_ids) == 0)
		return (QlogLateAnswer) {0};
	do
	{
		late = (Late) {.lease = lease, .by_id = by_id, .answerer = late.answerer};
		fate = late_judge(&late, by_id, message_ids);
		if (fate == FATE_LOCKED)
			qlog_claimant_await_answering(late.locker, NULL, 0);
		else if (fate == FATE_ANSWERING)
			(void) VirtualXactLock(late.answerer, true);
	} while (fate == FATE_LOCKED || fate == FATE_ANSWERING);

	/* What was given back may have failed, so it is never taken again. */
	if (fate != FATE_FREE || late.nlocs == 0 || late.lapsed.first.kind == QLOG_LAPSE_TAKEN_AWAY)
		return (QlogLateAnswer) {.has_missed = fate == FATE_LOST || late.has_missed, .is_void = late_is_void(&late, message_ids)};
	late_inherit(&late);
	if (late.ninherited == 0)
		return (QlogLateAnswer) {.has_missed = true};
	if (is_ack && late.ninherited == late.nlocs)
		late_stage_receipt(&late, by_id, message_ids);
	newest_lease = lease;
	newest_heir = late.heir;
	return (QlogLateAnswer) {.heir = late.heir, .has_missed = late.has_missed || late.ninherited < late.nlocs};
}

/* Go on with an ack whose first try has found only `count` messages. */
static pg_noinline int64
late_ack_rest(uint64 lease, bool by_id, Datum message_ids, int64 count, bool *is_void)
{
	QlogLateAnswer late = qlog_late_answer(lease, by_id, message_ids, true);
	bool		is_short;

	if (late.heir != 0)
	{
		count += qlog_lease_try_ack(late.heir, false, (Datum) 0, &is_short);
		late.has_missed |= is_short;
	}
	else if (count == 0)
	{
		/* Another session may have committed the same ack meanwhile. */
		count = qlog_lease_repeat_ack(lease, by_id, message_ids);
		late.has_missed &= count == 0;
		*is_void = late.is_void && count == 0;
	}
	if (late.has_missed)
		qlog_missed_ack_note(lease);
	return count;
}

int64
qlog_late_ack(uint64 lease, bool by_id, Datum message_ids, bool *is_void)
{
	bool		is_short;
	int64		count = qlog_lease_try_ack(lease, by_id, message_ids, &is_short);

	*is_void = false;
	return is_short ? late_ack_rest(lease, by_id, message_ids, count, is_void) : count;
}

int64
qlog_late_ack_strictly(uint64 lease, bool by_id, Datum message_ids, const char *who)
{
	int64		count = qlog_lease_ack_all(lease, by_id, message_ids, who);

	/* A repeated ack is staged with a count of 0, and has an error of its own at COMMIT. */
	if (!by_id && qlog_stage.done[qlog_stage.ndone - 1].count > 0 && qlog_late_has_missed(lease, false))
		qlog_missed_ack_note(lease);
	return count;
}

uint64
qlog_late_heir_or_self(uint64 lease)
{
	bool		has_heir = lease == newest_lease && qlog_stage.ndone > 0 && qlog_stage.done[qlog_stage.ndone - 1].lease == newest_heir;

	return has_heir ? newest_heir : lease;
}

void
qlog_late_note_give_back(uint64 id, bool is_whole)
{
	int64		now = qlog_now();
	QcLease    *lease;

	qlog_lock_state();
	lease = qc_lease_by_id(qlog_state, id);
	if (lease != NULL && lease->committed && lease->pid != (uint32) MyProcPid)
	{
		/* A session with the consumer's identity may be another one of the worker's pool. */
		if (lease->consumer != qlog_consumer_number(now))
		{
			last_taken_away = id;
			lease->taken_away = 1;
		}
		else if (is_whole && lease->nflights <= QC_SLICE_MESSAGES)
			qlog_lapses_note_rest(lease, QLOG_LAPSE_TAKEN_AWAY);
	}
	qlog_unlock_state();
}

/* If the timer is still putting the lease back in slices, let all its late answers miss. Returns whether the lease exists. */
static bool
late_spoil_if_expiring(uint64 id)
{
	const QcLease *lease;

	qlog_lock_state();
	lease = qc_lease_by_id(qlog_state, id);
	if (lease != NULL && qc_lease_expiring(lease) && QC_AT(qlog_state, QcQueue, lease->queue)->database == MyDatabaseId)
		qlog_lapses_spoil(id);
	qlog_unlock_state();
	return lease != NULL;
}

/* Note that the listed messages are given back. Takes the state lock. */
static void
late_note_given_back(const Late *late)
{
	QlogLapse	run = {.lease = late->lease, .kind = QLOG_LAPSE_GIVEN_BACK, .pid = MyProcPid, .was_whole = late->nlocs == late->lapsed.first.nheld};
	int64		now = qlog_now();

	for (uint32 at = 0; at < late->nlocs;)
	{
		uint32		end = Min(at + SLICE, late->nlocs);

		qlog_lock_state();
		run.is_foreign = late->lapsed.first.popper != MyProcPid && late->lapsed.first.consumer != qlog_consumer_number(now);
		while (at < end)
		{
			run.partition = late->locs[at].partition;
			run.first = late->locs[at].position;
			for (run.count = 0; at < end && late->locs[at].partition == run.partition && late->locs[at].position == run.first + run.count; at++)
				run.count++;
			qlog_lapses_add(&run);
		}
		qlog_unlock_state();
	}
}

void
qlog_late_give_back(uint64 lease, bool by_id, Datum message_ids)
{
	Late		late = {.lease = lease};

	if ((by_id && qlog_lease_count_ids(message_ids) == 0) || late_spoil_if_expiring(lease))
		return;
	if (!late_find_lease(&late) || late.lapsed.first.kind != QLOG_LAPSE_EXPIRED || !late_find_queue(&late))
		return;
	(void) (by_id ? late_list_named(&late, message_ids) : late_list_all(&late));
	late_note_given_back(&late);
}
