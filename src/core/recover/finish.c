/*
 * finish.c
 *		The last step of recovery: durably logging a new epoch, the decisions and the releases.
 *
 * A new epoch begins before any seq is used that may have been used before: after a cut or a
 * restore, if the stash has seqs at or above the end, on a new timeline, and in a copy. The very
 * first start begins one too.
 *
 * The WAL record that carries the epoch's entry is flushed first, so that every following server
 * has it and the next reader of the stash knows which records are void. Only then is the entry
 * written to the log. The entries after it travel if the server replicates.
 */
#include "core/recover/recover_int.h"

#include <assert.h>
#include <stdlib.h>

#include "core/base/mutant.h"

#define ITEMS_MAX	1000		/* decisions or releases per entry */

/* ---- logging ---- */

/* Take the plan's credit, extending the log or writing out the ring as often as needed. */
static QcStatus
finish_take_credit(QcRecovery *rc, QcPlan *plan, QcError *err)
{
	QcRecover  *r = rc->r;
	QcLack		lack;
	QcExtend	extend;
	QcStatus	status;

	qc_assert(!plan->credited && plan->seq == 0);
	while ((status = qc_plan_credit(r->st, r->ring, plan, r->segment_size, &lack, &extend,
									err)) == QC_BUSY)
	{
		if (lack == QC_LACK_LOG)
		{
			status = qc_log_extend_io(r->files, &extend, err);
			if (status == QC_OK)
				qc_log_extended(r->st, &extend, r->segment_size);
		}
		else
			status = qc_ring_write(r->st, r->ring, r->files, err);
		if (status != QC_OK)
			return status;
	}
	return status;
}

/* Encodes effects and returns their number, which is 0 if nothing is left to log. */
typedef uint32_t (*EffectsPutter) (QcRecovery *rc, QcWriter *w);

/* Insert an entry's WAL record while the entry is still only in the ring. An epoch's is flushed. */
static QcStatus
finish_carry(QcRecovery *rc, const QcPlan *plan, QcError *err)
{
	QcRecover  *r = rc->r;
	uint64_t	size = qc_plan_wal_size(plan);
	uint8_t    *body = malloc((size_t) size);
	QcWriter	w;
	QcStatus	status;

	qc_assert(plan->replicated || plan->epoch == rc->new_epoch);
	qc_assert(qc_ring_durable(r->ring) < plan->seq);
	if (body == NULL)
		return qc_error_no_memory(err);
	qc_writer_init(&w, body, (size_t) size);
	qc_plan_wal_put(r->st, plan, &w);
	assert(!w.full);
	if (plan->flags & QC_ENTRY_CARRIED)
		status = r->hooks.new_epoch(r->hooks.context, plan->epoch, plan->seq, body, w.len, err);
	else
		status = r->hooks.send(r->hooks.context, body, w.len, err);
	free(body);
	return status;
}

/*
 * Log and apply one entry in the system log, unless putter has no effects. *put is their number.
 * If epoch is not 0, the entry begins that epoch: it already belongs to it, and the WAL carries
 * it.
 */
static QcStatus
finish_log_entry(QcRecovery *rc, EffectsPutter putter, size_t effects_max, uint64_t epoch, uint32_t *put,
				 QcError *err)
{
	QcRecover  *r = rc->r;
	QcSmallPlan small;
	QcWriter	w;
	uint8_t    *buffer = malloc(QC_SMALL_BUFFER(effects_max));
	QcStatus	status;

	qc_assert(epoch == 0 || epoch == rc->new_epoch);
	if (buffer == NULL)
		return qc_error_no_memory(err);
	qc_plan_small(&small, buffer, effects_max);
	small.plan.flags = epoch != 0 ? QC_ENTRY_CARRIED : 0;
	status = finish_take_credit(rc, &small.plan, err);
	if (status == QC_OK)
	{
		w = qc_plan_small_writer(&small);
		*put = putter(rc, &w);
		assert(!w.full);
		if (*put == 0)
			qc_plan_uncredit(r->st, &small.plan);
		else
		{
			qc_plan_small_done(&small, &w, *put);
			qc_plan_sequence(r->st, r->ring, &small.plan, r->segment_size, r->now, r->monotonic);
			if (epoch != 0)
				small.plan.epoch = epoch;
			status = qc_plan_fill(r->st, r->ring, &small.plan, r->files, err);
			if (status == QC_OK && (epoch != 0 || small.plan.replicated))
				status = finish_carry(rc, &small.plan, err);
			r->changed |= status == QC_OK;
		}
	}
	free(buffer);
	return status;
}

/* ---- epoch ---- */

static bool
finish_needs_epoch(const QcRecovery *rc)
{
	const QcRecover *r = rc->r;
	const QcState *st = r->st;

	return rc->cut || rc->rescue.from != 0 || r->restored > 0 || r->voided > 0 || rc->live_stash ||
		r->copied || r->new_timeline || st->nepochs == 0 ||
		st->epochs[st->nepochs - 1].timeline != r->timeline;
}

/* Draw a random id for the new epoch that is neither 0 nor known already. */
static QcStatus
finish_draw_epoch(QcRecovery *rc, QcError *err)
{
	const QcRecoverHooks *hooks = &rc->r->hooks;
	bool		taken = true;

	qc_assert(rc->new_epoch == 0);
	while (taken)
	{
		QcStatus	status = hooks->random(hooks->context, &rc->new_epoch, err);

		if (status != QC_OK)
			return status;
		taken = rc->new_epoch == 0;
		for (uint32_t i = 0; i < rc->epochs.count; i++)
			taken |= rc->epochs.rows[i].epoch == rc->new_epoch;
	}
	return QC_OK;
}

static uint32_t
finish_put_epoch(QcRecovery *rc, QcWriter *w)
{
	const QcRecover *r = rc->r;
	QcEpoch		effect = {.epoch = rc->new_epoch, .previous = qc_epoch(r->st),
		.first_seq = r->st->seq + 1, .timeline = r->timeline};

	qc_assert(rc->new_epoch != 0);
	qc_effect_put(w, QC_EFFECT_EPOCH, &effect, 0);
	return 1;
}

/* Choose a new epoch and log its first entry at the next seq. */
static QcStatus
finish_begin_epoch(QcRecovery *rc, QcError *err)
{
	QcRecover  *r = rc->r;
	uint64_t	first_seq = r->st->seq + 1;
	uint32_t	put;
	QcStatus	status = finish_draw_epoch(rc, err);

	qc_assert(first_seq >= r->end);
	if (status == QC_OK)
		status = finish_log_entry(rc, finish_put_epoch, qc_effect_size(QC_EFFECT_EPOCH, NULL, 0), rc->new_epoch,
								  &put, err);
	assert(status != QC_OK || (r->st->seq == first_seq && qc_epoch(r->st) == rc->new_epoch));
	return status;
}

/* Record the promotion, so that every replay empties the queues that do not travel at this seq. */
static uint32_t
finish_put_takeover(QcRecovery *rc, QcWriter *w)
{
	QcReplication effect = {.event = QC_REPLICATION_TAKEOVER};

	assert(rc->following && rc->r->st->nunsettled == 0);
	(void) rc;
	qc_effect_put(w, QC_EFFECT_REPLICATION, &effect, 0);
	return 1;
}

/* ---- decisions and releases ---- */

/* The number of items of this size that fit an entry, which is at most half a log file. */
static uint32_t
finish_items_max(const QcRecovery *rc, size_t item)
{
	uint64_t	room = rc->r->segment_size / 2 - QC_RECORD_HEADER_SIZE - QC_ENTRY_HEAD_SIZE(1) -
		qc_effect_size(QC_EFFECT_DECISION, NULL, 0);

	qc_assert(item > 0 && item <= room);
	return room / item < ITEMS_MAX ? (uint32_t) (room / item) : ITEMS_MAX;
}

static uint32_t
finish_decisions_max(const QcRecovery *rc)
{
	return finish_items_max(rc, qc_effect_item_size(QC_EFFECT_DECISION));
}

static uint32_t
finish_releases_max(const QcRecovery *rc)
{
	return finish_items_max(rc, qc_effect_size(QC_EFFECT_RELEASE, NULL, 0));
}

static uint32_t
finish_put_decisions(QcRecovery *rc, QcWriter *w)
{
	return qc_unsettled_decisions(rc->r->st, rc->r->timeline, UINT64_MAX, finish_decisions_max(rc), w) > 0;
}

/* Must the lease be released because its pop is not known to have committed? */
static bool
finish_lease_is_lost(QcState *st, const QcLease *lease)
{
	return !lease->committed && !qc_lease_gone(st, lease);
}

/*
 * An EffectsPutter that releases leases whose pop never committed. They all fail as one batch,
 * because we know neither which message brought the server down nor which leases shared a
 * transaction.
 */
static uint32_t
finish_put_releases(QcRecovery *rc, QcWriter *w)
{
	QcState    *st = rc->r->st;
	uint32_t	max = finish_releases_max(rc);
	uint32_t	n = 0;

	qc_assert_exclusive(st);
	for (QcLease *lease = QC_AT(st, QcLease, st->leases.head); lease != NULL && n < max;
		 lease = QC_AT(st, QcLease, lease->all.next))
	{
		QcRelease	release = {.lease = lease->id, .delay_us = QC_DELAY_RULE,
			.reason = QC_RELEASE_LOST, .messages = lease->nflights, .batch = rc->nreleased > 1};

		if (!finish_lease_is_lost(st, lease))
			continue;
		qc_effect_put(w, QC_EFFECT_RELEASE, &release, 0);
		n++;
	}
	return n;
}

/* Log entries until there is nothing left to put. */
static QcStatus
finish_log_all(QcRecovery *rc, EffectsPutter putter, size_t effects_max, QcError *err)
{
	uint32_t	put = 1;
	QcStatus	status = QC_OK;

	while (status == QC_OK && put > 0)
		status = finish_log_entry(rc, putter, effects_max, 0, &put, err);
	return status;
}

/*
 * Count the messages of lost leases. *any is set if there is such a lease, even an empty one.
 * Without one, the caller does not even make room in the log.
 */
static uint64_t
finish_count_lost(QcState *st, bool *any)
{
	uint64_t	messages = 0;

	qc_assert_locked(st);
	*any = false;
	for (QcLease *lease = QC_AT(st, QcLease, st->leases.head); lease != NULL;
		 lease = QC_AT(st, QcLease, lease->all.next))
	{
		if (!finish_lease_is_lost(st, lease))
			continue;
		messages += lease->nflights;
		*any = true;
	}
	return messages;
}

/* ---- confirm ---- */

static uint32_t
finish_put_confirm(QcRecovery *rc, QcWriter *w)
{
	QcConfirm	effect = {.seq = rc->r->st->seq + 1, .timeline = rc->r->timeline, .lsn = rc->barrier_lsn};

	qc_effect_put(w, QC_EFFECT_CONFIRM, &effect, 0);
	return 1;
}

/*
 * Record in the logs that the WAL has all their replicated entries, unless they end with the mark or such
 * a confirm. The stash, which has shown this so far, is about to go. A standby made from this directory
 * would cut the entries that nothing vouches for, and its WAL might begin behind them.
 *
 * No other process appends yet, so the barrier and the confirm can cover the confirm's own seq.
 */
static QcStatus
finish_confirm(QcRecovery *rc, QcError *err)
{
	QcRecover  *r = rc->r;
	const QcState *st = r->st;
	QcWalMark	mark = {st->directory_id, qc_epoch(st), st->seq + 1, true, st->replicated_seq};
	uint8_t		body[QC_WALREC_MARK_SIZE + QC_WALREC_PREVIOUS_SIZE];
	QcWriter	w;
	uint32_t	put;
	QcStatus	status;

	qc_assert(st->nunsettled == 0);
	if (!st->replicating || r->hooks.barrier == NULL || st->seq == r->mark || st->seq == st->confirmed_seq ||
		QC_MUTATED(QC_MUTANT_START_UNCONFIRMED))
		return QC_OK;
	qc_writer_init(&w, body, sizeof(body));
	qc_wal_mark_put(&w, &mark);
	status = r->hooks.barrier(r->hooks.context, body, w.len, &rc->barrier_lsn, err);
	if (status != QC_OK)
		return status;
	return finish_log_entry(rc, finish_put_confirm, qc_effect_size(QC_EFFECT_CONFIRM, NULL, 0), 0, &put, err);
}

QcStatus
qc_recover_finish(QcRecovery *rc, QcError *err)
{
	QcRecover  *r = rc->r;
	QcStatus	status = QC_OK;
	bool		lost;
	uint32_t	put;

	qc_assert_exclusive(r->st);
	if (finish_needs_epoch(rc))
		status = finish_begin_epoch(rc, err);
	if (status == QC_OK && r->st->nunsettled > 0)
		status = finish_log_all(rc, finish_put_decisions,
								qc_effect_size(QC_EFFECT_DECISION, NULL, finish_decisions_max(rc)), err);
	if (status == QC_OK && rc->following && !QC_MUTATED(QC_MUTANT_NO_TAKEOVER))
		status = finish_log_entry(rc, finish_put_takeover, qc_effect_size(QC_EFFECT_REPLICATION, NULL, 0), 0, &put, err);
	rc->nreleased = finish_count_lost(r->st, &lost);
	if (status == QC_OK && lost)
		status = finish_log_all(rc, finish_put_releases,
								finish_releases_max(rc) * qc_effect_size(QC_EFFECT_RELEASE, NULL, 0), err);
	if (status == QC_OK)
		status = finish_confirm(rc, err);
	if (status == QC_OK)
		status = qc_restore_flush(rc, err);
	if (status != QC_OK)
		return status;
	qc_losses_tell(rc);
	return qc_rescue_remove(rc, err);
}
