/*
 * finish_commit.c
 *		Staging the effects of the deletes and reschedules that a transaction has asked for.
 *
 * The transaction has locked these messages, so each is still where its call found it (doc/internals/protocol.md,
 * C17). One hold of the state lock chooses its effect, and makes sure of the memory for settling that.
 *
 * The twins that pushes replace are locked only here, while their dedup ids are claimed (C19).
 */
#include "pg/change/finish_commit.h"

#include "postgres.h"

#include "access/xact.h"
#include "miscadmin.h"

#include "pg/base/report.h"
#include "pg/base/stop.h"
#include "pg/base/times.h"
#include "pg/catalog/list.h"
#include "pg/catalog/lookup.h"
#include "pg/catalog/namelock.h"
#include "pg/catalog/partition.h"
#include "pg/change/finish_capture.h"
#include "pg/files/sleepers.h"
#include "pg/log/decisions.h"
#include "pg/log/dependency.h"
#include "pg/log/flush.h"
#include "pg/change/at_work.h"
#include "pg/change/cancel_overflow.h"
#include "pg/change/finish.h"
#include "pg/change/finish_ack.h"
#include "pg/change/finish_dead.h"
#include "pg/change/paused_twins.h"
#include "pg/change/seek_removals.h"
#include "pg/push/twin.h"
#include "pg/change/withdraw.h"
#include "pg/shared/shmem.h"
#include "pg/xact/claims.h"
#include "pg/xact/parts.h"
#include "pg/xact/pins.h"
#include "pg/xact/xact_leases.h"

#include "core/commit/short_records.h"
#include "core/delivery/finish.h"
#include "core/delivery/flight.h"
#include "core/delivery/side_queue.h"
#include "core/delivery/standing.h"
#include "core/state/cordon.h"
#include "core/state/range.h"
#include "core/state/share.h"

#define STEP_WEIGHT		8		/* of an item, in the units of parts.h; a flight or a delayed
								 * message weighs 2 */
#define EFFECT_WEIGHT	500		/* of one effect at most, so that it fits into a part */
#define OFFER_MAX		100000	/* messages that a transaction may turn into flights */
#define NEAR_MAX		1000	/* the same, to keep a rescheduled message in its place */

/* What becomes of a run of messages: an item of a finish effect. */
typedef struct Step
{
	uint64		queue;
	QcFinish	effect;
	QcFinishItem item;
	uint32		weight;
} Step;

/* A message that is removed and pushed again. */
typedef struct Copy
{
	QlogLocation loc;
	QlogTarget	target;
	uint32		reads;			/* deliveries that it is to remember */
} Copy;

/* A group's undelivered messages in the partition at hand. */
typedef struct Ahead
{
	uint64		group;
	uint64		fetch;
	uint64		reach;			/* the messages from `fetch` to here are deleted, which needs no
								 * flights */
	uint64		end;			/* those from `fetch` to here must be offered; 0 = none */
	bool		placed;			/* the group has a cursor */
	bool		used;			/* there is a step for this group */
} Ahead;

/* The work of one commit, in qlog_stage_context(). */
typedef struct Finisher
{
	TransactionId xid;			/* once a twin needs it */
	bool		replaces;		/* its messages are the twins of pushes */
	bool		follows_answers;	/* a message is removed that some group has finished */
	Step	   *steps;
	uint32		nsteps;
	uint32		maxsteps;
	Copy	   *copies;
	uint32		ncopies;
	uint32		maxcopies;
	QlogWithdrawals withdrawals;
	int64		gaps;			/* new ranges so far */
	QcRoom		room;			/* the efforts to make room for the next */
	uint64		offered;		/* positions so far */
	QlogOwnAnswers answered;	/* of the message at hand */
	uint64		partition;		/* at hand */
	uint32		nahead;
	Ahead		ahead[QC_GROUPS_MAX];
} Finisher;

/* The outcomes of judging one message. */
typedef enum Verdict
{
	VERDICT_DONE,
	VERDICT_CLAIMED,			/* another transaction has locked a twin */
	VERDICT_LEASED,				/* a consumer holds a twin */
	VERDICT_UNSETTLED,			/* a twin is not visible yet */
	VERDICT_NO_XID,				/* replacing needs one; a push that replaces nothing does not */
	VERDICT_SPLIT,				/* delayed, and its groups are treated differently */
	VERDICT_UNPLACED,			/* a group has yet to find its start */
	VERDICT_FULL
} Verdict;

/* ---- one message, under the exclusive state lock ---- */

/* Can the message join the last step? */
static bool
finish_joins_step(const Finisher *f, const QlogFinish *request, QcFinish effect, uint32 weight)
{
	const Step *last = f->nsteps == 0 ? NULL : &f->steps[f->nsteps - 1];

	return last != NULL && last->effect.group == effect.group && last->effect.due == effect.due &&
		last->effect.copied == effect.copied && last->item.partition == request->partition &&
		last->item.first + last->item.count == request->position && last->weight + weight <= EFFECT_WEIGHT;
}

/* Add a message to the last step or to a new one, for which there is room. */
static void
finish_add_step(Finisher *f, const QlogFinish *request, QcFinish effect, uint32 weight)
{
	Assert(f->nsteps < f->maxsteps);
	if (!finish_joins_step(f, request, effect, weight))
		f->steps[f->nsteps++] = (Step)
	{
		request->queue, effect,
		{
		.partition = request->partition, .first = request->position
		}, STEP_WEIGHT
	};
	f->steps[f->nsteps - 1].item.count++;
	f->steps[f->nsteps - 1].weight += weight;
}

/* Return the demand for the transaction's new ranges, with one more. */
static QcDemand
finish_gap_demand(const Finisher *f, const QcPartition *partition)
{
	return (QcDemand) {QC_AT(qlog_state, QcQueue, partition->queue), NULL, QC_HOLDS_GAPS, (f->gaps + 1) * QC_BYTES_PENDING};
}

/* Is there room for the range of a new step? One that joins no other stays, and so counts against the queue's share, unless it replaces a flight. */
static bool
finish_admit_range(Finisher *f, const QcPartition *partition, uint64 position, bool frees_flight)
{
	QcDemand	demand = finish_gap_demand(f, partition);

	if (frees_flight || qc_range_covered(qlog_state, partition, position - (position > 0), position + 2) > 0)
		return true;
	if (!qc_share_admits(qlog_state, &demand))
		return false;
	f->gaps++;
	return true;
}

/* Rouse a partition, and evict others if that lets one more range in. Returns NULL if it is gone. May release the lock. */
static QcPartition *
finish_rouse(Finisher *f, uint64 id)
{
	QcPartition *partition;

	while ((partition = qlog_rouse_id(id)) != NULL)
	{
		QcDemand	demand = finish_gap_demand(f, partition);

		if (qc_share_admits(qlog_state, &demand))
			f->room = (QcRoom) {.waits = true};
		else if (qc_share_eviction_helps(qlog_state, &demand) && qc_evict_for_room(qlog_state, &f->room))
			continue;
		break;
	}
	return partition;
}

/* Return the notes on a group in the partition at hand, or NULL if it must first search for its start. */
static Ahead *
finish_ahead_of(Finisher *f, const QcPartition *partition, const QcGroup *group)
{
	Ahead		ahead = {.group = group->id, .placed = !qc_group_lacks(qlog_state, partition, group)};

	for (uint32 i = 0; i < f->nahead; i++)
	{
		if (f->ahead[i].group == group->id)
			return &f->ahead[i];
	}
	if (ahead.placed)
		ahead.fetch = qc_cursor_of(qlog_state, partition, group)->fetch;
	else if (!qc_group_start(group, partition, &ahead.fetch))
		return NULL;
	if (f->nahead == lengthof(f->ahead))
		return NULL;
	ahead.reach = ahead.fetch = Max(ahead.fetch, partition->start);
	f->ahead[f->nahead] = ahead;
	return &f->ahead[f->nahead++];
}

/* Note that an undelivered message is deleted. Returns true if all messages before it are too. */
static bool
finish_extends_reach(Ahead *ahead, const QcPartition *partition, uint64 position)
{
	if (ahead == NULL || qc_skip_aborted(qlog_state, partition, ahead->reach) < position)
		return false;
	ahead->reach = position + 1;
	return true;
}

/* Remove a message for all groups, and plan its copy unless it is deleted. Returns false if there is no room for its range. */
static bool
finish_remove_message(Finisher *f, const QlogFinish *request, QcPartition *partition, const QcHolders *found)
{
	QcFinish	effect = {.group = QC_NO_GROUP, .copied = qlog_finish_kind_of_removal(request, f->replaces)};
	bool		delayed = partition->side == QC_SIDE_DELAY;
	uint64		position = request->position;
	uint32		weight = delayed ? 2 : 0;

	for (uint32 i = 0; i < found->n; i++)
		weight += found->holders[i].flight != NULL ? 2 : 0;
	if (!delayed && !finish_joins_step(f, request, effect, weight) && !finish_admit_range(f, partition, position, found->delivered))
		return false;
	finish_add_step(f, request, effect, weight);
	for (uint32 i = 0; i < found->n && !delayed; i++)
	{
		if (found->holders[i].flight == NULL)
			(void) finish_extends_reach(finish_ahead_of(f, partition, found->holders[i].group), partition, position);
	}
	f->follows_answers |= !found->all;
	if (effect.copied == QC_FINISH_COPIED)
	{
		Copy	   *copy = &f->copies[f->ncopies++];
		QcRef		hint = 0;

		copy->target = (QlogTarget)
		{
			.queue = request->queue, .due = request->due,
			.partition = delayed ? qc_side_find(qlog_state, partition, position)->target : partition->id
		};
		qlog_locate(partition, position, 0, &hint, &copy->loc);
		copy->reads = qlog_stage_reads(request->queue, request->id);
		if (found->delivered && found->holders[0].flight != NULL)
			copy->reads += found->holders[0].flight->attempt;
	}
	return true;
}

/* Delete or reschedule a message of an ordinary partition for one group. */
static Verdict
finish_for_group(Finisher *f, const QlogFinish *request, const QcPartition *partition, const QcHolder *holder, QcClaim *claim,
				 int64 now)
{
	bool		waits = request->due > now;
	QcFinish	effect = {.group = holder->group->id, .due = qc_due_to_stored(request->due), .copied = request->dies ? QC_FINISH_DEAD : 0};

	if (holder->flight == NULL)
	{
		Ahead	   *ahead;

		if (request->due != QLOG_DELETE && !waits)
			return VERDICT_DONE;
		ahead = finish_ahead_of(f, partition, holder->group);
		if (ahead == NULL)
			return VERDICT_UNPLACED;
		ahead->used = true;
		if (waits || !finish_extends_reach(ahead, partition, request->position))
		{
			QcDemand	demand = {QC_AT(qlog_state, QcQueue, partition->queue), holder->group, QC_HOLDS_FLIGHTS,
				(int64) Min(f->offered + request->position + 1 - ahead->fetch, OFFER_MAX) * QC_SHARE_FLIGHT};

			if (!qc_share_admits(qlog_state, &demand))
				return VERDICT_FULL;
			ahead->end = request->position + 1;
		}
	}
	finish_add_step(f, request, effect, 2);
	if (!waits || (holder->flight != NULL && holder->flight->lease == 0 && holder->flight->timer != 0))
		return VERDICT_DONE;
	return qc_claim_credit_timer(qlog_state, claim) ? VERDICT_DONE : VERDICT_FULL;
}

/* Is an undelivered message so near to the cursor of its only group that it may wait as a flight? */
static bool
finish_waits_in_place(Finisher *f, const QlogFinish *request, const QcPartition *partition, const QcHolders *found)
{
	const Ahead *ahead = request->in_place && found->n == 1 ? finish_ahead_of(f, partition, found->holders[0].group) : NULL;

	return ahead != NULL && f->offered + (request->position - ahead->fetch) < NEAR_MAX;
}

/* Does the transaction subscribe a group to the queue? */
static bool
finish_subscribes(uint64 queue)
{
	for (uint32 i = 0; i < qlog_stage.ngroups; i++)
	{
		if (qlog_stage.groups[i].queue == queue && qlog_stage.groups[i].kind == QLOG_GROUP_CREATED)
			return true;
	}
	return false;
}

/* Judge the message of the n requests with these numbers, which ascend. */
static Verdict
finish_judge(Finisher *f, const uint32 *numbers, uint32 n, int64 now)
{
	const QlogFinish *last = &qlog_stage.finishes[numbers[n - 1]];
	QcPartition *partition = finish_rouse(f, last->partition);
	QcClaim    *claim = qc_claim_find(qlog_state, last->partition, last->position, 1);
	const QlogFinish *requests[QC_GROUPS_MAX] = {0};
	Verdict		verdict = VERDICT_DONE;
	bool		concerned = false;
	bool		newcomer = finish_subscribes(last->queue);
	bool		whole;
	QcHolders	found;

	Assert(qlog_holds_state_exclusive() && claim != NULL && qlog_claim_is_mine(claim));
	if (partition == NULL)
		return VERDICT_DONE;
	qc_finish_holders(qlog_state, partition, last->position, &found);
	for (uint32 i = 0; i < found.n; i++)
	{
		for (uint32 k = n; requests[i] == NULL && k-- > 0;)
		{
			const QlogFinish *request = &qlog_stage.finishes[numbers[k]];

			if (request->group == QLOG_ALL_GROUPS || request->group == found.holders[i].group->id)
				requests[i] = request;
		}
		concerned |= requests[i] != NULL;
		qlog_at_work_note(requests[i], found.holders[i].flight);

		/* With a lease, the group has no request because the transaction has answered for it. */
		newcomer |= requests[i] == NULL && (found.holders[i].flight == NULL || found.holders[i].flight->lease == 0);
	}

	/* A group that had no row when the statement named its groups keeps the message. */
	whole = last->whole && (!newcomer || last->group == QLOG_ALL_GROUPS || last->addressed);

	/* The transaction itself may have cancelled it, or its group may have been dropped. */
	if (!found.unfinished || (found.n > 0 && !concerned))
		return VERDICT_DONE;
	claim->committing = true;
	qlog_finish_capture_all(last, requests, partition, &found, &f->answered);

	/* A paused message holds its key from its place, so it is never removed and copied. */
	whole &= last->due != QC_NEVER;
	if (partition->side == QC_SIDE_DELAY)
		return whole && finish_remove_message(f, last, partition, &found) ? VERDICT_DONE : VERDICT_SPLIT;

	/* A copy would forget the attempts, and go to groups that have finished the message. */
	if (whole && last->due > now && found.all && !found.delivered && !finish_waits_in_place(f, last, partition, &found))
		return finish_remove_message(f, last, partition, &found) ? VERDICT_DONE : VERDICT_FULL;

	/* The copy of a message that was read without a lease counts the attempts in its frame. */
	if (whole && last->due != QLOG_DELETE && found.all && found.n == 1 && qlog_stage_reads(last->queue, last->id) > 0)
		return finish_remove_message(f, last, partition, &found) ? VERDICT_DONE : VERDICT_FULL;

	/* Only a range frees the dedup id, and keeps a seek from reviving the message. */
	if (whole && last->due == QLOG_DELETE && !(last->in_place && found.delivered))
		return finish_remove_message(f, last, partition, &found) ? VERDICT_DONE : VERDICT_FULL;
	for (uint32 i = 0; i < found.n && verdict == VERDICT_DONE; i++)
	{
		if (requests[i] != NULL)
			verdict = finish_for_group(f, requests[i], partition, &found.holders[i], claim, now);
	}
	return verdict;
}

/* ---- all messages ---- */

/* Stage the offers that the partition at hand needs. An empty one only makes a cursor. */
static void
finish_stage_offers(Finisher *f)
{
	for (const Ahead *ahead = f->ahead; ahead < f->ahead + f->nahead; ahead++)
	{
		QcOffer		offer = {.partition = f->partition, .group = ahead->group, .first = ahead->fetch};
		uint64		end = Max(ahead->end, ahead->fetch);

		if (!ahead->used || (ahead->placed && ahead->end == 0))
			continue;
		f->offered += end - ahead->fetch;
		if (f->offered > OFFER_MAX)
			ereport(ERROR,
					(errcode(ERRCODE_PROGRAM_LIMIT_EXCEEDED),
					 errmsg("too many waiting messages come before those that the transaction changes"),
					 errdetail("To make a dead letter of a waiting message, to pause it, or to change it for only some consumer groups, its group must track all earlier ones. "
							   "A transaction can pass at most %d.", OFFER_MAX),
					 errhint("Try again when the group has caught up. queue_delete() and queue_reschedule() with a finite time have no such limit.")));
		do
		{
			offer.count = (uint32) Min(end - offer.first, EFFECT_WEIGHT / 2);
			qlog_stage_effect(0, QC_EFFECT_OFFER, &offer);
			qlog_stage_edit(qlog_stage.nops - 1)->removes = STEP_WEIGHT + 2 * offer.count;
			offer.first += offer.count;
		} while (offer.first < end);
	}
	f->nahead = 0;
}

/* Raise the error that a verdict demands, if any. */
static void
finish_heed(Verdict verdict)
{
	if (verdict == VERDICT_SPLIT)
		qlog_stage_refuse_split();
	if (verdict == VERDICT_FULL)
		qlog_report_changes_too_large();
	if (verdict == VERDICT_UNPLACED)
		ereport(ERROR,
				(errcode(ERRCODE_T_R_SERIALIZATION_FAILURE),
				 errmsg("a consumer group has not yet found its start in the partition"),
				 errhint("Retry the transaction.")));
}

/* Order the numbers of requests by the place of their message, then by age. */
static int
finish_compare_requests(const void *a, const void *b)
{
	const QlogFinish *x = &qlog_stage.finishes[*(const uint32 *) a];
	const QlogFinish *y = &qlog_stage.finishes[*(const uint32 *) b];

	if (x->partition != y->partition)
		return x->partition < y->partition ? -1 : 1;
	if (x->position != y->position)
		return x->position < y->position ? -1 : 1;
	return (x > y) - (x < y);
}

/* Judge the requests for committed messages, in the order of their places, so that steps form runs. */
static void
finish_judge_all(Finisher *f)
{
	uint32	   *numbers = MemoryContextAllocHuge(CurrentMemoryContext, (Size) qlog_stage.nfinishes * sizeof(uint32));
	uint32		count = 0;
	int64		now = qlog_now();

	for (uint32 i = 0; i < qlog_stage.nfinishes; i++)
	{
		if (qlog_stage.finishes[i].partition != 0 && !qlog_stage.finishes[i].unlocked && !qlog_finish_queue_is_dropped(qlog_stage.finishes[i].queue))
			numbers[count++] = i;
	}
	qsort(numbers, count, sizeof(uint32), finish_compare_requests);
	for (uint32 at = 0, n; at < count; at += n)
	{
		const QlogFinish *first = &qlog_stage.finishes[numbers[at]];
		Verdict		verdict;

		for (n = 1; at + n < count && qlog_stage.finishes[numbers[at + n]].partition == first->partition &&
			 qlog_stage.finishes[numbers[at + n]].position == first->position;)
			n++;
		if (first->withdraws)
		{
			CHECK_FOR_INTERRUPTS();
			qlog_withdraw_add(&f->withdrawals, first);
			continue;
		}
		if (first->partition != f->partition)
		{
			finish_stage_offers(f);
			qlog_stage.finished_partitions++;
		}
		f->partition = first->partition;
		f->steps = qlog_stage_grow(f->steps, f->nsteps + QC_GROUPS_MAX, &f->maxsteps, sizeof(Step), 2 * QC_GROUPS_MAX);
		f->copies = qlog_stage_grow(f->copies, f->ncopies, &f->maxcopies, sizeof(Copy), 4);
		qlog_at_work_reserve();
		qlog_own_answers_find(first, &f->answered);
		qlog_capture_reserve();
		CHECK_FOR_INTERRUPTS();
		qlog_lock_state();
		verdict = finish_judge(f, numbers + at, n, now);
		qlog_unlock_state();
		finish_heed(verdict);
	}
	finish_stage_offers(f);
	pfree(numbers);
}

static uint64
finish_delay_side(uint64 id)
{
	QlogQueue	queue;
	QlogName	name;

	if (qlog_finish_queue_is_dropped(id))
		return 0;
	name = qlog_list_get_locked(id, &queue);
	return qlog_delay_side(&queue, name);
}

/* Order steps so that those of one effect are adjacent. Removals for all groups lead, and deletes follow (Ahead.reach). */
static int
finish_compare_steps(const void *a, const void *b)
{
	const Step *x = a;
	const Step *y = b;
	uint64		keys[2][6] = {
		{x->queue, ~x->effect.group, (uint64) x->effect.due, x->effect.copied, x->item.partition, x->item.first},
		{y->queue, ~y->effect.group, (uint64) y->effect.due, y->effect.copied, y->item.partition, y->item.first}
	};

	for (uint32 i = 0; i < lengthof(keys[0]); i++)
	{
		if (keys[0][i] != keys[1][i])
			return keys[0][i] < keys[1][i] ? -1 : 1;
	}
	return 0;
}

static void
finish_stage_steps(Finisher *f)
{
	if (f->nsteps > 1)
		qsort(f->steps, f->nsteps, sizeof(Step), finish_compare_steps);
	for (const Step *step = f->steps, *end = f->steps + f->nsteps; step < end;)
	{
		const Step *first = step;
		QcFinishItem items[EFFECT_WEIGHT / STEP_WEIGHT + 1];
		uint32		n = 0;
		uint32		weight = 0;

		do
		{
			items[n++] = step->item;
			weight += step++->weight;
		} while (step < end && weight + step->weight <= EFFECT_WEIGHT && step->queue == first->queue &&
				 step->effect.group == first->effect.group && step->effect.due == first->effect.due &&
				 step->effect.copied == first->effect.copied);
		qlog_stage_items(0, QC_EFFECT_FINISH, &first->effect, items, sizeof(items[0]), n);
		qlog_stage_edit(qlog_stage.nops - 1)->removes = weight;
	}
}

/* Read the messages that are rescheduled as copies, and stage these. */
static void
finish_stage_copies(Finisher *f)
{
	QlogQueue	queue = {0};
	QlogName	name = {0};

	if (f->ncopies > 0)
		qlog_write(qlog_newest_seq());
	for (Copy *copy = f->copies; copy < f->copies + f->ncopies; copy++)
	{
		QcMessage	message;
		int64		created_at;

		CHECK_FOR_INTERRUPTS();
		if (queue.id != copy->target.queue)
			name = qlog_list_get_locked(copy->target.queue, &queue);
		copy->target.log = queue.log;
		copy->target.level = qlog_queue_level(&queue);
		copy->target.fair = qc_wants_short_records(&queue.options);

		/* A scan learns of a move from the side queues, so one of its two ends must be there. */
		if (copy->target.due > qlog_now() || copy->loc.partition == copy->target.partition)
			copy->target.side = qlog_delay_side(&queue, name);
		qlog_fetch(&copy->loc, &message, &created_at);
		copy->target.priority = qc_message_raise(&message, copy->target.partition);
		message.arrived_at = 0;
		if (copy->reads > 0)
		{
			message.pushed_at = qc_message_pushed_at(&message, created_at);
			message.attempts = (uint32) qc_message_attempts(&message, copy->reads);
			message.flags |= QC_FRAME_IMPORTED;
		}
		qlog_stage_rescheduled(&copy->target, &message);
	}
}

/* Stage the steps and the copies, and make safe what they rest on. */
static void
finish_stage_all(Finisher *f)
{
	QcError		err;

	QLOG_STOP("finish-after-claims");
	finish_stage_steps(f);
	qlog_withdraw_stage(&f->withdrawals);
	finish_stage_copies(f);

	/* A replay must settle the answers of other groups first too, or it would forget their leases. */
	qc_error_clear(&err);
	if (f->follows_answers && qlog_decisions_log(true, &err) != QC_OK)
		qlog_report(ERROR, &err, "could not commit queue work");

	/* The commit is always synchronous, so it must not outlive a push that it names. */
	qlog_dependency_flush_log();
}

/* ---- the twins that pushes replace ---- */

static bool
finish_is_leased(const QcHolder *holder)
{
	return holder->flight != NULL && holder->flight->lease != 0;
}

/* A twin ends at once for the groups in which nobody holds it. The others get their rows when their leases end. */
static Verdict
finish_spare_leased_twin(const QlogFinish *request, const QcPartition *partition, const QcHolders *found)
{
	for (const QcHolder *holder = found->holders; holder < found->holders + found->n; holder++)
	{
		if (!finish_is_leased(holder))
			qlog_finish_capture(request, partition, holder, false);
	}
	return VERDICT_LEASED;
}

/*
 * Lock the twin of a push, if it is unfinished and nobody holds it. request->whole tells
 * whether that was so. The caller holds the state lock exclusively, which the lookup may release.
 */
static Verdict
finish_judge_twin(Finisher *f, const QlogDedup *dedup, const QcDedupPassed *passed, QlogFinish *request, QcClaimant *other)
{
	QcDedupTwin twin;
	QcPartition *partition = NULL;
	QcHolders	found;
	QcClaim    *claim;
	const QcClaim *obstacle;

	/* Rousing may release the lock too, so the twin is then looked up again. */
	while (partition == NULL)
	{
		qlog_dedup_twin(dedup, passed, &twin);
		if (twin.verdict != QC_DEDUP_TAKEN)
			return twin.verdict == QC_DEDUP_VOID ? VERDICT_DONE : VERDICT_UNSETTLED;
		partition = qc_resident_by_id(qlog_state, twin.cell.partition);
		if (partition == NULL && qlog_rouse_id(twin.cell.partition) == NULL)
			return VERDICT_DONE;
	}
	qc_finish_holders(qlog_state, partition, twin.cell.position, &found);
	if (!found.unfinished)
		return found.unsettled ? VERDICT_UNSETTLED : VERDICT_DONE;
	claim = qc_claim_find(qlog_state, partition->id, twin.cell.position, 1);
	obstacle = claim != NULL ? claim : qc_cordon_find(qlog_state, qlog_stage.claims, QLOG_MY_BACKEND, partition);
	if (obstacle != NULL)
		*other = obstacle->owner;
	if (obstacle != NULL && !qlog_claim_is_mine(obstacle))
		return VERDICT_CLAIMED;

	/* An earlier round or a request has dealt with it. Our other locks come from FOR UPDATE. */
	if (claim != NULL && ((claim->owner.has_xid && claim->owner.transaction == f->xid) ||
						  qlog_stage_find_finish(dedup->queue, twin.cell.id, partition->id, twin.cell.position, QLOG_ALL_GROUPS) != NULL))
		return VERDICT_DONE;
	memcpy(request->id, twin.cell.id, QC_ID_SIZE);
	request->partition = partition->id;
	request->position = twin.cell.position;

	/* A paused twin stays beside its replacement, or the pause of its key would end. */
	for (uint32 i = 0; i < found.n; i++)
	{
		if (found.holders[i].flight != NULL && qc_flight_is_paused(found.holders[i].flight))
			return VERDICT_DONE;
	}
	for (uint32 i = 0; i < found.n; i++)
	{
		if (finish_is_leased(&found.holders[i]))
			return finish_spare_leased_twin(request, partition, &found);
	}
	if (f->xid == InvalidTransactionId)
		return VERDICT_NO_XID;
	if (claim == NULL)
		claim = qlog_claim((QcClaimant) {.transaction = f->xid, .backend = QLOG_MY_BACKEND, .has_xid = true}, partition->id, twin.cell.position);
	if (claim == NULL)
		return VERDICT_FULL;
	claim->committing = true;
	qlog_finish_capture_all(request, NULL, partition, &found, NULL);
	request->whole = true;
	f->nahead = 0;
	return finish_remove_message(f, request, partition, &found) ? VERDICT_DONE : VERDICT_FULL;
}

/* Keep a twin that a consumer holds from being retried, unless this transaction finishes it anyway. */
static void
finish_withdraw_twin(Finisher *f, const QlogDedup *dedup, const QlogFinish *request)
{
	QlogCopy	twin;
	bool		stays = false;

	qlog_copy_init(&twin, request->queue, request->partition, request->position, request->id);
	(void) qlog_copy_look(&twin);
	for (uint32 i = 0; i < twin.n; i++)
		stays |= qlog_copy_stays(&twin, &twin.holders[i]);
	if (!stays)
		return;
	qlog_twin_check_replacer(dedup, request->id);
	f->xid = GetTopTransactionId();
	qlog_withdraw_add(&f->withdrawals, request);
}

/*
 * Lock the twins of all pushes that replace. If another transaction has locked one, it may be
 * waiting for our dedup ids. So give these back, wait for it, and return false.
 */
static bool
finish_claim_twins(Finisher *f)
{
	for (uint32 i = 0; i < qlog_stage.dedups.count; i++)
	{
		QlogDedup	dedup;
		QlogFinish	request = {.group = QLOG_ALL_GROUPS, .due = QLOG_DELETE, .is_replaced = true};
		Verdict		verdict;
		QcClaimant	other = {0};
		QlogPause	pause = {0};
		QcDedupPassed passed;

		if (!qlog_twin_get_replacer(i, &dedup))
			continue;
		qlog_dedup_pass_spent(&dedup, qlog_twin_is_spent, &passed);
		request.addressee = qlog_twin_addressee(&dedup, &passed);
		request.queue = dedup.queue;
		request.dedup = qc_past_dedup_of_hash(dedup.hash);
		qlog_capture_reserve();
		f->steps = qlog_stage_grow(f->steps, f->nsteps, &f->maxsteps, sizeof(Step), 4);
		do
		{
			CHECK_FOR_INTERRUPTS();
			qlog_lock_state();
			verdict = finish_judge_twin(f, &dedup, &passed, &request, &other);
			qlog_unlock_state();
			if (verdict == VERDICT_NO_XID)
				f->xid = GetTopTransactionId();
			if (verdict == VERDICT_UNSETTLED)
				qlog_pause_for_commit(&pause);
		} while (verdict == VERDICT_NO_XID || verdict == VERDICT_UNSETTLED);
		finish_heed(verdict);
		if (verdict == VERDICT_CLAIMED)
		{
			qlog_dedup_give_back();
			qlog_parts_admit_purges();
			qlog_claimant_await_answering(other, NULL, 0);
			qlog_parts_exclude_purges_before_dedup();
			return false;
		}
		if (verdict == VERDICT_LEASED)
			finish_withdraw_twin(f, &dedup, &request);
		if (!request.whole)
			continue;
		qlog_twin_check_replacer(&dedup, request.id);

		/* A later round needs the request if the twin was locked before. */
		if (other.backend == QLOG_MY_BACKEND)
			qlog_stage_finish(&request);
	}
	return true;
}

/* A replacement that the transaction has deleted is never logged, so its twin gets an ordinary delete. */
static void
finish_delete_replaced(void)
{
	for (uint32 i = 0; i < qlog_stage.dedups.count; i++)
	{
		QlogDedup	dedup;
		QlogQueue	queue;
		QlogName	name;
		QlogCopy	twin = {0};

		CHECK_FOR_INTERRUPTS();
		if (!qlog_twin_get_deleted_replacer(i, &dedup) || qlog_finish_queue_is_dropped(dedup.queue))
			continue;
		name = qlog_list_get_locked(dedup.queue, &queue);
		while (qlog_twin_find_replaced(&dedup, &twin))
		{
			if (qlog_lock_copy(&queue, name, &twin, QLOG_ALL_GROUPS, LockWaitBlock) == QLOG_LOCKED &&
				qlog_finish_locked(&queue, name, &twin, QLOG_ALL_GROUPS, QLOG_DELETE, InvalidCommandId))
				break;
		}
	}
}

void
qlog_finish_claim_ids(void)
{
	MemoryContext caller;
	Finisher   *f;

	if (!qlog_stage.replaces)
	{
		do
		{
			qlog_dedup_claim(qlog_twin_is_spent);
		} while (!qlog_pins_take_with_ids());
		return;
	}
	caller = MemoryContextSwitchTo(qlog_stage_context());
	f = palloc0(sizeof(Finisher));
	f->replaces = true;
	do
	{
		qlog_dedup_claim(qlog_twin_is_spent);
	} while (!finish_claim_twins(f) || !qlog_pins_take_with_ids());
	if (f->nsteps > 0 || f->withdrawals.n > 0)
		finish_stage_all(f);
	MemoryContextSwitchTo(caller);
}

/* ---- the steps of the transaction ---- */

/* A push that replaces may lock its twin, so its queue must stay. */
static void
finish_lock_queues(void)
{
	for (uint32 i = 0; qlog_stage.replaces && i < qlog_stage.dedups.count; i++)
	{
		QlogDedup	dedup;

		if (qlog_twin_get_replacer(i, &dedup))
			qlog_keep_queue(dedup.queue);
	}
}

/* Hand back what the rescheduled messages hold up. The requests that this adds need no such step. */
static void
finish_keep_order(const List *seeks)
{
	QlogQueue	queue = {0};
	QlogName	name = {0};

	for (uint32 i = 0, n = qlog_stage.nfinishes; i < n; i++)
	{
		QlogFinish	request = qlog_stage.finishes[i];

		if (request.due == QLOG_DELETE || request.partition == 0 || qlog_finish_queue_is_dropped(request.queue))
			continue;
		if (queue.id != request.queue)
			name = qlog_list_get_locked(request.queue, &queue);
		if (request.due == QC_NEVER)
			qlog_finish_check_pause(&request, seeks);
		qlog_finish_followers(&queue, name, &request);
	}
}

void
qlog_finish_stage(bool has_cordons)
{
	MemoryContext caller;
	Finisher   *f;

	finish_lock_queues();
	qlog_paused_twins_delete();
	if (qlog_stage.nfinishes == 0)
		return;
	caller = MemoryContextSwitchTo(qlog_stage_context());
	if (qlog_finish_as_ack())
	{
		MemoryContextSwitchTo(caller);
		return;
	}
	f = palloc0(sizeof(Finisher));
	f->room.waits = true;
	(void) GetTopTransactionId();

	/* This comes before the requests of pushes that replace, which must not override these. */
	if (qlog_stage.kills)
		qlog_finish_dead_stage();
	finish_keep_order(has_cordons ? qlog_seek_scopes() : NIL);
	if (qlog_stage.replaces)
		finish_delete_replaced();
	for (uint32 i = 0; i < qlog_stage.nfinishes; i++)
	{
		if (qlog_stage.finishes[i].partition != 0)
			continue;
		qlog_stage_revise_pushes(finish_delay_side);
		break;
	}
	if (qlog_stage.replaces)
		qlog_twin_delete_changed();
	qlog_stage_revise_rejects();
	qlog_cancel_overflow();
	finish_judge_all(f);
	finish_stage_all(f);
	MemoryContextSwitchTo(caller);
}
