/*
 * follow.c
 *		The follower: folding the stash into a standby's own logs, and its promotion.
 */
#include "core/recover/follow.h"

#include <inttypes.h>

#include "core/apply/standby.h"
#include "core/base/mutant.h"
#include "core/recover/dedup_rebuild.h"
#include "core/recover/recover_int.h"
#include "core/state/range.h"

#define SEQ_MAX (UINT64_C(1) << 62) /* no real entry gets this far */

/*
 * Empty the queues that do not travel, for as long as they may get messages. After an alter that
 * takes two rounds: until the alter is settled, and until all entries up to its decision are.
 */
static void
follow_empty_queues(QcRecovery *rc)
{
	QcState    *st = rc->r->st;
	uint64_t	oldest;

	qc_assert(rc->folding);
	if (rc->empty_rounds == 0)
		return;
	qc_recover_lock(rc, true);
	for (uint64_t after = 0; qc_standby_empty_slice(st, &after);)
		qc_recover_pause(rc);
	oldest = qc_unsettled_oldest(st);
	qc_recover_lock(rc, false);
	if (oldest == 0 || oldest > rc->empty_until)
	{
		rc->empty_rounds--;
		rc->empty_until = st->seq;
	}
}

/* The entry at the state's seq may have stopped a queue from travelling. */
static void
follow_expect_emptying(QcRecovery *rc)
{
	rc->empty_rounds = 2;
	rc->empty_until = rc->r->st->seq;
}

void
qc_follow_begin(QcRecover *r)
{
	QcRecovery *rc = r->follower;

	qc_assert(rc->following && (r->st->seq <= rc->vouched || QC_MUTATED(QC_MUTANT_NO_VOUCHED_CUT)));
	rc->folding = r->st->dedups.followed = r->st->trims_later = true;

	/* A follower reads the stash in its own way, and removes segments as it goes. */
	qc_stashed_forget(&rc->stash);
	rc->stash.nspans = 0;
	rc->reader = (QcStashReader) {.io = r->stash, .bytes = rc->reader.bytes, .cap = rc->reader.cap};
	r->st->confirmed_seq = r->st->seq;
	follow_expect_emptying(rc);
	follow_empty_queues(rc);
}

/* Report that entries up to `needed` are missing, unless allow_gap gives them up. */
static QcStatus
follow_check_gap(QcRecovery *rc, uint64_t needed, QcError *err)
{
	if (needed <= rc->r->st->seq || needed <= rc->excused || qc_recover_gives_up(rc, QC_DAMAGED) || QC_MUTATED(QC_MUTANT_NO_GAP_CHECK))
		return QC_OK;
	return qc_gap_error(rc, 0, needed, err);
}

/* Learn an epoch that the start has not seen. Only a start can go back to one that replaces our entries. */
static QcStatus
follow_learn_epoch(QcRecovery *rc, const QcWalEntry *wal, QcError *err)
{
	QcEpoch		epoch;
	QcStatus	status = qc_recover_epoch_of(wal, &epoch, err);

	qc_assert(wal->replicated);
	if (status != QC_OK || qc_epochs_live(&rc->epochs, wal->epoch, wal->seq))
		return status;
	if (wal->seq <= rc->r->st->seq)
		return qc_error_set(err, QC_RETRY, "the primary has given up its entries from %" PRIu64 " on", wal->seq);
	return qc_epochs_add(rc, wal->epoch, wal->seq, err);
}

/*
 * Check a record, and open its parcel unless it is a barrier. This changes nothing in the state.
 * Returns QC_NOTFOUND if the record is not for us, or is folded already.
 */
static QcStatus
follow_examine(QcRecovery *rc, const QcStashRecord *record, QcWalEntry *wal, QcError *err)
{
	const QcState *st = rc->r->st;
	bool		barrier = record->kind == QC_WAL_BARRIER;
	QcStatus	status = qc_recover_decode(rc, record, wal, err);

	/*
	 * The primary's first entry precedes its replication. A standby that began with nothing needs
	 * it.
	 */
	wal->replicated |= st->seq == 0 && wal->seq == 1 && record->kind == QC_WAL_EPOCH;
	if (status == QC_OK && wal->replicated && record->kind == QC_WAL_EPOCH && record->end_lsn > rc->scanned_lsn)
		status = follow_learn_epoch(rc, wal, err);
	if (status != QC_OK)
		return status;
	if (!wal->replicated || wal->seq <= st->seq || qc_epochs_ended(&rc->epochs, wal->epoch, wal->seq) || qc_gap_voids(rc, wal->seq))
		return QC_NOTFOUND;

	/* Before replication began, every entry mattered. */
	status = follow_check_gap(rc, st->replicating ? wal->previous : wal->seq - !barrier, err);
	if (status == QC_OK && (wal->seq > SEQ_MAX || (rc->rescue.from == 0 && !qc_epochs_live(&rc->epochs, wal->epoch, wal->seq))))
		return qc_error_set(err, QC_DAMAGED, "entry %" PRIu64 " belongs to no known epoch", wal->seq);
	rc->parcel.count = 0;
	return status != QC_OK || barrier ? status : qc_parcel_open(&rc->parcel, wal, err);
}

/* Does the parcel's entry alter a queue? */
static bool
follow_alters(const QcParcel *parcel)
{
	QcReader	r = parcel->entry.effects;
	QcEffect	effect;

	while (parcel->entry.xid != 0 && qc_effect_get(&r, &effect, NULL) == QC_OK)
		if (effect.kind == QC_EFFECT_QUEUE_ALTER)
			return true;
	return false;
}

static QcDedupFiles
follow_dedup_files(const QcRecovery *rc)
{
	return (QcDedupFiles) {.st = rc->r->st, .io = rc->r->files->io, .lock = rc->r->hooks.lock, .context = rc->r->hooks.context};
}

/* Spill the dedup ids ahead of need. Between two entries, a full disk merely pauses the follower. */
static QcStatus
follow_make_dedup_room(QcRecovery *rc, QcError *err)
{
	QcDedupFiles dedups = follow_dedup_files(rc);

	return qc_dedup_rebuild_room(&dedups, rc->r->st->dedups.capacity / 4, rc->r->now, err);
}

/* Enter the dedup ids of a message record, so that a promotion need not read the logs for them. */
static QcStatus
follow_enter_dedups(QcRecovery *rc, const QcRecord *record, QcError *err)
{
	QcDedupFiles dedups = follow_dedup_files(rc);
	QcReader	frames;
	QcStatus	status = qc_recover_frames(rc, record, &frames, err);

	if (status != QC_OK)
		return status;
	status = qc_dedup_follow(&dedups, record, frames, rc->r->now, err);

	/* The entry is applied, so only a new start would come back to its ids. */
	return status == QC_NOSPACE ? qc_error_set(err, QC_RETRY, "there is no space for dedup ids") : status;
}

/*
 * Restore the parcel's entry. The ranges that it makes obsolete are freed in further short holds of
 * the state lock, before the next entry can need their memory.
 */
static QcStatus
follow_restore_parcel(QcRecovery *rc, QcError *err)
{
	QcStatus	status = qc_restore_parcel(rc, err);
	QcTrimWalk	walk = {0};

	qc_recover_lock(rc, true);
	while (qc_range_trim_more(rc->r->st, &walk))
		qc_recover_pause(rc);
	qc_recover_lock(rc, false);
	return status;
}

/* Bring the state up to the seq of an examined record. Void entries use the parcel too. */
static QcStatus
follow_fold(QcRecovery *rc, const QcWalEntry *wal, QcError *err)
{
	QcState    *st = rc->r->st;
	QcStatus	status = QC_OK;

	qc_assert(wal->seq > st->seq);
	if (wal->nparts == 0)
		return qc_restore_void(rc, wal->seq, err);
	if (wal->seq > st->seq + 1 && (status = qc_restore_void(rc, wal->seq - 1, err)) == QC_OK)
		status = qc_parcel_open(&rc->parcel, wal, err);
	if (status == QC_OK && rc->lossy)
		status = qc_parcel_fit(rc, err);
	if (status == QC_OK && rc->parcel.count > 0 && !QC_MUTATED(QC_MUTANT_NO_STRIP))
		status = qc_parcel_strip(rc, err);
	if (status != QC_OK)
		return status;
	if (rc->parcel.count == 0)
		return qc_restore_void(rc, wal->seq, err);
	if ((status = follow_make_dedup_room(rc, err)) != QC_OK)
		return status;
	status = follow_restore_parcel(rc, err);
	qc_gap_misfit(rc, wal->seq, status);
	for (uint32_t i = 0; i < rc->parcel.count && status == QC_OK; i++)
		if (rc->parcel.pieces[i].record.count > 0)
			status = follow_enter_dedups(rc, &rc->parcel.pieces[i].record, err);
	if (status != QC_OK)
		return status;
	rc->r->restored++;
	if (follow_alters(&rc->parcel))
		follow_expect_emptying(rc);
	return QC_OK;
}

/* Examine and fold the record that was just read. Errors that concern its content get its place. */
static QcStatus
follow_record(QcRecovery *rc, const QcStashRecord *record, QcError *err)
{
	QcWalEntry	wal;
	QcStatus	status = follow_examine(rc, record, &wal, err);

	qc_assert(rc->reader.last < rc->reader.at);
	if (status == QC_NOTFOUND || qc_recover_gives_up(rc, status))
		return QC_OK;
	if (status == QC_OK)
		status = qc_provisional_check(rc, &rc->parcel, record->kind == QC_WAL_EPOCH, err);
	if (status == QC_OK)
		status = follow_fold(rc, &wal, err);
	if (status == QC_NOSPACE)
		rc->reader.at = rc->reader.last;
	if (status != QC_OK && err->sys_errno == 0)
	{
		QcError		why = *err;

		(void) qc_error_at(err, status, rc->reader.path, rc->reader.last, "%s", why.text);
	}
	return status;
}

QcStatus
qc_follow_step(QcRecover *r, uint64_t limit, uint64_t budget, QcFollowPlace *place, QcError *err)
{
	QcRecovery *rc = r->follower;
	QcStatus	status = QC_OK;

	qc_assert(rc->folding && budget > 0);
	for (uint64_t done = 0; status == QC_OK && done < budget;)
	{
		QcStashRecord record;

		status = qc_resident_release(rc, err);
		if (status != QC_OK)
			break;
		status = qc_stash_next(&rc->reader, limit, &record, err);
		rc->behind = status == QC_OK ? limit - record.end_lsn : 0;
		if (status != QC_OK)
			status = qc_recover_gives_up(rc, status) ? QC_OK : status;
		else if ((status = follow_record(rc, &record, err)) == QC_OK)
		{
			*place = (QcFollowPlace) {record.end_lsn, rc->reader.segment};
			done += QC_STASH_HEAD_SIZE + record.body_len;
		}
	}
	if (status == QC_OK || status == QC_END)
		follow_empty_queues(rc);
	return status;
}

QcStatus
qc_follow_promote(QcRecover *r, QcError *err)
{
	QcRecovery *rc = r->follower;
	QcStatus	status = follow_check_gap(rc, rc->vouched, err);

	qc_assert(rc->folding && r->hooks.lock == NULL);
	r->st->trims_later = false;
	if (status == QC_OK)
		status = qc_provisional_check(rc, NULL, false, err);
	if (status == QC_OK)
		status = qc_restore_void(rc, rc->vouched, err);

	/*
	 * A barrier from before our redo may have announced the seq of the last confirm, which a start
	 * has cut. No further seq may be skipped: another server could hold a lost entry there, and
	 * keep it.
	 */
	if (status == QC_OK && !QC_MUTATED(QC_MUTANT_CUT_SEQS_REUSED))
		status = qc_restore_void(rc, rc->used, err);
	if (status == QC_OK)
		status = qc_restore_flush(rc, err);
	if (status == QC_OK)
		status = qc_recover_decide(rc, err);
	if (status != QC_OK)
		return status;
	qc_standby_restart_leases(r->st, r->monotonic);
	return qc_recover_finish(rc, err);
}

void
qc_follow_end(QcRecover *r)
{
	if (r->follower != NULL)
		qc_recover_free(r->follower);
	r->follower = NULL;
}
