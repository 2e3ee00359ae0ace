/*
 * strip.c
 *		Taking work on queues that do not travel out of an entry that comes from the WAL.
 *
 * One entry may concern queues of both kinds, and then travels whole, because the primary's own
 * recovery needs it. A server writes only the part that fits its state. Its logs can therefore be
 * replayed like any others.
 *
 * A follower (follow.c) has no messages of such queues, so it takes out all work on them. It takes
 * out the work on dropped queues too, because it may have removed their logs already.
 *
 * A start (restore.c) may lack any entry of such a queue before the one that it restores. It keeps
 * the work of transactions, and takes out the upkeep, which presumes all earlier entries.
 */
#include "core/recover/recover_int.h"

#include <stdlib.h>
#include <string.h>

#include "core/base/mutant.h"
#include "core/base/search.h"
#include "core/state/travel.h"

/* Ids of objects that the entry itself creates, and whose messages travel. */
typedef struct Made
{
	uint32_t	count;
	uint32_t	cap;
	uint64_t   *ids;			/* ascending */
} Made;

/* The state, and the objects that it does not know yet. */
typedef struct Strip
{
	QcState    *st;
	bool		follower;
	Made		queues;
	Made		partitions;
} Strip;

static bool
strip_is_made(const Made *made, uint64_t id)
{
	uint32_t	at = qc_lower_bound_u64(made->ids, made->count, id);

	return at < made->count && made->ids[at] == id;
}

/* Does work on this subject belong in the follower's log? Needs the state lock. */
static bool
strip_keeps(const Strip *strip, QcSubject subject)
{
	const QcQueue *queue;

	qc_assert_locked(strip->st);
	if (subject.kind == QC_SUBJECT_SERVER || subject.kind == QC_SUBJECT_CATALOG)
		return true;
	queue = qc_subject_queue(strip->st, subject);
	if (queue != NULL)
		return queue->state != QC_QUEUE_DEAD && qc_queue_travels(strip->st, queue);
	return (subject.kind == QC_SUBJECT_QUEUE && strip_is_made(&strip->queues, subject.id)) ||
		(subject.kind == QC_SUBJECT_PARTITION && strip_is_made(&strip->partitions, subject.id));
}

/*
 * Is this upkeep, which no transaction commits and which may be refused if earlier entries of its
 * queue are missing? Nobody relies on the WAL to keep such an effect on a local queue.
 */
static bool
strip_is_upkeep(QcEffectKind kind)
{
	switch (kind)
	{
		case QC_EFFECT_WATERMARK:
		case QC_EFFECT_GONE:
		case QC_EFFECT_PARTITION_DROP:
		case QC_EFFECT_DELIVER:
		case QC_EFFECT_CANCEL:
		case QC_EFFECT_LOST:
		case QC_EFFECT_REPAIR:
			return true;
		default:
			return false;
	}
}

/* Does the effect belong in this server's log? Needs the state lock. */
static bool
strip_keeps_effect(const Strip *strip, const QcEffect *effect)
{
	const QcQueue *queue;

	if (strip->follower)
		return strip_keeps(strip, qc_effect_subject(effect));
	if (!strip_is_upkeep(effect->kind) || QC_MUTATED(QC_MUTANT_LOCAL_UPKEEP_RESTORED))
		return true;

	/* Whether entries are missing is not asked: a start that is repeated could no longer tell. */
	queue = qc_subject_queue(strip->st, qc_effect_subject(effect));
	return queue == NULL || qc_queue_travels(strip->st, queue);
}

/* Insert an id in order. Ids mostly ascend, and the array has room. */
static void
strip_add_made(Made *made, uint64_t id)
{
	uint32_t	at = qc_lower_bound_u64(made->ids, made->count, id);

	qc_assert(made->count < made->cap);
	memmove(made->ids + at + 1, made->ids + at, (made->count++ - at) * sizeof(uint64_t));
	made->ids[at] = id;
}

/* Note the queue or partition that an effect creates, if its messages travel. Needs the state lock. */
static void
strip_note_made(Strip *strip, const QcEffect *effect)
{
	const QcQueueCreate *create = &effect->u.queue_create;
	QcOptions	options;

	if (effect->kind == QC_EFFECT_PARTITION_CREATE &&
		strip_keeps(strip, (QcSubject) {QC_SUBJECT_QUEUE, effect->u.partition_create.queue}))
		strip_add_made(&strip->partitions, effect->u.partition_create.partition);
	if (effect->kind == QC_EFFECT_QUEUE_CREATE &&
		qc_options_get(create->options.bytes, create->options.len, &options, NULL) == QC_OK &&
		options.value[QC_OPT_REPLICATION] != QC_REPLICATION_NONE)
	{
		strip_add_made(&strip->queues, create->queue);
		strip_add_made(&strip->partitions, create->default_partition);
	}
}

/* Copy the effects that stay, and return their number. Needs the state lock. */
static uint32_t
strip_effects(Strip *strip, const QcEntry *entry, QcWriter *w)
{
	QcReader	r = entry->effects;
	QcEffect	effect;
	uint32_t	n = 0;

	for (QcReader from = r; qc_effect_get(&r, &effect, NULL) == QC_OK; from = r)
	{
		size_t		size = qc_reader_left(&from) - qc_reader_left(&r);

		strip_note_made(strip, &effect);
		if (!strip_keeps_effect(strip, &effect))
			continue;
		qc_put_bytes(w, qc_get_bytes(&from, size), size);
		n++;
	}
	qc_assert(!w->full);
	return n;
}

/* Drop the message records that do not stay. Needs the state lock. */
static void
strip_records(const Strip *strip, QcParcel *parcel)
{
	uint32_t	n = 0;

	qc_assert(parcel->count > 0);
	for (uint32_t i = 0; i < parcel->count; i++)
	{
		const QcRecord *record = &parcel->pieces[i].record;

		if (record->kind != QC_KIND_ENTRY && !strip_keeps(strip, (QcSubject) {QC_SUBJECT_PARTITION, record->partition}))
			continue;
		parcel->pieces[n] = parcel->pieces[i];
		parcel->pieces[n].order = n;
		n++;
	}
	parcel->count = n;
}

QcStatus
qc_parcel_reseal(QcParcel *parcel, const QcWriter *effects, uint32_t neffects, QcError *err)
{
	QcPiece    *last = &parcel->pieces[parcel->count - 1];
	Made		logs = {0};
	QcWriter	head;
	QcStatus	status = qc_array_grow(&logs.ids, &logs.cap, parcel->count, sizeof(uint64_t), err);

	qc_assert(neffects > 0 && last->record.kind == QC_KIND_ENTRY);
	if (status != QC_OK)
		return status;
	for (uint32_t i = 0; i + 1 < parcel->count; i++)
		if (!strip_is_made(&logs, parcel->pieces[i].log))
			strip_add_made(&logs, parcel->pieces[i].log);
	if (logs.count == 0)
		strip_add_made(&logs, 0);
	qc_writer_init(&head, effects->buf - QC_ENTRY_HEAD_SIZE(logs.count), QC_ENTRY_HEAD_SIZE(logs.count));
	qc_entry_put_head(&head, parcel->entry.flags, parcel->entry.durable_seq, parcel->entry.xid, logs.ids, logs.count, neffects);
	last->log = logs.ids[0];
	last->bytes = head.buf - QC_RECORD_HEADER_SIZE;
	qc_record_seal_entry(last->bytes, head.len + effects->len, last->record.seq, logs.count, last->record.epoch, last->record.created_at);
	free(logs.ids);
	status = qc_record_decode(last->bytes, QC_RECORD_HEADER_SIZE + head.len + effects->len, &last->record, err);
	return status == QC_OK ? qc_entry_decode(last->record.payload, last->record.payload_len, &parcel->entry, err) : status;
}

/* All memory is taken beforehand, in one block: the two lists of ids, and the new entry record. */
QcStatus
qc_parcel_strip(QcRecovery *rc, QcError *err)
{
	QcParcel   *parcel = &rc->parcel;
	uint32_t	all = parcel->entry.neffects;
	size_t		before = 2 * (size_t) all * sizeof(uint64_t) + QC_RECORD_HEADER_SIZE + QC_ENTRY_HEAD_SIZE(parcel->count);
	size_t		size = qc_reader_left(&parcel->entry.effects);
	uint64_t   *block = malloc(before + size);
	Strip		strip;
	QcWriter	effects;
	uint32_t	kept;

	qc_assert(parcel->count > 0);
	if (block == NULL)
		return qc_error_no_memory(err);
	free(parcel->stripped);
	parcel->stripped = (uint8_t *) block;
	strip = (Strip)
	{
		rc->r->st, rc->folding,
		{
		0, all, block
		},
		{
		0, all, block + all
		}
	};
	qc_writer_init(&effects, parcel->stripped + before, size);
	qc_recover_lock(rc, true);
	kept = strip_effects(&strip, &parcel->entry, &effects);
	if (strip.follower)
		strip_records(&strip, parcel);
	qc_recover_lock(rc, false);
	if (kept == all)
		return QC_OK;
	if (kept == 0)
		parcel->count = 0;
	return kept == 0 ? QC_OK : qc_parcel_reseal(parcel, &effects, kept, err);
}
