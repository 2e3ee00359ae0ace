/*
 * bundle.c
 *		Collecting the records of one seq into a bundle, and checking that they form a whole entry.
 *
 * An entry is whole if exactly the logs that it names have a part, and the parts agree. The log
 * with the lowest id holds the entry record, and the others hold stubs with its digest. All have
 * the same epoch and number of copies. Each log has exactly the message records that the append
 * effects name, in order and without a gap in positions.
 *
 * The list of epochs also lives here, because parts of an epoch that had ended are ignored. Both
 * passes and restore.c call this file.
 */
#include "core/recover/recover_int.h"

#include <assert.h>
#include <stdckdint.h>
#include <stdlib.h>
#include <string.h>

#include "core/base/search.h"

/* ---- collecting ---- */

void
qc_bundle_clear(QcBundle *bundle, uint64_t seq)
{
	bundle->seq = seq;
	bundle->nparts = bundle->nrecords = bundle->nbytes = 0;
}

/* Return the last part if it is this log's and has no closing record yet; otherwise add one. */
static QcStatus
bundle_current_part(QcBundle *bundle, uint32_t log_index, uint64_t log, QcBundlePart **part, QcError *err)
{
	QcBundlePart *last = bundle->nparts == 0 ? NULL : &bundle->parts[bundle->nparts - 1];
	QcStatus	status;

	qc_assert(bundle->nparts <= bundle->cap_parts);
	if (last == NULL || last->log_index != log_index || last->end != QC_KIND_PAD)
	{
		status = qc_array_grow(&bundle->parts, &bundle->cap_parts, bundle->nparts + 1,
							   sizeof(QcBundlePart), err);
		if (status != QC_OK)
			return status;
		last = &bundle->parts[bundle->nparts++];

		memset(last, 0, sizeof(*last));
		last->log = log;
		last->log_index = log_index;
		last->record = bundle->nrecords;
		last->end = QC_KIND_PAD;
	}
	*part = last;

	return QC_OK;
}

QcStatus
qc_recover_frames(QcRecovery *rc, const QcRecord *record, QcReader *frames, QcError *err)
{
	size_t		size = record->payload_len;
	QcStatus	status = record->compressed ? qc_record_raw_size(record, &size, err) : QC_OK;

	qc_assert(record->count > 0);
	if (status == QC_OK && record->compressed &&
		(status = qc_array_grow(&rc->unpacked, &rc->cap_unpacked, (uint32_t) size, 1, err)) == QC_OK)
		status = qc_record_unpack(record, rc->unpacked, size, err);
	if (status == QC_OK)
		qc_reader_init(frames, record->compressed ? rc->unpacked : record->payload, size);
	return status;
}

bool
qc_recover_frames_have_dedups(QcReader frames, uint32_t count)
{
	QcMessage	message;

	for (uint32_t i = 0; i < count; i++)
	{
		if (qc_frame_get(&frames, &message, NULL) != QC_OK || message.dedup_len > 0)
			return true;
	}
	return false;
}

/* May a message of the record have a dedup id? If it cannot be read, the rebuild of the ids reports that. */
static bool
bundle_may_have_dedups(QcRecovery *rc, const QcRecord *record)
{
	QcReader	frames;
	QcError		ignored;

	return qc_recover_frames(rc, record, &frames, &ignored) != QC_OK || qc_recover_frames_have_dedups(frames, record->count);
}

/* Add the positions and the place of a message record to the bundle's last part. */
static QcStatus
bundle_add_message(QcRecovery *rc, QcBundlePart *part, const QcRecord *record, uint64_t file,
				   uint64_t position, QcError *err)
{
	QcBundle   *bundle = &rc->bundle;

	/* Only an entry that is about to be applied matters, and a follower enters the ids itself. */
	bool		dedups = rc->replaying && !rc->folding && bundle->seq > rc->r->st->seq && bundle_may_have_dedups(rc, record);
	QcStatus	status = qc_array_grow(&bundle->records, &bundle->cap_records,
									   bundle->nrecords + 1, sizeof(QcBundleRecord), err);

	qc_assert(part->record + part->nrecords == bundle->nrecords);
	qc_assert(part->end == QC_KIND_PAD);
	if (status != QC_OK)
		return status;
	bundle->records[bundle->nrecords++] = (QcBundleRecord)
	{
		record->partition, record->first, record->count, record->len + 4, file, position, dedups
	};
	part->nrecords++;
	return QC_OK;
}

QcStatus
qc_bundle_add(QcRecovery *rc, uint32_t log_index, uint64_t log, const QcRecord *record,
			  uint64_t file, uint64_t position, QcError *err)
{
	QcBundle   *bundle = &rc->bundle;
	QcBundlePart *part;
	QcStatus	status = bundle_current_part(bundle, log_index, log, &part, err);

	if (status == QC_OK && record->count > 0)
		status = bundle_add_message(rc, part, record, file, position, err);
	if (status != QC_OK)
		return status;
	part->end_file = file;
	part->end_position = position + record->len + 4;
	if (record->kind == QC_KIND_MESSAGES)
		return QC_OK;
	part->end = (uint8_t) record->kind;
	part->copies = record->copies;
	part->epoch = record->epoch;
	part->durable_seq = record->durable_seq;
	part->created_at = record->created_at;
	if (record->kind == QC_KIND_SOLO)
		return QC_OK;
	status = qc_array_grow(&bundle->bytes, &bundle->cap_bytes, bundle->nbytes + record->payload_len,
						   1, err);
	if (status != QC_OK)
		return status;
	part->payload = bundle->nbytes;
	part->payload_len = record->payload_len;
	memcpy(bundle->bytes + bundle->nbytes, record->payload, record->payload_len);
	bundle->nbytes += record->payload_len;
	return QC_OK;
}

/* Order parts by log, and within a log by their place. */
static int
bundle_compare_parts(const void *a, const void *b)
{
	const QcBundlePart *left = a;
	const QcBundlePart *right = b;

	if (left->log != right->log)
		return left->log < right->log ? -1 : 1;
	if (left->end_file != right->end_file)
		return left->end_file < right->end_file ? -1 : 1;
	return left->end_position < right->end_position ? -1 : 1;
}

void
qc_bundle_sort(QcBundle *bundle)
{
	if (bundle->nparts > 1)
		qsort(bundle->parts, bundle->nparts, sizeof(QcBundlePart), bundle_compare_parts);
}

/* ---- epochs ---- */

QcStatus
qc_epochs_reset(QcRecovery *rc, QcError *err)
{
	const QcState *st = rc->r->st;
	QcStatus	status = qc_array_grow(&rc->epochs.rows, &rc->epochs.cap, st->nepochs + 1,
									   sizeof(QcEpochRow), err);

	qc_assert(st->nepochs <= QC_EPOCHS_MAX);
	if (status != QC_OK)
		return status;
	memcpy(rc->epochs.rows, st->epochs, st->nepochs * sizeof(QcEpochRow));
	rc->epochs.count = st->nepochs;
	return QC_OK;
}

QcStatus
qc_epochs_add(QcRecovery *rc, uint64_t epoch, uint64_t first_seq, QcError *err)
{
	QcEpochList *list = &rc->epochs;
	QcStatus	status;

	qc_assert(list->count <= list->cap);
	for (uint32_t i = 0; i < list->count; i++)
		if (list->rows[i].epoch == epoch)
			return QC_OK;
	status = qc_array_grow(&list->rows, &list->cap, list->count + 1, sizeof(QcEpochRow), err);
	if (status != QC_OK)
		return status;

	while (list->count > 0 && list->rows[list->count - 1].first_seq >= first_seq)
		list->count--;
	list->rows[list->count++] = (QcEpochRow)
	{
		epoch, first_seq, 0, 0
	};
	return QC_OK;
}

bool
qc_epochs_ended(const QcEpochList *list, uint64_t epoch, uint64_t seq)
{
	for (uint32_t i = 0; i < list->count; i++)
		if (list->rows[i].epoch == epoch)
			return i + 1 < list->count && list->rows[i + 1].first_seq <= seq;
	return false;
}

bool
qc_epochs_live(const QcEpochList *list, uint64_t epoch, uint64_t seq)
{
	for (uint32_t i = 0; i < list->count; i++)
		if (list->rows[i].epoch == epoch)
			return i + 1 == list->count || list->rows[i + 1].first_seq > seq;
	return false;
}

QcStatus
qc_epochs_learn(QcRecovery *rc, const QcEntry *entry, QcError *err)
{
	QcReader	r = entry->effects;
	QcEffect	effect;
	QcStatus	status;

	while ((status = qc_effect_get(&r, &effect, err)) == QC_OK)
	{
		if (effect.kind != QC_EFFECT_EPOCH)
			continue;
		status = qc_epochs_add(rc, effect.u.epoch.epoch, effect.u.epoch.first_seq, err);
		if (status != QC_OK)
			return status;
	}
	return status == QC_END ? QC_OK : status;
}

/* Does the entry of this part begin the epoch that the part belongs to? */
static bool
bundle_begins_epoch(const QcBundle *bundle, const QcBundlePart *part)
{
	QcEntry		entry;
	QcEffect	effect;

	qc_assert(!part->is_void);
	if (part->end != QC_KIND_ENTRY ||
		qc_entry_decode(bundle->bytes + part->payload, part->payload_len, &entry, NULL) != QC_OK)
		return false;
	while (qc_effect_get(&entry.effects, &effect, NULL) == QC_OK)
		if (effect.kind == QC_EFFECT_EPOCH && effect.u.epoch.epoch == part->epoch)
			return true;
	return false;
}

/*
 * Mark the parts of epochs that had ended as void, and return the number of live parts. If parts
 * of several epochs remain and one of them begins its epoch, only that epoch stays live.
 */
static uint32_t
bundle_mark_void_parts(QcRecovery *rc)
{
	QcBundle   *bundle = &rc->bundle;
	const QcBundlePart *first = NULL;
	bool		several = false;
	uint32_t	live = 0;

	qc_assert(bundle->nparts > 0);
	for (uint32_t i = 0; i < bundle->nparts; i++)
	{
		QcBundlePart *part = &bundle->parts[i];

		part->is_void = (part->end == QC_KIND_ENTRY || part->end == QC_KIND_STUB) &&
			qc_epochs_ended(&rc->epochs, part->epoch, bundle->seq);
		if (part->is_void)
			continue;
		several |= first != NULL && first->epoch != part->epoch;
		first = part;
		live++;
	}
	for (uint32_t i = 0; i < bundle->nparts && several; i++)
	{
		if (bundle->parts[i].is_void || !bundle_begins_epoch(bundle, &bundle->parts[i]))
			continue;
		for (uint32_t k = 0; k < bundle->nparts; k++)
		{
			QcBundlePart *other = &bundle->parts[k];

			if (other->is_void || other->epoch == bundle->parts[i].epoch)
				continue;
			other->is_void = true;
			live--;
		}
		break;
	}
	return live;
}

/* ---- judging ---- */

/* The next live part at or after index *i, or NULL. Advances *i past it. */
static QcBundlePart *
bundle_next_live(QcBundle *bundle, uint32_t *i)
{
	qc_assert(*i <= bundle->nparts);
	while (*i < bundle->nparts && bundle->parts[*i].is_void)
		(*i)++;
	return *i < bundle->nparts ? &bundle->parts[(*i)++] : NULL;
}

/* The first live part in this log, or NULL. The parts must be sorted. */
static QcBundlePart *
bundle_live_part(QcBundle *bundle, uint64_t log)
{
	uint32_t	low = QC_LOWER_BOUND(bundle->parts, bundle->nparts, QcBundlePart, log, log);

	while (low < bundle->nparts && bundle->parts[low].log == log && bundle->parts[low].is_void)
		low++;
	return low < bundle->nparts && bundle->parts[low].log == log ? &bundle->parts[low] : NULL;
}

/*
 * Match an append with the next records of its part, which must cover its positions in order. A
 * damaged record can replace a missing one, as a hole of unknown size.
 */
static bool
bundle_match_append(const QcBundle *bundle, QcBundlePart *part, const QcAppend *append)
{
	uint64_t	position = append->first;
	uint64_t	end = append->first + append->count;
	bool		hole = false;

	qc_assert(part->log == append->log && !part->is_void);
	qc_assert(part->matched <= part->nrecords);
	if (append->records == 0 || append->count == 0 || end < append->first)
		return false;
	for (uint32_t k = 0; k < append->records; k++)
	{
		const QcBundleRecord *record = part->matched < part->nrecords ?
			&bundle->records[part->record + part->matched] : NULL;

		if (record != NULL && record->partition == append->partition &&
			record->first >= position && record->count <= end - position &&
			record->first <= end - record->count && (hole || record->first == position))
		{
			position = record->first + record->count;
			part->matched++;
			hole = false;
		}
		else if (part->ndamaged > 0)
		{
			part->ndamaged--;
			hole = true;
		}
		else
			return false;
	}
	return hole || position == end;
}

/*
 * Check that the live parts have exactly the message records that the effects name. Returns NULL
 * if so, and the reason otherwise. *holes is set if some of the records are damaged.
 */
static const char *
bundle_match_records(QcBundle *bundle, const QcEntry *entry, bool *holes)
{
	QcReader	r = entry->effects;
	QcEffect	effect;
	QcBundlePart *part;

	qc_assert(bundle->nparts >= entry->nlogs);
	*holes = false;
	for (uint32_t i = 0; (part = bundle_next_live(bundle, &i)) != NULL;)
	{
		part->matched = 0;
		*holes |= part->ndamaged > 0;
	}
	while (qc_effect_get(&r, &effect, NULL) == QC_OK)
	{
		if (effect.kind != QC_EFFECT_APPEND)
			continue;
		part = bundle_live_part(bundle, effect.u.append.log);
		if (part == NULL)
			return "it appends to a log that it does not name";
		if (!bundle_match_append(bundle, part, &effect.u.append))
			return "a message record is missing";
	}
	for (uint32_t i = 0; (part = bundle_next_live(bundle, &i)) != NULL;)
		if (part->matched != part->nrecords || part->ndamaged != 0)
			return "a message record belongs to no append";
	return NULL;
}

/* Does this part agree with the entry, which is in the part `whole`? */
static bool
bundle_part_agrees(const QcBundle *bundle, const QcBundlePart *part, const QcBundlePart *whole)
{
	QcRecord	stub;

	qc_assert(whole->end == QC_KIND_ENTRY);
	if (part->copies != whole->copies || part->epoch != whole->epoch)
		return false;
	if (part == whole)
		return true;
	if (part->end != QC_KIND_STUB)
		return false;
	memset(&stub, 0, sizeof(stub));
	stub.kind = QC_KIND_STUB;
	stub.payload = bundle->bytes + part->payload;
	stub.payload_len = part->payload_len;
	return qc_record_stub_matches(&stub, bundle->bytes + whole->payload, whole->payload_len);
}

/* Check that exactly the entry's logs have a live part that agrees. Returns NULL or a reason. */
static const char *
bundle_match_parts(QcBundle *bundle, const QcWhole *whole, uint32_t live)
{
	uint32_t	i = 0;

	qc_assert(live > 0 && live <= bundle->nparts);
	if (whole->part->copies != whole->entry.nlogs)
		return "it counts other logs than it names";
	if (live < whole->entry.nlogs)
		return "a part is missing";
	for (uint32_t k = 0; k < whole->entry.nlogs; k++)
	{
		const QcBundlePart *part = bundle_next_live(bundle, &i);

		if (part == NULL || part->log != qc_entry_log(&whole->entry, k))
			return "a part is missing";
		if (part->end == QC_KIND_PAD)
			return "a part has no end";
		if (!bundle_part_agrees(bundle, part, whole->part))
			return "a part does not agree with the others";
	}
	return live == whole->entry.nlogs ? NULL : "a log has a part that the entry does not name";
}

/* The last seq that the entry covers: its own, or the end of its void range; 0 if malformed. */
static uint64_t
bundle_last_seq(uint64_t seq, const QcEntry *entry)
{
	QcReader	r = entry->effects;
	QcEffect	effect;
	uint64_t	last = seq;

	while (qc_effect_get(&r, &effect, NULL) == QC_OK)
	{
		const QcVoid *range = &effect.u.void_range;
		uint64_t	end;

		if (effect.kind != QC_EFFECT_VOID)
			continue;
		if (entry->neffects > 2 || range->first != seq || range->count == 0 ||
			ckd_add(&end, seq, range->count))
			return 0;
		last = end - 1;
	}
	return last;
}

QcStatus
qc_bundle_judge(QcRecovery *rc, QcBundleState *state, QcWhole *whole, const char **why, QcError *err)
{
	QcBundle   *bundle = &rc->bundle;
	uint32_t	live = bundle_mark_void_parts(rc);
	uint32_t	i = 0;
	bool		holes = false;
	QcStatus	status;

	*why = NULL;
	memset(whole, 0, sizeof(*whole));
	whole->part = bundle_next_live(bundle, &i);
	*state = whole->part == NULL ? QC_BUNDLE_VOID : QC_BUNDLE_PARTIAL;
	if (whole->part == NULL)
		return QC_OK;
	if (whole->part->end == QC_KIND_SOLO)
	{
		whole->solo = true;
		whole->last = bundle->seq;
		if (live != 1 || whole->part->nrecords != 1)
			*why = "other records have the seq of a single one";
		else
			*state = QC_BUNDLE_WHOLE;
		return QC_OK;
	}
	if (whole->part->end != QC_KIND_ENTRY)
	{
		*why = "the entry itself is missing";
		return QC_OK;
	}
	status = qc_entry_decode(bundle->bytes + whole->part->payload, whole->part->payload_len,
							 &whole->entry, err);
	if (status == QC_VERSION)
		return status;
	*why = status != QC_OK ? "it is malformed" : bundle_match_parts(bundle, whole, live);
	if (*why == NULL)
		*why = bundle_match_records(bundle, &whole->entry, &holes);
	if (*why == NULL)
	{
		whole->last = bundle_last_seq(bundle->seq, &whole->entry);
		*why = whole->last == 0 ? "it is malformed" : NULL;
	}
	if (*why == NULL)
		*state = holes ? QC_BUNDLE_DAMAGED : QC_BUNDLE_WHOLE;
	return QC_OK;
}

QcEffect
qc_bundle_solo_effect(const QcRecovery *rc, const QcWhole *whole)
{
	const QcBundleRecord *record = &rc->bundle.records[whole->part->record];
	QcEffect	effect;

	assert(whole->solo);
	memset(&effect, 0, sizeof(effect));
	effect.kind = QC_EFFECT_APPEND;
	effect.u.append = (QcAppend)
	{
		record->partition, whole->part->log, record->first, record->count, 1
	};
	return effect;
}
