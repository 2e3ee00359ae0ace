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
#include "pg/answer/strays.h"
#include "pg/shared/consumers.h"
#include "pg/shared/shmem.h"
#include "pg/xact/claims.h"
#include "pg/xact/given_back.h"
#include "pg/xact/require_ack.h"
#include "pg/xact/xact_leases.h"

#include "core/base/search.h"
#include "core/delivery/late.h"
#include "core/delivery/lease.h"
#include "core/state/acked.h"

#define LEASE_ID_BITS 57		/* as for a pop */
#define SLICE QC_SLICE_RUNS		/* messages in one hold of the state lock, each of which may be a
								 * run */

/* One late answer. */
typedef struct Late
{
	uint64		lease;
	QcLate		judge;
	QlogQueue	queue;
	QlogLocation *locs;			/* the messages that are meant, in the order of their delivery */
	uint32		nlocs;
	bool		has_missed;		/* a message that may be meant is lost */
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
	is_found = qc_lease_listed(qlog_state, late->lease) == NULL && qc_lapses_find(&qlog_shared->lapses, late->lease, &late->judge.lapsed);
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
	queue = qc_partition_queue(qlog_state, late->judge.lapsed.first.partition);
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
	late->judge.queue = id;
	late->judge.default_partition = late->queue.default_partition;
	late->judge.options = &late->queue.options;
	return true;
}

/* List the messages that the lease held at its end, or return false if it is forgotten by now. Takes the state lock, shared. */
static bool
late_list_all(Late *late)
{
	QcLapse    *runs = palloc(Min(late->judge.lapsed.first.nheld, QC_LAPSES) * sizeof(QcLapse));
	uint32		nruns;

	qlog_lock_state_shared();
	nruns = qc_lapses_copy_held(&qlog_shared->lapses, &late->judge.lapsed, runs);
	qlog_unlock_state();
	late->locs = palloc0(late->judge.lapsed.first.nheld * sizeof(QlogLocation));
	late->nlocs = 0;
	for (const QcLapse *run = runs; run < runs + nruns; run++)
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

/*
 * List those of n messages that the lease held at its end, and move them to the front of the array. Returns false if the
 * lease is forgotten by now. Takes the state lock, shared.
 */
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
		is_known = qc_lapses_knows(&qlog_shared->lapses, &late->judge.lapsed);
		for (uint32 i = from; i < Min(from + SLICE, n); i++)
		{
			uint64		run = qc_lapses_find_held(&qlog_shared->lapses, &late->judge.lapsed, messages[i]->partition, messages[i]->position);

			if (run == 0)
				continue;
			held[late->nlocs] = (Held) {run, messages[i]->partition, messages[i]->position};
			messages[late->nlocs++] = messages[i];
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
	const QcLapse *first = &late->judge.lapsed.first;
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
	if (late->judge.is_ack)
		qlog_strays_note(late->lease, first->had_acks, message_ids, named, late->nlocs);
	if (late->nlocs >= qlog_lease_count_ids(message_ids))
		return true;
	return known->n >= first->nheld && !first->had_lost && !first->had_followers;
}

static QcFate
late_fate_at(Late *late, QlogLocation *loc)
{
	return qc_late_fate(&late->judge, (QcLatePlace) {loc->partition, loc->position}, &loc->attempt);
}

/* Return the first fate for which the answer must wait, or else QC_FATE_FREE. Then the list has only the free messages. */
static QcFate
late_keep_free(Late *late)
{
	uint32		n = 0;
	QcFate		fate = QC_FATE_FREE;

	for (uint32 at = 0; at < late->nlocs && fate <= QC_FATE_LOST;)
	{
		CHECK_FOR_INTERRUPTS();
		qlog_lock_state_shared();
		for (uint32 end = Min(at + SLICE, late->nlocs); at < end && fate <= QC_FATE_LOST; at++)
		{
			fate = late_fate_at(late, &late->locs[at]);
			late->has_missed |= fate == QC_FATE_LOST;
			if (fate == QC_FATE_FREE)
				late->locs[n++] = late->locs[at];
		}
		qlog_unlock_state();
	}
	late->nlocs = n;
	return fate <= QC_FATE_LOST ? QC_FATE_FREE : fate;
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

		if (late_fate_at(late, loc) != QC_FATE_FREE)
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
	QcDeliver	deliver = {.queue = late->queue.id, .group = late->judge.lapsed.first.group, .lease_us = (uint64) late->queue.options.value[QC_OPT_LEASE]};
	QcLapse		run = {.lease = late->lease, .kind = QC_LAPSE_INHERITED, .transaction = {.transaction = QLOG_MY_LXID, .backend = QLOG_MY_BACKEND}};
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
		qc_lapses_add(&qlog_shared->lapses, &run);
	}
	qc_plan_small_done(small, &w, 1);
	qlog_append_sequence(&small->plan);
	heir = qc_lease_by_id(qlog_state, late->heir);
	heir->pid = (uint32) MyProcPid;
	heir->is_heir = 1;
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

void
qlog_late_note_strays(uint64 id, Datum message_ids)
{
	QlogLease	lease;

	if (qlog_lease_look(id, false, true, message_ids, &lease))
		qlog_strays_note(id, lease.has_acks, message_ids, lease.named, lease.nlocs);
}

/* List the messages that the answer means, and keep the free ones. Unless it returns QC_FATE_FREE, the list is void. */
static QcFate
late_judge(Late *late, bool by_id, Datum message_ids)
{
	if (by_id && late->judge.is_ack)
		qlog_late_note_strays(late->lease, message_ids);
	if (!late_find_lease(late))
		return qlog_late_has_missed(late->lease, by_id) ? QC_FATE_LOST : QC_FATE_ANSWERED;

	/*
	 * A worker that has given its lease back itself knows that, even if another connection has
	 * popped it.
	 */
	if (late->judge.lapsed.first.kind == QC_LAPSE_TAKEN_AWAY && late->judge.lapsed.first.pid == (uint32) MyProcPid)
		return qlog_late_has_missed(late->lease, by_id) ? QC_FATE_LOST : QC_FATE_ANSWERED;

	/*
	 * A worker that answers in the session of its pop has no pool, so somebody else has given the
	 * lease back.
	 */
	if (!late_find_queue(late) || (late->judge.lapsed.first.kind == QC_LAPSE_TAKEN_AWAY && late->judge.lapsed.first.popper == (uint32) MyProcPid))
		return QC_FATE_LOST;
	if (late->judge.lapsed.first.is_spoiled)
		return QC_FATE_LOST;
	late->has_missed = by_id ? !late_list_named(late, message_ids) : !late_list_all(late) || late->judge.lapsed.first.had_lost;
	return late_keep_free(late);
}

/* Let an ack that is sent again find its count under the old lease. */
static void
late_stage_receipt(const Late *late, bool by_id, Datum message_ids)
{
	bool		is_whole = late->judge.lapsed.first.was_whole && late->ninherited == late->judge.lapsed.first.nheld;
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

	if (late->judge.has_own_heir || (!late->judge.by_id && qlog_given_back_has(late->lease)))
		return false;
	return !qlog_lease_look(late->lease, false, late->judge.by_id, message_ids, &lease) || lease.nlocs == 0;
}

QlogLateAnswer
qlog_late_answer(uint64 lease, bool by_id, Datum message_ids, bool is_ack)
{
	Late		late = {0};
	QcFate		fate;

	if (by_id && qlog_lease_count_ids(message_ids) == 0)
		return (QlogLateAnswer) {0};
	do
	{
		QcLate		judge = {.st = qlog_state, .lapses = &qlog_shared->lapses, .pid = (uint32) MyProcPid, .backend = QLOG_MY_BACKEND,
			.by_id = by_id, .is_ack = is_ack, .answerer = late.judge.answerer};

		late = (Late) {.lease = lease, .judge = judge};
		fate = late_judge(&late, by_id, message_ids);
		if (fate == QC_FATE_LOCKED)
			qlog_claimant_await_answering(late.judge.locker, NULL, 0);
		else if (fate == QC_FATE_ANSWERING)
			(void) VirtualXactLock(QLOG_VXID(late.judge.answerer.backend, late.judge.answerer.transaction), true);
	} while (fate == QC_FATE_LOCKED || fate == QC_FATE_ANSWERING);

	/* What was given back may have failed, so it is never taken again. */
	if (fate != QC_FATE_FREE || late.nlocs == 0 || late.judge.lapsed.first.kind == QC_LAPSE_TAKEN_AWAY)
		return (QlogLateAnswer) {.has_missed = fate == QC_FATE_LOST || late.has_missed, .is_void = late_is_void(&late, message_ids)};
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
			qc_lapses_note_rest(&qlog_shared->lapses, lease, QC_LAPSE_TAKEN_AWAY, (uint32) MyProcPid);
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
		qc_lapses_spoil(&qlog_shared->lapses, id);
	qlog_unlock_state();
	return lease != NULL;
}

/* Note that the listed messages are given back. Takes the state lock. */
static void
late_note_given_back(const Late *late)
{
	QcLapse		run = {.lease = late->lease, .kind = QC_LAPSE_GIVEN_BACK, .pid = (uint32) MyProcPid, .was_whole = late->nlocs == late->judge.lapsed.first.nheld};
	int64		now = qlog_now();

	for (uint32 at = 0; at < late->nlocs;)
	{
		uint32		end = Min(at + SLICE, late->nlocs);

		qlog_lock_state();
		run.is_foreign = late->judge.lapsed.first.popper != (uint32) MyProcPid && late->judge.lapsed.first.consumer != qlog_consumer_number(now);
		while (at < end)
		{
			run.partition = late->locs[at].partition;
			run.first = late->locs[at].position;
			for (run.count = 0; at < end && late->locs[at].partition == run.partition && late->locs[at].position == run.first + run.count; at++)
				run.count++;
			qc_lapses_add(&qlog_shared->lapses, &run);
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
	if (!late_find_lease(&late) || late.judge.lapsed.first.kind != QC_LAPSE_EXPIRED || !late_find_queue(&late))
		return;
	(void) (by_id ? late_list_named(&late, message_ids) : late_list_all(&late));
	late_note_given_back(&late);
}
