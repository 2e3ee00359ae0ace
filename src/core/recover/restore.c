/*
 * restore.c
 *		The step "restore": appending the entries that only the stash has (doc/protocol.md, R6).
 *
 * Carried entries at or above the end keep their seq, epoch and record bytes; only the stubs are
 * made again. Entries that rolled back are restored too and aborted afterwards, because they
 * occupy positions on the server that wrote them.
 *
 * Each range of seqs that the WAL mentions but does not carry gets one void entry in the system
 * log, in the epoch in force there. No epoch begins within a range, because such entries are
 * carried. The positions of void entries later become aborted ranges (replay.c).
 *
 * The WAL does not carry the decision of an ordered entry (core/commit/order.h), so that seq is
 * void too. The first void entry after an ordered entry therefore decides it. That is never later
 * than on the server that wrote it, so a seek or purge cannot hit messages pushed after its COMMIT.
 *
 * Everything is synced before the new epoch begins. An earlier crash leaves a whole prefix: the
 * next recovery cuts the rest and restores the same bytes from the same stash.
 */
#include "core/dir/salt.h"
#include "core/recover/recover_int.h"

#include <assert.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "core/base/mutant.h"

#define VOID_DECISIONS	8		/* most decisions in one void entry */
#define VOID_PAYLOAD	512		/* bytes that suffice for such an entry */

/* A record to append. */
typedef struct Piece
{
	uint64_t	log;
	const uint8_t *bytes;
	uint32_t	size;
	uint32_t	order;			/* in its log */
	QcPlace		place;
} Piece;

/* The records of the entry being restored. The array is reused for the next entry. */
typedef struct Pieces
{
	uint32_t	count;
	uint32_t	cap;
	Piece	   *items;
	uint8_t    *stubs;			/* memory of the stubs among them */
} Pieces;

static QcStatus
restore_malformed(uint64_t seq, const char *why, QcError *err)
{
	return qc_error_at(err, QC_DAMAGED, QC_STASH_PATH, UINT64_MAX,
					   "entry %" PRIu64 " of the stash cannot be restored: %s", seq, why);
}

/* Add a record to the list. Its bytes are not copied. */
static QcStatus
restore_add_piece(Pieces *pieces, uint64_t log, const uint8_t *bytes, uint32_t size, uint32_t order,
				  QcError *err)
{
	QcStatus	status = qc_array_grow(&pieces->items, &pieces->cap, pieces->count + 1,
									   sizeof(Piece), err);

	qc_assert(pieces->count <= pieces->cap);
	if (status == QC_OK)
		pieces->items[pieces->count++] = (Piece)
	{
		.log = log, .bytes = bytes, .size = size, .order = order
	};
	return status;
}

static int
restore_compare_pieces(const void *a, const void *b)
{
	const Piece *left = a;
	const Piece *right = b;

	if (left->log != right->log)
		return left->log < right->log ? -1 : 1;
	return left->order < right->order ? -1 : left->order > right->order;
}

/* Make a stub for every log of the entry but the first. It sorts last in its log. */
static QcStatus
restore_add_stubs(Pieces *pieces, const QcRecord *record, const QcEntry *entry, QcError *err)
{
	QcStatus	status = QC_OK;

	qc_assert(record->kind == QC_KIND_ENTRY);
	free(pieces->stubs);
	pieces->stubs = malloc((size_t) entry->nlogs * QC_STUB_SIZE);
	if (pieces->stubs == NULL)
		return qc_error_no_memory(err);
	for (uint32_t i = 1; i < entry->nlogs && status == QC_OK; i++)
	{
		uint8_t    *stub = pieces->stubs + (size_t) i * QC_STUB_SIZE;

		qc_record_put_stub(stub, record->payload, record->payload_len, record->seq,
						   record->copies, record->epoch, record->created_at);
		status = restore_add_piece(pieces, qc_entry_log(entry, i), stub, QC_STUB_SIZE, UINT32_MAX, err);
	}
	return status;
}

/* Check the records of a carried entry, decode it into *entry, add its stubs and sort by log. */
static QcStatus
restore_collect_pieces(Pieces *pieces, const QcStashEntry *stashed, QcEntry *entry, QcError *err)
{
	QcReader	parts = stashed->wal.parts;
	uint64_t	log;
	const uint8_t *bytes;
	uint32_t	size;
	QcRecord	record;
	QcStatus	status;

	qc_assert((stashed->wal.flags & QC_ENTRY_CARRIED) != 0);
	pieces->count = 0;
	memset(&record, 0, sizeof(record));
	while ((status = qc_wal_part_get(&parts, &log, &bytes, &size, err)) == QC_OK)
	{
		status = qc_record_decode(bytes, size, &record, err);
		if (status != QC_OK || record.seq != stashed->seq ||
			(record.kind != QC_KIND_MESSAGES && record.kind != QC_KIND_ENTRY))
			return restore_malformed(stashed->seq, "a record in it is damaged", err);
		status = restore_add_piece(pieces, log, bytes, size, pieces->count, err);
		if (status != QC_OK)
			return status;
	}
	if (status != QC_END)
		return status;
	if (record.kind != QC_KIND_ENTRY || record.epoch != stashed->wal.epoch)
		return restore_malformed(stashed->seq, "it does not end with its entry", err);
	status = qc_entry_decode(record.payload, record.payload_len, entry, err);
	if (status == QC_DAMAGED || (status == QC_OK && entry->xid != stashed->wal.xid))
		return restore_malformed(stashed->seq, "its entry is malformed", err);
	if (status == QC_OK)
		status = restore_add_stubs(pieces, &record, entry, err);
	if (status == QC_OK && pieces->count > 1)
		qsort(pieces->items, pieces->count, sizeof(Piece), restore_compare_pieces);
	return status;
}

/* Build rc->bundle from the pieces as if they had been read. QC_DAMAGED unless it is whole. */
static QcStatus
restore_make_bundle(QcRecovery *rc, const Pieces *pieces, uint64_t seq, QcWhole *whole, QcError *err)
{
	QcBundleState state;
	const char *why;
	uint32_t	log_index = 0;
	QcStatus	status = QC_OK;

	qc_assert(pieces->count > 0);
	qc_bundle_clear(&rc->bundle, seq);
	for (uint32_t i = 0; i < pieces->count && status == QC_OK; i++)
	{
		const Piece *piece = &pieces->items[i];
		QcRecord	record;

		log_index += i > 0 && piece->log != pieces->items[i - 1].log;
		status = qc_record_decode(piece->bytes, piece->size, &record, err);
		if (status == QC_OK)
			status = qc_bundle_add(&rc->bundle, log_index, piece->log, &record, piece->place.file,
								   piece->place.position, err);
	}
	if (status != QC_OK)
		return status;
	qc_bundle_sort(&rc->bundle);
	status = qc_bundle_judge(rc, &state, whole, &why, err);
	if (status == QC_OK && state != QC_BUNDLE_WHOLE)
		status = restore_malformed(seq, why == NULL ? "its epoch has ended" : why, err);
	return status;
}

/* Create the logs of the entry's new queues, which a backup may lack. */
static QcStatus
restore_make_logs(QcRecovery *rc, const QcEntry *entry, QcError *err)
{
	QcReader	r = entry->effects;
	QcEffect	effect;
	QcStatus	status;

	qc_assert_exclusive(rc->r->st);
	while ((status = qc_effect_get(&r, &effect, err)) == QC_OK)
	{
		uint64_t	log = effect.u.queue_create.log;

		if (effect.kind != QC_EFFECT_QUEUE_CREATE || qc_log_by_id(rc->r->st, log) != NULL)
			continue;
		status = qc_log_create_files(rc->r->files, log, QC_EXTEND_MIN, err);
		if (status == QC_OK)
			status = qc_recover_add_tail(rc, log, false, 1, QC_FILE_HEADER_SIZE, err);
		if (status != QC_OK)
			return status;
		if (qc_log_add(rc->r->st, log, 1, QC_FILE_HEADER_SIZE, QC_EXTEND_MIN, false) == NULL)
			return qc_error_set(err, QC_FULL, "qlog.state_memory is full");
	}
	return status == QC_END ? QC_OK : status;
}

/* Take credit for one record, extending its log as needed. */
static QcStatus
restore_make_room(QcRecovery *rc, QcLog *log, uint64_t size, QcError *err)
{
	QcRecover  *r = rc->r;
	QcExtend	extend;
	QcStatus	status;

	qc_assert(size <= r->segment_size / 2);
	while (qc_log_credit(r->st, log, size, size, r->segment_size, &extend) == QC_BUSY)
	{
		status = qc_log_extend_io(r->files, &extend, err);
		if (status != QC_OK)
			return status;
		qc_log_extended(r->st, &extend, r->segment_size);
	}
	return QC_OK;
}

/* Write a placed record with its file's salt, preceded by the header if it begins the file. */
static QcStatus
restore_write_piece(QcRecovery *rc, const Piece *piece, uint64_t seq, QcError *err)
{
	QcFiles    *files = rc->r->files;
	QcFileHeader header = {piece->place.file, seq, qc_file_salt(rc->r->st->directory_id, piece->log, piece->place.file)};
	uint8_t		encoded[QC_FILE_HEADER_SIZE];
	uint8_t		begin[QC_RECORD_HEADER_SIZE];
	QcIoSlice	slices[3] = {{encoded, sizeof(encoded)}, {begin, sizeof(begin)},
		{piece->bytes + sizeof(begin), piece->size - sizeof(begin)}};
	int			first = piece->place.rolled ? 0 : 1;
	uint64_t	position = piece->place.position - (first == 0 ? QC_FILE_HEADER_SIZE : 0);
	char		path[QC_PATH_MAX];
	QcHandle	handle;
	QcStatus	status = qc_files_get(files, piece->log, piece->place.file, true, &handle, err);
	int			error;

	qc_assert(piece->place.position >= QC_FILE_HEADER_SIZE);
	if (status == QC_OK && first != 0)
		status = qc_files_salt(files, piece->log, piece->place.file, &header.salt, err);
	if (status != QC_OK)
		return status;
	memcpy(begin, piece->bytes, sizeof(begin));
	qc_record_salt(begin, header.salt);
	qc_file_header_encode(encoded, &header);
	error = files->io->write(files->io->context, handle, slices + first, 3 - first, position);
	if (error == 0)
		return QC_OK;
	qc_path_file(path, files->layout, piece->log, piece->place.file, "qlog");
	return qc_error_sys(err, error, path, "could not write log file");
}

/* Place the pieces and write them directly to their logs, noting the files to sync. */
static QcStatus
restore_append_pieces(QcRecovery *rc, Pieces *pieces, uint64_t seq, QcError *err)
{
	QcStatus	status = QC_OK;

	qc_assert(seq == rc->r->st->seq + 1);
	for (uint32_t i = 0; i < pieces->count && status == QC_OK; i++)
	{
		Piece	   *piece = &pieces->items[i];
		QcLog	   *log = qc_log_by_id(rc->r->st, piece->log);
		QcLogTail  *tail = qc_recover_tail(rc, piece->log);

		if (log == NULL || tail == NULL)
			return restore_malformed(seq, "it names a log that does not exist", err);
		if (piece->size > rc->r->segment_size / 2)
			return restore_malformed(seq, "a record is larger than half a log file", err);
		status = restore_make_room(rc, log, piece->size, err);
		if (status != QC_OK)
			return status;
		piece->place = qc_log_place(rc->r->st, log, piece->size, rc->r->segment_size);
		if (tail->written_first == 0)
			tail->written_first = piece->place.file;
		tail->written_last = piece->place.file;
		status = restore_write_piece(rc, piece, seq, err);
	}
	return status;
}

/* Check, append and apply one carried entry. Nothing is written unless it is whole. */
static QcStatus
restore_entry(QcRecovery *rc, Pieces *pieces, const QcStashEntry *stashed, QcError *err)
{
	QcEntry		entry;
	QcWhole		whole;
	QcStatus	status = restore_collect_pieces(pieces, stashed, &entry, err);

	qc_assert(stashed->seq >= rc->r->end);
	if (status == QC_OK)
		status = restore_make_bundle(rc, pieces, stashed->seq, &whole, err);
	if (status == QC_OK)
		status = restore_make_logs(rc, &entry, err);
	if (status == QC_OK)
		status = restore_append_pieces(rc, pieces, stashed->seq, err);

	/* Build the bundle again, now with the places that the memory index needs. */
	if (status == QC_OK)
		status = restore_make_bundle(rc, pieces, stashed->seq, &whole, err);
	if (status == QC_OK)
		status = qc_recover_apply(rc, &whole, err);
	rc->r->restored += status == QC_OK;
	return status;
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
	uint32_t	n;
	QcStatus	status = qc_decisions_ordered(rc, items, VOID_DECISIONS, &n, err);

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
restore_void_entry(QcRecovery *rc, Pieces *pieces, uint64_t first, uint64_t last, QcError *err)
{
	uint8_t		record[QC_RECORD_HEADER_SIZE + VOID_PAYLOAD];
	QcVoid		range = {first, last - first + 1};
	QcWriter	w;
	QcWhole		whole;
	QcStatus	status;

	qc_assert(rc->r->end <= first && first <= last);
	if (QC_MUTATED(QC_MUTANT_VOID_RANGE_LONG))
		range.count++;
	qc_writer_init(&w, record + QC_RECORD_HEADER_SIZE, VOID_PAYLOAD);
	status = restore_put_void(rc, &range, &w, err);
	if (status != QC_OK)
		return status;
	qc_record_seal_entry(record, w.len, first, 1, restore_epoch_of_gap(rc->r->st), rc->r->st->last_created_at);
	pieces->count = 0;
	status = restore_add_piece(pieces, 0, record, (uint32_t) (QC_RECORD_HEADER_SIZE + w.len), 0, err);
	if (status == QC_OK)
		status = restore_append_pieces(rc, pieces, first, err);
	if (status == QC_OK)
		status = restore_make_bundle(rc, pieces, first, &whole, err);
	if (status == QC_OK)
		status = qc_recover_apply(rc, &whole, err);
	if (status == QC_OK)
		rc->r->voided += range.count;
	return status;
}

/*
 * Find the last seq to restore or void: the highest of a barrier or carried entry, or 0. Returns
 * QC_DAMAGED if the logs lack a committed referenced entry, unless allow_gap or salvage permits
 * it.
 */
static QcStatus
restore_find_last(QcRecovery *rc, uint64_t *last, QcError *err)
{
	qc_assert(rc->r->end > rc->r->mark);
	*last = rc->stash.told;
	for (uint32_t i = 0; i < rc->stash.count; i++)
	{
		const QcStashEntry *entry = &rc->stash.entries[i];

		if (entry->seq < rc->r->end)
			continue;
		if (entry->wal.flags & QC_ENTRY_CARRIED)
			*last = entry->seq > *last ? entry->seq : *last;
		else if (!entry->committed)
			continue;
		else if (!rc->r->allow_gap && rc->r->given_seq == 0)
			return qc_error_at(err, QC_DAMAGED, QC_STASH_PATH, UINT64_MAX,
							   "entry %" PRIu64 " of a committed transaction is missing from the "
							   "logs and too large for the WAL to carry it", entry->seq);
	}
	return QC_OK;
}

/* Sync all files to which restored or void entries were written. */
static QcStatus
restore_sync_written(QcRecovery *rc, QcError *err)
{
	QcStatus	status = QC_OK;

	for (uint32_t i = 0; i < rc->nlogs && status == QC_OK; i++)
	{
		QcLogTail  *tail = &rc->logs[i];

		for (uint64_t file = tail->written_first; file != 0 && file <= tail->written_last &&
			 status == QC_OK; file++)
		{
			QcDirtyFile dirty = {tail->log, file};

			status = qc_ring_sync_file(rc->r->files, &dirty, err);
		}
	}
	return status;
}

/* Advance *at to the stash's next carried entry above the state's seq. Returns it, or NULL. */
static const QcStashEntry *
restore_next_carried(const QcRecovery *rc, uint32_t *at)
{
	qc_assert(*at <= rc->stash.count);
	for (; *at < rc->stash.count; (*at)++)
	{
		const QcStashEntry *entry = &rc->stash.entries[*at];

		if (entry->seq > rc->r->st->seq && (entry->wal.flags & QC_ENTRY_CARRIED))
			return entry;
	}
	return NULL;
}

QcStatus
qc_recover_restore(QcRecovery *rc, QcError *err)
{
	Pieces		pieces = {0, 0, NULL, NULL};
	uint32_t	at = 0;
	uint64_t	last;
	QcStatus	status = restore_find_last(rc, &last, err);

	assert(rc->r->st->seq + 1 == rc->r->end);
	while (rc->r->st->seq < last && status == QC_OK)
	{
		const QcStashEntry *stashed = restore_next_carried(rc, &at);
		uint64_t	seq = rc->r->st->seq + 1;

		rc->r->changed = true;
		if (stashed != NULL && stashed->seq == seq)
			status = restore_entry(rc, &pieces, stashed, err);
		else
			status = restore_void_entry(rc, &pieces, seq, stashed == NULL ? last : stashed->seq - 1, err);
		if (status == QC_OK)
			status = qc_recover_tick(rc, "restore", rc->r->st->seq, last, err);
	}
	free(pieces.items);
	free(pieces.stubs);
	return status == QC_OK ? restore_sync_written(rc, err) : status;
}
