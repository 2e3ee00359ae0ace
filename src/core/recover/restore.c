/*
 * restore.c
 *		The step "restore": appending the entries that only the stash has (doc/internals/protocol.md, R6).
 *
 * Carried entries at or above the end keep their seq, epoch and record bytes; only the stubs are
 * made again, and the upkeep of queues that do not travel is left out (strip.c). Entries that
 * rolled back are restored too and aborted afterwards, because they occupy positions on the server
 * that wrote them.
 *
 * Each range of seqs that the WAL mentions but does not carry gets one void entry in the system
 * log, in the epoch in force there. No epoch begins within a range, because such entries are
 * carried. The positions of void entries later become aborted ranges (replay.c).
 *
 * In a rescue, the entries that the logs had behind the damage come between those of the stash
 * (rescue.c). After a loss, each entry is first fitted to the state (fit.c).
 *
 * A follower (follow.c) appends its entries in the same way, while readers share the state.
 *
 * Unless the server replicates, the WAL does not carry the decision of an ordered entry (core/commit/order.h), so that seq is
 * void too. The first void entry after an ordered entry therefore decides it. That is never later
 * than on the server that wrote it, so a seek or purge cannot hit messages pushed after its COMMIT.
 *
 * Everything is synced before the new epoch begins. An earlier crash leaves a whole prefix: the
 * next recovery cuts the rest and restores the same bytes from the same stash.
 */
#include "core/recover/recover_int.h"

#include <assert.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "core/base/mutant.h"
#include "core/commit/place.h"

#define FILES_MAX 64
#define VOID_DECISIONS	8		/* most decisions in one void entry */
#define VOID_PAYLOAD	512		/* bytes that suffice for such an entry */

/* Build rc->bundle from the parcel, as yet without places. QC_DAMAGED unless it is whole. */
static QcStatus
restore_make_bundle(QcRecovery *rc, QcWhole *whole, QcError *err)
{
	const QcPiece *pieces = rc->parcel.pieces;
	QcBundleState state;
	const char *why;
	uint32_t	log_index = 0;
	QcStatus	status = QC_OK;

	qc_assert(rc->parcel.count > 0 && pieces[0].record.seq == rc->r->st->seq + 1);
	qc_bundle_clear(&rc->bundle, pieces[0].record.seq);
	for (uint32_t i = 0; i < rc->parcel.count && status == QC_OK; i++)
	{
		log_index += i > 0 && pieces[i].log != pieces[i - 1].log;
		status = qc_bundle_add(rc, log_index, pieces[i].log, &pieces[i].record, 0, 0, err);
	}
	if (status == QC_OK)
		status = qc_bundle_judge(rc, &state, whole, &why, err);
	if (status == QC_OK && state != QC_BUNDLE_WHOLE)
		return qc_error_set(err, QC_DAMAGED, "entry %" PRIu64 " of the stash cannot be restored: %s",
							rc->bundle.seq, why == NULL ? "its epoch has ended" : why);
	return status;
}

/* Create the log of a new queue, unless the state has it. */
static QcStatus
restore_make_log(QcRecovery *rc, uint64_t id, QcError *err)
{
	QcLog	   *log;
	QcError		ignored;
	QcStatus	status;

	qc_recover_lock(rc, true);
	log = qc_log_by_id(rc->r->st, id);
	qc_recover_lock(rc, false);
	if (log != NULL)
		return QC_OK;
	status = qc_log_create_files(rc->r->files, id, QC_FIRST_FILE_SIZE, err);
	if (status == QC_NOSPACE)
		(void) qc_log_remove_files(rc->r->files, &id, 1, &ignored);
	if (status != QC_OK)
		return status;
	qc_recover_lock(rc, true);
	log = qc_log_add(rc->r->st, id, 1, QC_FILE_HEADER_SIZE, QC_FIRST_FILE_SIZE, false);
	qc_recover_lock(rc, false);
	return log != NULL ? QC_OK : qc_error_set(err, QC_FULL, "qlog.state_memory is full");
}

/*
 * Extend a log. Each step may cost a sync, which waits for the records before it. So a follower that
 * is far behind gives the successor of a full file its whole size at once, if the disk has room.
 */
static QcStatus
restore_extend(QcRecovery *rc, QcExtend *extend, QcError *err)
{
	QcExtend	whole = *extend;

	qc_assert(extend->to <= rc->r->segment_size);
	whole.to = rc->r->segment_size;
	if (extend->create && rc->behind >= whole.to / 4)
	{
		QcStatus	status = qc_log_extend_io(rc->r->files, &whole, err);

		if (status == QC_OK)
			*extend = whole;
		if (status != QC_NOSPACE)
			return status;
	}
	return qc_log_extend_io(rc->r->files, extend, err);
}

/* Take credit for one record. The caller holds the state lock, which is released while the log is extended. */
static QcStatus
restore_credit_piece(QcRecovery *rc, const QcPiece *piece, QcError *err)
{
	QcRecover  *r = rc->r;
	QcLog	   *log = qc_log_by_id(r->st, piece->log);
	uint64_t	size = (uint64_t) piece->record.len + 4;
	QcExtend	extend;
	QcStatus	status = QC_OK;

	qc_assert_exclusive(r->st);
	if (log == NULL)
		return qc_error_set(err, QC_DAMAGED, "entry %" PRIu64 " names a log that does not exist", rc->bundle.seq);
	if (size > r->segment_size / 2)
		return qc_error_set(err, QC_LIMIT, "entry %" PRIu64 " has a record larger than half of qlog.segment_size", rc->bundle.seq);
	while (status == QC_OK && qc_log_credit(r->st, log, size, size, r->segment_size, &extend) == QC_BUSY)
	{
		qc_recover_lock(rc, false);
		status = restore_extend(rc, &extend, err);
		qc_recover_lock(rc, true);
		if (status == QC_OK)
			qc_log_extended(r->st, &extend, r->segment_size);
	}
	return status;
}

/* Take credit for all records of the parcel, or for none. The lock is as above. */
static QcStatus
restore_credit(QcRecovery *rc, QcError *err)
{
	const QcPiece *pieces = rc->parcel.pieces;

	for (uint32_t i = 0; i < rc->parcel.count; i++)
	{
		QcStatus	status = restore_credit_piece(rc, &pieces[i], err);

		if (status == QC_OK)
			continue;
		while (i-- > 0)
			qc_log_uncredit(rc->r->st, qc_log_by_id(rc->r->st, pieces[i].log), (uint64_t) pieces[i].record.len + 4);
		return status;
	}
	return QC_OK;
}

/* The space that the parcel needs in the ring. */
typedef struct RingRoom
{
	uint32_t	nparts;
	uint64_t	need;
	bool		big;
} RingRoom;

/* Measure the parcel, and write the ring out if it lacks room. No other process appends. */
static QcStatus
restore_make_ring_room(QcRecovery *rc, RingRoom *room, QcError *err)
{
	QcRecover  *r = rc->r;
	uint64_t	bytes = 0;
	uint32_t	rolls;

	qc_assert(rc->bundle.nparts > 0);
	for (uint32_t i = 0; i < rc->parcel.count; i++)
		bytes += (uint64_t) rc->parcel.pieces[i].record.len + 4;
	rolls = qc_place_rolls(bytes, r->segment_size) + (rc->bundle.nparts - 1) * qc_place_rolls(0, r->segment_size);
	room->nparts = rc->parcel.count + rolls;
	room->need = qc_ring_need(r->ring, room->nparts, bytes + (uint64_t) rolls * QC_FILE_HEADER_SIZE, &room->big);
	if (room->need > qc_ring_need_max(r->ring))
		return qc_error_set(err, QC_LIMIT, "entry %" PRIu64 " touches too many logs for qlog.buffers", rc->bundle.seq);
	if (qc_ring_has_room(r->ring, room->need))
		return QC_OK;
	return r->hooks.write_ring != NULL ? r->hooks.write_ring(r->hooks.context, err) : qc_ring_write(r->st, r->ring, r->files, err);
}

/* Place the credited records, and note the places in the bundle, which has the same order. Needs the state lock. */
static void
restore_place(QcRecovery *rc, QcRingEntry *entry)
{
	QcState    *st = rc->r->st;
	QcPlacer	placer = {.st = st, .entry = entry, .segment_size = rc->r->segment_size};
	QcBundlePart *part = rc->bundle.parts;
	uint32_t	n = 0;

	for (uint32_t i = 0; i < rc->parcel.count; i++)
	{
		const QcPiece *piece = &rc->parcel.pieces[i];
		QcPlace		place = qc_place_record(&placer, qc_log_by_id(st, piece->log), piece->record.len + 4);

		part += part->log != piece->log;
		qc_assert(part->log == piece->log);
		part->end_file = place.file;
		part->end_position = place.position + piece->record.len + 4;
		if (piece->record.count == 0)
			continue;
		rc->bundle.records[n].file = place.file;
		rc->bundle.records[n++].position = place.position;
	}
	entry->nparts = placer.n;
	st->counters.entries++;
	st->counters.bytes += placer.offset;
}

/*
 * Place and apply the entry in one hold of the state lock, and then fill it. An entry that fails is
 * filled with nothing: readers must not wait for it, and the logs must not get it.
 */
static QcStatus
restore_append(QcRecovery *rc, const QcWhole *whole, const RingRoom *room, QcError *err)
{
	QcRecover  *r = rc->r;
	QcFiller	filler = {r->st, r->files, NULL, rc->bundle.seq, room->big, 0, err};
	QcStatus	status;

	qc_assert(whole->last >= rc->bundle.seq);
	qc_recover_lock(rc, true);
	status = restore_credit(rc, err);
	if (status == QC_OK)
	{
		filler.entry = qc_ring_take(r->ring, room->need, whole->last, room->nparts);
		restore_place(rc, filler.entry);
		status = qc_recover_apply(rc, whole, err);

		/* A follower's entries all have a durable WAL record, so the commit log may decide them. */
		if (rc->folding)
			r->st->confirmed_seq = r->st->seq;
	}
	qc_recover_lock(rc, false);
	if (filler.entry == NULL)
		return status;
	for (uint32_t i = 0; i < rc->parcel.count && status == QC_OK; i++)
		status = qc_place_fill(&filler, rc->parcel.pieces[i].bytes);
	if (status != QC_OK)
		filler.entry->nparts = 0;
	qc_ring_fill(filler.entry);
	return status == QC_NOSPACE ? QC_IO : status;
}

QcStatus
qc_restore_parcel(QcRecovery *rc, QcError *err)
{
	QcReader	effects = rc->parcel.entry.effects;
	QcEffect	effect;
	QcWhole		whole;
	RingRoom	room = {0};
	QcStatus	status = qc_parcel_finish(&rc->parcel, err);

	if (status == QC_OK)
		status = restore_make_bundle(rc, &whole, err);
	if (status == QC_OK && rc->rehearsing)
		return (status = qc_resident_hold(rc, &whole, err)) == QC_OK ? qc_recover_apply(rc, &whole, err) : status;
	while (status == QC_OK && qc_effect_get(&effects, &effect, NULL) == QC_OK)
		if (effect.kind == QC_EFFECT_QUEUE_CREATE)
			status = restore_make_log(rc, effect.u.queue_create.log, err);
	if (status == QC_OK)
		status = restore_make_ring_room(rc, &room, err);
	if (status == QC_OK)
		status = qc_resident_hold(rc, &whole, err);
	rc->r->changed = true;
	return status == QC_OK ? restore_append(rc, &whole, &room, err) : status;
}

QcStatus
qc_restore_flush(QcRecovery *rc, QcError *err)
{
	QcRecover  *r = rc->r;
	QcDirtyFile files[FILES_MAX];
	uint64_t	seq;
	bool		more = true;
	QcStatus	status = qc_ring_write(r->st, r->ring, r->files, err);

	qc_assert(qc_ring_filled_seq(r->ring) == r->st->seq);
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

/* Restore what this server can use of an entry. */
static QcStatus
restore_usable(QcRecovery *rc, const QcWalEntry *wal, QcError *err)
{
	QcStatus	status = qc_parcel_open(&rc->parcel, wal, err);

	qc_assert(wal->seq >= rc->r->end);
	if (status == QC_OK && rc->lossy)
		status = qc_parcel_fit(rc, err);

	/* A rescue has all earlier entries, so the upkeep of local queues stays. */
	if (status == QC_OK && rc->parcel.count > 0 && wal->seq > rc->rescue.last)
		status = qc_parcel_strip(rc, err);
	if (status == QC_OK)
		status = rc->parcel.count == 0 ? qc_restore_void(rc, wal->seq, err) : qc_restore_parcel(rc, err);
	qc_gap_misfit(rc, wal->seq, status);
	return status;
}

/* Restore one carried entry. An error that names no file gets the entry's place in the stash. */
static QcStatus
restore_entry(QcRecovery *rc, const QcStashEntry *stashed, QcError *err)
{
	char		path[QC_PATH_MAX];
	QcStatus	status = restore_usable(rc, &stashed->wal, err);

	rc->r->restored += status == QC_OK;
	if (status != QC_OK && err != NULL && err->file[0] == '\0')
	{
		qc_stash_path(path, stashed->segment);
		qc_error_locate(err, path, stashed->position);
	}
	return status;
}

/* Restore an entry that the logs had behind the damage. */
static QcStatus
restore_rescued(QcRecovery *rc, const QcWalEntry *rescued, QcError *err)
{
	bool		was_lossy = rc->lossy;
	QcStatus	status;

	/* It may rest on an unacknowledged entry, whose loss needed no grant. */
	rc->lossy |= rc->rescue.untravelled > 0;
	status = restore_usable(rc, rescued, err);
	rc->lossy = was_lossy;
	return status == QC_OK ? qc_resend_rescued(rc, err) : status;
}

/* The epoch of a void entry: the one in force before it. */
static uint64_t
restore_epoch_of_gap(const QcState *st)
{
	if (QC_MUTATED(QC_MUTANT_GAP_OF_OLD_EPOCH) && st->nepochs > 1)
		return st->epochs[st->nepochs - 2].epoch;
	return qc_epoch(st);
}

/*
 * Encode a void entry, with the decisions of the ordered entries before it. If more decisions may
 * be due than fit, *range is shortened, so that another void entry follows at once.
 */
static QcStatus
restore_put_void(QcRecovery *rc, QcVoid *range, QcWriter *w, QcError *err)
{
	static const uint64_t log = 0;
	QcDecision	decision = {.timeline = rc->r->timeline};
	QcDecisionItem items[VOID_DECISIONS];
	uint32_t	n = 0;

	/*
	 * The WAL of a replicating server has the decisions, but one of them may be among the entries
	 * that are lost.
	 */
	bool		may_hide_decision = !rc->r->st->replicating || (rc->rescue.lost > 0 && range->first <= rc->rescue.last);
	QcStatus	status = may_hide_decision && !rc->folding ? qc_decisions_ordered(rc, items, VOID_DECISIONS, &n, err) : QC_OK;

	if (status != QC_OK)
		return status;
	if (n == VOID_DECISIONS)
		range->count = 1;
	qc_entry_put_head(w, 0, rc->r->end - 1, 0, &log, 1, n > 0 ? 2 : 1);
	qc_effect_put(w, QC_EFFECT_VOID, range, 0);
	if (n > 0)
		qc_effect_put(w, QC_EFFECT_DECISION, &decision, n);
	for (uint32_t i = 0; i < n; i++)
		qc_effect_put_item(w, QC_EFFECT_DECISION, &items[i]);
	assert(!w->full);
	return QC_OK;
}

/* Append and apply one void entry for the lost seqs from `first` up to `last` at most. */
static QcStatus
restore_void_entry(QcRecovery *rc, uint64_t first, uint64_t last, QcError *err)
{
	uint8_t		record[QC_RECORD_HEADER_SIZE + VOID_PAYLOAD];
	QcVoid		range = {first, last - first + 1};
	QcWriter	w;
	QcStatus	status;

	qc_assert(rc->r->end <= first && first <= last);
	if (QC_MUTATED(QC_MUTANT_VOID_RANGE_LONG))
		range.count++;
	qc_writer_init(&w, record + QC_RECORD_HEADER_SIZE, VOID_PAYLOAD);
	status = restore_put_void(rc, &range, &w, err);
	if (status != QC_OK)
		return status;
	qc_record_seal_entry(record, w.len, first, 1, restore_epoch_of_gap(rc->r->st), rc->r->st->last_created_at);
	status = qc_parcel_wrap(&rc->parcel, record, QC_RECORD_HEADER_SIZE + w.len, err);
	if (status == QC_OK)
		status = qc_restore_parcel(rc, err);
	if (status == QC_OK)
		rc->r->voided += range.count;
	return status;
}

QcStatus
qc_restore_void(QcRecovery *rc, uint64_t last, QcError *err)
{
	QcStatus	status = QC_OK;

	while (status == QC_OK && rc->r->st->seq < last)
		status = restore_void_entry(rc, rc->r->st->seq + 1, last, err);
	return status;
}

/*
 * Find the last seq to restore or void: the highest of a barrier, a carried entry or the rescue, or 0.
 * A follower folds the stash by itself. Returns QC_DAMAGED if the logs lack a committed referenced entry, unless allow_gap or salvage permits
 * it.
 */
static QcStatus
restore_find_last(QcRecovery *rc, uint64_t *last, QcError *err)
{
	qc_assert(rc->r->end > rc->r->mark);
	*last = rc->stash.told > rc->stash.last_carried ? rc->stash.told : rc->stash.last_carried;
	if (*last < rc->rescue.last || (rc->following && !rc->rehearsing))
		*last = rc->rescue.last;
	if (rc->stash.first_missing == 0 || rc->r->allow_gap || rc->r->given_seq != 0)
		return QC_OK;
	return qc_error_at(err, QC_DAMAGED, QC_STASH_DIRECTORY, UINT64_MAX,
					   "entry %" PRIu64 " of a committed transaction is missing from the "
					   "logs and too large for the WAL to carry it", rc->stash.first_missing);
}

/* Find the stash's next carried entry above the state's seq, or NULL. */
static QcStatus
restore_next_carried(QcRecovery *rc, const QcStashEntry **entry, QcError *err)
{
	QcStatus	status = qc_stashed_from(rc, rc->r->st->seq + 1, entry, err);

	while (status == QC_OK && *entry != NULL && ((*entry)->wal.flags & QC_ENTRY_CARRIED) == 0)
	{
		if ((*entry)->seq < rc->stash.last_carried)
			status = qc_stashed_from(rc, (*entry)->seq + 1, entry, err);
		else
			*entry = NULL;
	}
	return status;
}

/* Restore the next entry, or void the seqs up to it. *rescued is the next entry of a rescue. */
static QcStatus
restore_next(QcRecovery *rc, QcWalEntry *rescued, uint64_t last, QcError *err)
{
	uint64_t	seq = rc->r->st->seq + 1;
	const QcStashEntry *stashed;
	QcStatus	status = QC_OK;

	while (status == QC_OK && rescued->seq < seq)
		status = qc_rescue_next(rc, rescued, err);
	if (status == QC_OK)
		status = restore_next_carried(rc, &stashed, err);
	if (status != QC_OK)
		return status;
	if (qc_gap_voids(rc, seq))
		return qc_restore_void(rc, seq, err);
	if (stashed != NULL && stashed->seq == seq)
		return restore_entry(rc, stashed, err);
	if (rescued->seq == seq)
		return restore_rescued(rc, rescued, err);
	if (stashed != NULL && stashed->seq <= last)
		last = stashed->seq - 1;
	return qc_restore_void(rc, rescued->seq <= last ? rescued->seq - 1 : last, err);
}

QcStatus
qc_recover_restore(QcRecovery *rc, QcError *err)
{
	QcWalEntry	rescued = {0};
	uint64_t	last;
	QcStatus	status = restore_find_last(rc, &last, err);

	assert(rc->r->st->seq + 1 == rc->r->end);
	if (rc->following && !rc->rehearsing && rc->r->st->seq >= last)
		return status;
	while (rc->r->st->seq < last && status == QC_OK)
	{
		status = restore_next(rc, &rescued, last, err);
		if (status == QC_OK)
			status = qc_resident_release(rc, err);
		if (status == QC_OK)
			status = qc_recover_tick(rc, "restore", rc->r->st->seq, last, err);
	}
	return status == QC_OK && !rc->rehearsing ? qc_restore_flush(rc, err) : status;
}
