/*
 * finish.c
 *		The end of recovery: a new epoch where one is needed, verdicts, releases, all of it durable.
 *
 * A new epoch begins before any seq is used that may have been used before: after a cut, after restoring, with a stash
 * that tells of seqs at or above the end, on a new timeline, in a copy, and at the very first start.  The WAL record that carries its
 * entry is flushed first (by the hook), so that every server which follows has it, and whoever reads the stash next knows what is
 * void; only then the entry is written, at the seq that it names, and behind it entries of the new epoch.  Those are not carried: on
 * another server their seqs are void ones of this epoch.
 */
#include "core/recover/recover_int.h"

#include <assert.h>
#include <stdlib.h>

#define ITEMS_MAX	1000		/* verdicts or releases per entry */
#define FILES_MAX	64

/* ---- logging ---- */

/* Make what the plan lacks; it is credited when this returns QC_OK. */
static QcStatus
credit(QcRecovery *rc, QcPlan *plan, QcError *err)
{
	QcRecover  *r = rc->r;
	QcLack		lack;
	QcExtend	extend;
	QcStatus	status;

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

/* Encodes effects; returns their number, 0 = nothing to log. */
typedef uint32_t (*EffectsPutter) (QcRecovery *rc, QcWriter *w);

/* The WAL record of the epoch's entry, which stands in the ring and goes to the log only after that. */
static QcStatus
carry_epoch(QcRecovery *rc, const QcPlan *plan, QcError *err)
{
	QcRecover  *r = rc->r;
	uint64_t	size = qc_plan_wal_size(plan);
	uint8_t    *body = malloc((size_t) size);
	QcWriter	w;
	QcStatus	status;

	if (body == NULL)
		return qc_error_no_memory(err);
	qc_writer_init(&w, body, (size_t) size);
	qc_plan_wal_put(r->st, plan, &w);
	assert(!w.full && w.len == size);
	status = r->hooks.new_epoch(r->hooks.context, plan->epoch, plan->seq, body, w.len, err);
	free(body);
	return status;
}

/*
 * Log one entry in the system log; *put = the number of its effects.  With an epoch it is the one that begins that: the first of this
 * epoch and not the last of the one before, and carried by the WAL.
 */
static QcStatus
log_entry(QcRecovery *rc, EffectsPutter putter, size_t effects_max, uint64_t epoch, uint32_t *put,
		  QcError *err)
{
	QcRecover  *r = rc->r;
	QcSmallPlan small;
	QcWriter	w;
	uint8_t    *buffer = malloc(QC_SMALL_BUFFER(effects_max));
	QcStatus	status;

	if (buffer == NULL)
		return qc_error_no_memory(err);
	qc_plan_small(&small, buffer, effects_max);
	small.plan.flags = epoch != 0 ? QC_ENTRY_CARRIED : 0;
	status = credit(rc, &small.plan, err);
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
			if (status == QC_OK && epoch != 0)
				status = carry_epoch(rc, &small.plan, err);
			r->changed |= status == QC_OK;
		}
	}
	free(buffer);
	return status;
}

/* Write and sync everything logged. */
static QcStatus
flush(QcRecovery *rc, QcError *err)
{
	QcRecover  *r = rc->r;
	QcDirtyFile files[FILES_MAX];
	uint64_t	seq;
	bool		more = true;
	QcStatus	status = qc_ring_write(r->st, r->ring, r->files, err);

	while (status == QC_OK && more)
	{
		uint32_t	n = qc_ring_take_dirty(r->st, r->ring, files, FILES_MAX, &seq, &more);

		for (uint32_t i = 0; i < n && status == QC_OK; i++)
			status = qc_ring_sync_file(r->files, &files[i], err);
	}
	if (status == QC_OK)
		qc_ring_publish(r->ring, seq);
	return status;
}

/* ---- epoch ---- */

static bool
needs_epoch(const QcRecovery *rc)
{
	const QcRecover *r = rc->r;
	const QcState *st = r->st;

	return rc->cut || r->restored > 0 || r->voided > 0 || rc->live_stash ||
		r->copied || r->new_timeline || st->nepochs == 0 ||
		st->epochs[st->nepochs - 1].timeline != r->timeline;
}

static QcStatus
draw_epoch(QcRecovery *rc, QcError *err)
{
	const QcRecoverHooks *hooks = &rc->r->hooks;
	bool		taken = true;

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
put_epoch(QcRecovery *rc, QcWriter *w)
{
	const QcRecover *r = rc->r;
	QcEpoch		effect = {.epoch = rc->new_epoch, .previous = qc_epoch(r->st),
		.first_seq = r->st->seq + 1, .timeline = r->timeline};

	qc_effect_put(w, QC_EFFECT_EPOCH, &effect, 0);
	return 1;
}

static QcStatus
begin_epoch(QcRecovery *rc, QcError *err)
{
	QcRecover  *r = rc->r;
	uint64_t	first_seq = r->st->seq + 1;
	uint32_t	put;
	QcStatus	status = draw_epoch(rc, err);

	if (status == QC_OK)
		status = log_entry(rc, put_epoch, qc_effect_size(QC_EFFECT_EPOCH, NULL, 0), rc->new_epoch,
						   &put, err);
	assert(status != QC_OK || (r->st->seq == first_seq && qc_epoch(r->st) == rc->new_epoch));
	return status;
}

/* ---- verdicts and releases ---- */

/* Items of this size that one entry may have: no record is larger than half a log file. */
static uint32_t
items_max(const QcRecovery *rc, size_t item)
{
	uint64_t	room = rc->r->segment_size / 2 - QC_RECORD_HEADER_SIZE - QC_ENTRY_HEAD_SIZE(1) -
		qc_effect_size(QC_EFFECT_DECISION, NULL, 0);

	return room / item < ITEMS_MAX ? (uint32_t) (room / item) : ITEMS_MAX;
}

static uint32_t
decisions_max(const QcRecovery *rc)
{
	return items_max(rc, qc_effect_item_size(QC_EFFECT_DECISION));
}

static uint32_t
releases_max(const QcRecovery *rc)
{
	return items_max(rc, qc_effect_size(QC_EFFECT_RELEASE, NULL, 0));
}

static uint32_t
put_decisions(QcRecovery *rc, QcWriter *w)
{
	return qc_unsettled_decisions(rc->r->st, rc->r->timeline, UINT64_MAX, decisions_max(rc), w) > 0;
}

/* Did its pop never commit, as far as is known? */
static bool
is_lost(QcState *st, const QcLease *lease)
{
	return !lease->committed && !qc_lease_gone(st, lease);
}

/*
 * Leases whose pop never committed.  Whatever transactions they were of, they have failed together: nobody knows whose work
 * it was that brought the server down, nor which of them were of one transaction.
 */
static uint32_t
put_releases(QcRecovery *rc, QcWriter *w)
{
	QcState    *st = rc->r->st;
	uint32_t	max = releases_max(rc);
	uint32_t	n = 0;

	for (QcLease *lease = QC_AT(st, QcLease, st->leases.head); lease != NULL && n < max;
		 lease = QC_AT(st, QcLease, lease->all.next))
	{
		QcRelease	release = {.lease = lease->id, .delay_us = QC_DELAY_RULE,
			.reason = QC_RELEASE_LOST, .messages = lease->nflights, .batch = rc->nreleased > 1};

		if (!is_lost(st, lease))
			continue;
		qc_effect_put(w, QC_EFFECT_RELEASE, &release, 0);
		n++;
	}
	return n;
}

/* Log entries until there is nothing left to put. */
static QcStatus
log_all(QcRecovery *rc, EffectsPutter putter, size_t effects_max, QcError *err)
{
	uint32_t	put = 1;
	QcStatus	status = QC_OK;

	while (status == QC_OK && put > 0)
		status = log_entry(rc, putter, effects_max, 0, &put, err);
	return status;
}

/* How many messages come back from leases whose pop never committed.	 *any: there are such leases; without, not even room is made. */
static uint64_t
count_lost(QcState *st, bool *any)
{
	uint64_t	messages = 0;

	*any = false;
	for (QcLease *lease = QC_AT(st, QcLease, st->leases.head); lease != NULL;
		 lease = QC_AT(st, QcLease, lease->all.next))
	{
		if (!is_lost(st, lease))
			continue;
		messages += lease->nflights;
		*any = true;
	}
	return messages;
}

QcStatus
qc_recover_finish(QcRecovery *rc, QcError *err)
{
	QcRecover  *r = rc->r;
	QcStatus	status = QC_OK;
	bool		lost;

	(void) qc_ring_init(r->ring, r->ring->size, r->st->seq);
	if (needs_epoch(rc))
		status = begin_epoch(rc, err);
	if (status == QC_OK && r->st->nunsettled > 0)
		status = log_all(rc, put_decisions,
						 qc_effect_size(QC_EFFECT_DECISION, NULL, decisions_max(rc)), err);
	rc->nreleased = count_lost(r->st, &lost);
	if (status == QC_OK && lost)
		status = log_all(rc, put_releases,
						 releases_max(rc) * qc_effect_size(QC_EFFECT_RELEASE, NULL, 0), err);
	return status == QC_OK ? flush(rc, err) : status;
}
