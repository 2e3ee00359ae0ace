/*
 * rows.c
 *		Dumping the state into checkpoint rows (rows.h). rows_load.c reads the same fields back.
 *
 * Dumping needs the exclusive state lock. Values are written straight into the batch, and their
 * length is patched in afterwards. If the batch overflows, its writer only sets `full`, which the
 * public functions check.
 */
#include "core/checkpoint/rows.h"

#include <assert.h>
#include <string.h>
#include <stddef.h>

#include "core/format/effect.h"

#include "core/base/mutant.h"
#include "core/state/acked.h"

/* The source and the destination of a dump. */
typedef struct Dump
{
	QcState    *st;
	QcWriter   *batch;
} Dump;

static void
rows_store_be64(uint8_t *at, uint64_t value)
{
	for (int i = 0; i < 8; i++)
		at[i] = (uint8_t) (value >> (56 - 8 * i));
}

/* The key of a row: its kind and up to two ids. */
typedef struct Key
{
	uint8_t		kind;
	uint8_t		nids;
	uint64_t	id1;
	uint64_t	id2;
} Key;

#define KEY_MAX 17
#define AHEAD_ROW_BYTES 128		/* per row of a slice, on average */

static uint16_t
rows_encode_key(uint8_t out[KEY_MAX], const Key *key)
{
	qc_assert(key->nids <= 2);
	out[0] = key->kind;
	rows_store_be64(out + 1, key->id1);
	rows_store_be64(out + 9, key->id2);
	return (uint16_t) (1 + 8 * key->nids);
}

/* Begin a row whose length is not known yet. Returns the value's offset, for rows_end_row. */
static size_t
rows_begin_row(Dump *d, const Key *key)
{
	uint8_t		encoded[KEY_MAX];

	assert(key->kind >= QC_ROW_MARK && key->kind <= QC_ROW_SIDE_ITEM);
	qc_batch_put(d->batch, encoded, rows_encode_key(encoded, key), NULL, 0);
	qc_put_u8(d->batch, QC_ROW_VERSION);
	return d->batch->len - 1;
}

/* Patch the length of the finished value into the head of its row. */
static void
rows_end_row(Dump *d, const Key *key, size_t value_at)
{
	size_t		head = value_at - (size_t) (1 + 8 * key->nids) - QC_BATCH_HEAD_SIZE;

	qc_assert(d->batch->full || value_at < d->batch->len);
	/* u8 op, u16 key length, u32 value length */
	if (!d->batch->full)
		qc_store_u32(d->batch->buf + head + 3, (uint32_t) (d->batch->len - value_at));
}

static void
rows_put_name(Dump *d, QcRef name, uint16_t len)
{
	qc_put_str16(d->batch, qc_name_at(d->st, name), len);
}

static void
rows_put_clock(QcWriter *w, const QcClock *clock)
{
	qc_put_u64(w, (uint64_t) clock->back_at);
	qc_put_u64(w, (uint64_t) clock->back_us);
	qc_put_u64(w, (uint64_t) clock->wrong_from);
	qc_put_u64(w, (uint64_t) clock->behind_from);
	qc_put_u64(w, (uint64_t) clock->behind_to);
	qc_put_u64(w, (uint64_t) clock->ahead_at);
	qc_put_u64(w, (uint64_t) clock->run_from);
}

/*
 * Dump the row of the state as a whole: seq, next ids, epochs, recently acknowledged leases and
 * clock. Every checkpoint rewrites it. Needs the state lock.
 */
static void
rows_dump_mark(Dump *d)
{
	QcState    *st = d->st;
	QcWriter   *w = d->batch;
	Key			key = {QC_ROW_MARK, 0, 0, 0};
	size_t		at = rows_begin_row(d, &key);

	qc_assert_locked(st);
	qc_assert(st->nepochs <= QC_EPOCHS_MAX);
	qc_put_u64(w, st->seq);
	qc_put_u64(w, st->directory_id);
	qc_put_u64(w, st->next_queue_id);
	qc_put_u64(w, st->next_partition_id);
	qc_put_u64(w, st->confirmed_seq);
	qc_put_u64(w, st->commit_lsn);
	qc_put_u64(w, (uint64_t) st->last_created_at);
	qc_put_u32(w, st->nepochs);
	for (uint32_t i = 0; i < st->nepochs; i++)
	{
		qc_put_u64(w, st->epochs[i].epoch);
		qc_put_u64(w, st->epochs[i].first_seq);
		qc_put_u32(w, st->epochs[i].timeline);
	}
	qc_put_u32(w, qc_acked_count_stored(st));
	for (uint32_t i = 0; i < qc_acked_count_stored(st); i++)
	{
		const QcAckedLease *acked = qc_acked_stored(st, i);

		qc_put_u64(w, acked->lease);
		qc_put_u64(w, acked->queue);
		qc_put_u32(w, acked->count);
	}
	rows_put_clock(w, &st->clock);
	rows_end_row(d, &key, at);
}

static Key
rows_log_key(QcState *st, QcRef ref)
{
	return (Key) {QC_ROW_LOG, 1, QC_AT(st, QcLog, ref)->id, 0};
}

static void
rows_put_log(Dump *d, QcRef ref)
{
	const QcLog *log = QC_AT(d->st, QcLog, ref);

	qc_assert_locked(d->st);
	qc_put_u64(d->batch, log->file);
	qc_put_u64(d->batch, log->tail);
}

static Key
rows_queue_key(QcState *st, QcRef ref)
{
	return (Key) {QC_ROW_QUEUE, 1, QC_AT(st, QcQueue, ref)->id, 0};
}

static void
rows_put_volume(QcWriter *w, const QcVolume *volume)
{
	qc_put_u64(w, volume->count);
	qc_put_u64(w, volume->bytes);
}

static void
rows_put_options(Dump *d, const QcOptions *options)
{
	QcWriter	w;
	uint8_t		bytes[QC_OPTIONS_ENCODED_MAX];

	qc_writer_init(&w, bytes, sizeof(bytes));
	qc_options_put(&w, options);
	qc_put_str16(d->batch, bytes, w.len);
}

/* Encode an ACL: the number of grants, then each grant. Needs the state lock. */
static void
rows_put_grants(Dump *d, QcRef first, uint32_t ngrants)
{
	qc_assert_locked(d->st);
	qc_put_u32(d->batch, ngrants);
	for (QcRef ref = first; ref != 0; ref = QC_AT(d->st, QcGrant, ref)->next)
	{
		const QcGrant *grant = QC_AT(d->st, QcGrant, ref);

		qc_put_u32(d->batch, grant->grantee);
		qc_put_u32(d->batch, grant->grantor);
		qc_put_u32(d->batch, grant->privileges);
	}
}

/* Encode a queue's definition and counters for load_queue. Needs the state lock. */
static void
rows_put_queue(Dump *d, QcRef ref)
{
	QcQueue    *queue = QC_AT(d->st, QcQueue, ref);
	QcWriter   *w = d->batch;

	qc_assert_locked(d->st);
	qc_put_u32(w, queue->database);
	qc_put_u32(w, queue->owner);
	qc_put_u64(w, queue->log_id);
	qc_put_u64(w, queue->default_partition_id);
	qc_put_u64(w, (uint64_t) queue->created_at);
	qc_put_u8(w, queue->state);
	qc_put_u8(w, queue->damaged);
	qc_put_u64(w, queue->damage_file);
	qc_put_u64(w, queue->damage_position);
	qc_put_u64(w, queue->pushed - queue->recounted);
	qc_put_u64(w, queue->popped);
	qc_put_u64(w, queue->acked);
	qc_put_u64(w, queue->nacked);
	qc_put_u64(w, queue->expired);
	qc_put_u64(w, queue->dead);
	qc_put_u64(w, (uint64_t) queue->last_push);
	qc_put_u64(w, (uint64_t) queue->last_pop);
	rows_put_name(d, queue->name, queue->name_len);
	rows_put_options(d, &queue->options);
	qc_put_u8(w, queue->flags);
	qc_put_u64(w, queue->altered_seq);
	rows_put_grants(d, queue->grants, queue->ngrants);
	qc_put_u32(w, queue->next_group);
	qc_put_u32(w, queue->purges);
	qc_put_u64(w, (uint64_t) queue->last_dedup);
	qc_put_u64(w, queue->deduplicated);
	qc_put_u64(w, queue->dropped);
	rows_put_volume(w, &queue->sides);
	qc_put_u64(w, queue->pushed_count);
	qc_put_u64(w, queue->pushed_bytes);
	qc_put_u64(w, queue->unread);
	rows_put_volume(w, &queue->kept);
	qc_put_u64(w, queue->first_position);
}

/* The key of a group. A deleted group keeps its queue's id, as the queue may be freed first. */
static Key
rows_group_key(QcState *st, QcRef ref)
{
	const QcGroup *group = QC_AT(st, QcGroup, ref);
	bool		deleted = (group->dirty.flags & QC_DIRTY_DELETED) != 0;

	return (Key)
	{
		QC_ROW_GROUP, 2,
			deleted ? group->deleted_queue_id : QC_AT(st, QcQueue, group->queue)->id, group->id
	};
}

/* Encode a group's definition and counters for load_group. Needs the state lock. */
static void
rows_put_group(Dump *d, QcRef ref)
{
	const QcGroup *group = QC_AT(d->st, QcGroup, ref);

	qc_assert_locked(d->st);
	qc_assert(group->state <= QC_GROUP_DEAD);
	qc_put_u8(d->batch, group->start);
	qc_put_u64(d->batch, (uint64_t) group->start_at);
	qc_put_u64(d->batch, group->dead_partition);
	rows_put_name(d, group->name, group->name_len);
	qc_put_u8(d->batch, group->state);
	qc_put_u64(d->batch, group->acked);
	qc_put_u64(d->batch, group->redelivered);
	qc_put_u64(d->batch, (uint64_t) group->last_pop);
	rows_put_volume(d->batch, &group->volume);
}

static Key
rows_partition_key(QcState *st, QcRef ref)
{
	return (Key) {QC_ROW_PARTITION, 1, QC_AT(st, QcPartition, ref)->id, 0};
}

/*
 * Encode a partition. Its aborted ranges (tag 1) and pending appends (tag 2) form a list that ends
 * with tag 0. Needs the state lock.
 */
static void
rows_put_partition(Dump *d, QcRef ref)
{
	QcState    *st = d->st;
	QcPartition *partition = QC_AT(st, QcPartition, ref);
	QcWriter   *w = d->batch;

	qc_assert_locked(st);
	qc_put_u64(w, QC_AT(st, QcQueue, partition->queue)->id);
	qc_put_u8(w, partition->side);
	qc_put_u32(w, partition->group);
	qc_put_u64(w, partition->next);
	qc_put_u64(w, partition->stable);
	rows_put_name(d, partition->name, partition->name_len);
	for (QcRef r = partition->aborted.head; r != 0; r = QC_AT(st, QcAbortedRange, r)->next)
	{
		qc_put_u8(w, 1);
		qc_put_u64(w, QC_AT(st, QcAbortedRange, r)->first);
		qc_put_u32(w, QC_AT(st, QcAbortedRange, r)->count);
		qc_put_u8(w, QC_AT(st, QcAbortedRange, r)->gone);
		qc_put_u64(w, (uint64_t) QC_AT(st, QcAbortedRange, r)->at);
	}
	for (QcRef r = partition->pending.head; r != 0;
		 r = QC_AT(st, QcPending, r)->of_partition.next)
	{
		const QcPending *pending = QC_AT(st, QcPending, r);

		qc_put_u8(w, 2);
		qc_put_u64(w, pending->seq);
		qc_put_u64(w, pending->first);
		qc_put_u32(w, pending->count);
		qc_put_u8(w, pending->settled);
		qc_put_u64(w, pending->bytes);
	}
	qc_put_u8(w, 0);
	qc_put_u64(w, QC_MUTATED(QC_MUTANT_RETAIN_LOST) ? 0 : partition->start);
	qc_put_u32(w, partition->purges);
	qc_put_u64(w, partition->bytes);
	qc_put_u64(w, (uint64_t) partition->last_push);
}

static Key
rows_lease_key(QcState *st, QcRef ref)
{
	return (Key) {QC_ROW_LEASE, 1, QC_AT(st, QcLease, ref)->id, 0};
}

/* Encode a lease without its flights, which are in the cursors' rows. Needs the state lock. */
static void
rows_put_lease(Dump *d, QcRef ref)
{
	QcLease    *lease = QC_AT(d->st, QcLease, ref);
	QcWriter   *w = d->batch;

	qc_assert_locked(d->st);
	qc_put_u64(w, QC_AT(d->st, QcQueue, lease->queue)->id);
	qc_put_u64(w, QC_AT(d->st, QcGroup, lease->group)->id);
	qc_put_u64(w, (uint64_t) lease->lease_us);
	qc_put_u64(w, (uint64_t) lease->leased_at);
	qc_put_u64(w, lease->pin_seq);
	qc_put_u8(w, lease->committed != 0);
	qc_put_u32(w, lease->taken);
	qc_put_u32(w, lease->acked);
	qc_put_u64(w, lease->delivered);
}

/* Can flight b extend the run that ends with flight a? */
static bool
rows_same_run(const QcFlight *a, const QcFlight *b)
{
	return b->position == a->position + 1 && b->lease == a->lease && b->attempt == a->attempt &&
		b->cause == a->cause && b->spared == a->spared && b->alone == a->alone &&
		b->state == a->state && (b->state != QC_FLIGHT_WAITING || b->due == a->due);
}

/*
 * The key of a cursor. A deleted cursor may outlive its partition and group, so it keeps their ids
 * in `fetch` and `nflights`. Needs the state lock.
 */
static Key
rows_cursor_key(QcState *st, QcRef ref)
{
	const QcCursor *cursor = QC_AT(st, QcCursor, ref);

	qc_assert_locked(st);
	if (cursor->dirty.flags & QC_DIRTY_DELETED)
		return (Key) {QC_ROW_CURSOR, 2, cursor->fetch, cursor->nflights};
	return (Key)
	{
		QC_ROW_CURSOR, 2, QC_AT(st, QcPartition, cursor->partition)->id,
			QC_AT(st, QcGroup, cursor->group)->id
	};
}

/*
 * Encode a cursor with its flights. Consecutive flights that differ only in position form one run,
 * and a count of 0 ends the runs. Needs the state lock.
 */
static void
rows_put_cursor(Dump *d, QcRef ref)
{
	QcState    *st = d->st;
	QcCursor   *cursor = QC_AT(st, QcCursor, ref);
	QcWriter   *w = d->batch;
	QcFlight   *flight;

	qc_assert_locked(st);
	qc_assert((cursor->dirty.flags & QC_DIRTY_DELETED) == 0);
	qc_put_u64(w, cursor->fetch);
	flight = QC_AT(st, QcFlight, cursor->flights.head);
	while (flight != NULL)
	{
		const QcFlight *first = flight;
		uint32_t	count = 1;
		QcFlight   *next;

		while ((next = QC_AT(st, QcFlight, flight->of_cursor.next)) != NULL && rows_same_run(flight, next))
		{
			flight = next;
			count++;
		}
		qc_put_u32(w, count);
		qc_put_u64(w, first->position);
		qc_put_u64(w, first->lease == 0 ? 0 : QC_AT(st, QcLease, first->lease)->id);
		qc_put_u32(w, first->attempt);
		qc_put_u64(w, first->state == QC_FLIGHT_WAITING ? (uint64_t) first->due : 0);
		qc_put_u8(w, first->cause);
		qc_put_u8(w, first->spared);
		qc_put_u8(w, first->alone);
		flight = next;
	}
	qc_put_u32(w, 0);
	qc_put_u64(w, cursor->sought);
}

static Key
rows_unsettled_key(QcState *st, QcRef ref)
{
	return (Key) {QC_ROW_UNSETTLED, 1, QC_AT(st, QcUnsettled, ref)->seq, 0};
}

/* Encode the new definition that an unsettled entry gives to a queue. */
static void
rows_put_alter(Dump *d, uint64_t queue, const QcAlter *alter)
{
	qc_put_u8(d->batch, 3);
	qc_put_u64(d->batch, queue);
	qc_put_u32(d->batch, alter->owner);
	qc_put_u8(d->batch, alter->flags);
	rows_put_name(d, alter->name, alter->name_len);
	rows_put_options(d, &alter->options);
	rows_put_grants(d, alter->grants, alter->ngrants);
}

/*
 * Encode an unsettled entry. The partitions of its appends (tag 1), its items (tag 2) and its new
 * queue definitions (tag 3) form a list that ends with tag 0. Needs the state lock.
 */
static void
rows_put_unsettled(Dump *d, QcRef ref)
{
	QcState    *st = d->st;
	QcUnsettled *unsettled = QC_AT(st, QcUnsettled, ref);
	QcWriter   *w = d->batch;

	qc_assert_locked(st);
	qc_put_u64(w, unsettled->xid);
	qc_put_u64(w, unsettled->lsn);
	qc_put_u8(w, unsettled->decided);
	qc_put_u8(w, unsettled->carried);
	for (QcRef r = unsettled->pendings; r != 0; r = QC_AT(st, QcPending, r)->of_unsettled)
	{
		qc_put_u8(w, 1);
		qc_put_u64(w, QC_AT(st, QcPartition, QC_AT(st, QcPending, r)->partition)->id);
	}
	for (QcRef r = unsettled->items; r != 0; r = QC_AT(st, QcUnsettledItem, r)->next)
	{
		const QcUnsettledItem *item = QC_AT(st, QcUnsettledItem, r);

		if (item->kind == QC_UNSETTLED_QUEUE_ALTER)
		{
			rows_put_alter(d, item->partition, QC_AT(st, QcAlter, item->alter));
			continue;
		}
		qc_put_u8(w, 2);
		qc_put_u8(w, (uint8_t) item->kind);
		qc_put_u64(w, item->lease);
		qc_put_u64(w, item->partition);
		qc_put_u64(w, item->first);
		qc_put_u32(w, item->count);
		qc_put_u32(w, item->group);
		qc_put_u64(w, item->delivered);
		qc_put_u64(w, item->side_item == 0 ? 0 :
				   QC_AT(st, QcPartition, QC_AT(st, QcSideItem, item->side_item)->side)->id);
	}
	qc_put_u8(w, 0);
}

/* The key of a side item. A deleted item keeps the id of its side queue in `target`. */
static Key
rows_side_item_key(QcState *st, QcRef ref)
{
	const QcSideItem *item = QC_AT(st, QcSideItem, ref);
	bool		deleted = (item->dirty.flags & QC_DIRTY_DELETED) != 0;

	return (Key)
	{
		QC_ROW_SIDE_ITEM, 2,
			deleted ? item->target : QC_AT(st, QcPartition, item->side)->id, item->position
	};
}

/* Encode a delayed message or dead letter; only the latter has attempts. Needs the state lock. */
static void
rows_put_side_item(Dump *d, QcRef ref)
{
	QcState    *st = d->st;
	QcSideItem *item = QC_AT(st, QcSideItem, ref);
	QcWriter   *w = d->batch;

	qc_assert_locked(st);
	qc_assert((item->dirty.flags & QC_DIRTY_DELETED) == 0);
	qc_put_u8(w, item->state);
	qc_put_u8(w, item->reason);
	qc_put_u64(w, item->target);
	qc_put_u64(w, item->origin);
	qc_put_u32(w, QC_AT(st, QcPartition, item->side)->side == QC_SIDE_DEAD ? item->attempt : 0);
	qc_put_u32(w, item->hash);
}

/* How the objects of a class are written, in the order in which their rows can be loaded. */
typedef struct RowType
{
	QcClass		class;
	Key			(*key) (QcState *st, QcRef ref);	/* must also work for deleted objects */
	void		(*put) (Dump *d, QcRef ref);
} RowType;

static const RowType row_types[] = {
	{QC_CLASS_LOG, rows_log_key, rows_put_log},
	{QC_CLASS_QUEUE, rows_queue_key, rows_put_queue},
	{QC_CLASS_GROUP, rows_group_key, rows_put_group},
	{QC_CLASS_PARTITION, rows_partition_key, rows_put_partition},
	{QC_CLASS_LEASE, rows_lease_key, rows_put_lease},
	{QC_CLASS_CURSOR, rows_cursor_key, rows_put_cursor},
	{QC_CLASS_UNSETTLED, rows_unsettled_key, rows_put_unsettled},
	{QC_CLASS_SIDE_ITEM, rows_side_item_key, rows_put_side_item},
};

#define ROW_TYPES (sizeof(row_types) / sizeof(row_types[0]))

static bool
rows_is_deleted(QcState *st, const RowType *type, QcRef ref)
{
	return (qc_dirty_of(st, type->class, ref)->flags & QC_DIRTY_DELETED) != 0;
}

/*
 * Does the object get a row? Only a log that no queue has used yet gets none: after a crash it is
 * an unfinished creation. A log whose queues are gone keeps a row as long as it exists, even if no
 * checkpoint knew it, because a start from a snapshot may need it. Needs the state lock.
 */
static bool
rows_should_store(QcState *st, const RowType *type, QcRef ref)
{
	const QcLog *log;

	qc_assert_locked(st);
	if (type->class != QC_CLASS_LOG)
		return type->class != QC_CLASS_UNSETTLED || !QC_MUTATED(QC_MUTANT_MARK_PAST_UNDECIDED);
	log = QC_AT(st, QcLog, ref);
	return qc_log_stays(st->shards, log->id) || log->nqueues > 0 ||
		(log->dirty.flags & QC_DIRTY_STORED) != 0 || log->dropped_seq != 0;
}

/* Add the object's row to the batch, or the deletion of its key. Needs the state lock. */
static void
rows_dump_object(Dump *d, const RowType *type, QcRef ref)
{
	Key			key = type->key(d->st, ref);
	uint8_t		encoded[KEY_MAX];
	size_t		at;

	qc_assert_locked(d->st);
	if (rows_is_deleted(d->st, type, ref))
		qc_batch_delete(d->batch, encoded, rows_encode_key(encoded, &key));
	else if (rows_should_store(d->st, type, ref))
	{
		at = rows_begin_row(d, &key);
		type->put(d, ref);
		rows_end_row(d, &key, at);
	}
}

/* Dump either the deleted or the live objects of all dirty lists. Needs the state lock. */
static void
rows_dump_lists(Dump *d, bool deleted)
{
	QcState    *st = d->st;

	qc_assert(st->pass.phase == 0);
	for (size_t i = 0; i < ROW_TYPES; i++)
	{
		const RowType *type = &row_types[i];

		for (QcRef ref = st->dirty[type->class]; ref != 0 && !d->batch->full;
			 ref = qc_dirty_of(st, type->class, ref)->next)
		{
			if (rows_is_deleted(st, type, ref) == deleted)
				rows_dump_object(d, type, ref);
		}
	}
}

/*
 * Mark a dumped object as clean, or free it if it was deleted. The caller has taken it off its
 * dirty list and holds the state lock exclusively.
 */
static void
rows_finish_object(QcState *st, const RowType *type, QcRef ref)
{
	QcDirty    *dirty = qc_dirty_of(st, type->class, ref);

	assert(st->ndirty > 0);
	qc_assert_exclusive(st);
	st->ndirty--;
	if (dirty->flags & QC_DIRTY_DELETED)
	{
		qc_mem_free(&st->mem, type->class, ref);
		return;
	}
	dirty->flags = rows_should_store(st, type, ref) ? QC_DIRTY_STORED : 0;
	dirty->next = 0;
}

/* Empty a dirty list whose objects are all in the batch. Needs the exclusive state lock. */
static void
rows_clear_list(QcState *st, const RowType *type)
{
	QcRef		ref = st->dirty[type->class];

	qc_assert_exclusive(st);
	st->dirty[type->class] = 0;
	while (ref != 0)
	{
		QcRef		next = qc_dirty_of(st, type->class, ref)->next;

		rows_finish_object(st, type, ref);
		ref = next;
	}
}

/* ---- ahead of the copy ---- */

/*
 * The phases of a pass. Objects that were deleted before the pass go first, because a new object
 * in the same pass may have the same key. An object that is deleted during the pass needs no such
 * care: any successor with its key belongs to the next pass.
 */
#define PASS_DELETED	1
#define PASS_ALL		2

/* End any pass, returning its objects to the dirty lists. Needs the exclusive state lock. */
static void
rows_abandon_pass(QcState *st)
{
	qc_assert_exclusive(st);
	for (size_t i = 0; i < ROW_TYPES && st->pass.phase != 0; i++)
	{
		QcClass		class = row_types[i].class;
		QcRef		ref = st->pass.rows[class];
		QcDirty    *last;

		if (ref == 0)
			continue;
		while ((last = qc_dirty_of(st, class, ref))->next != 0)
			ref = last->next;
		last->next = st->dirty[class];

		st->dirty[class] = st->pass.rows[class];
		st->pass.rows[class] = 0;
	}
	st->pass.phase = 0;
}

/* Move on to the next class of objects or, after the last class, to the next phase. */
static void
rows_next_type(QcRowsPass *pass)
{
	qc_assert(pass->phase == PASS_DELETED || pass->phase == PASS_ALL);
	pass->before = 0;
	if (++pass->type < ROW_TYPES)
		return;
	pass->type = 0;
	pass->phase = pass->phase == PASS_DELETED ? PASS_ALL : 0;
}

/*
 * Take one step of the pass: move to the next list, skip a live object during PASS_DELETED, or
 * dump and unlink an object. Returns false and changes nothing if the row does not fit the batch.
 * Needs the exclusive state lock.
 */
static bool
rows_pass_step(Dump *d)
{
	QcState    *st = d->st;
	QcRowsPass *pass = &st->pass;
	const RowType *type = &row_types[pass->type];
	QcRef	   *at = pass->before == 0 ? &pass->rows[type->class] :
		&qc_dirty_of(st, type->class, pass->before)->next;
	QcRef		ref = *at;
	size_t		begin = d->batch->len;

	qc_assert(pass->phase != 0 && pass->type < ROW_TYPES);
	if (ref == 0)
	{
		rows_next_type(pass);
		return true;
	}
	if (pass->phase == PASS_DELETED && !rows_is_deleted(st, type, ref))
	{
		pass->before = ref;
		return true;
	}
	rows_dump_object(d, type, ref);
	if (d->batch->full)
	{
		d->batch->full = false;
		d->batch->len = begin;
		return false;
	}
	*at = qc_dirty_of(st, type->class, ref)->next;
	rows_finish_object(st, type, ref);
	return true;
}

QcStatus
qc_rows_ahead(QcState *st, QcWriter *batch, uint32_t max_rows, QcError *err)
{
	Dump		d = {st, batch};
	size_t		enough = batch->len + (size_t) max_rows * AHEAD_ROW_BYTES;

	qc_assert_exclusive(st);
	st->pass.begun = 1;
	if (st->pass.phase == 0)
	{
		/* A new pass takes over the dirty lists. */
		memcpy(st->pass.rows, st->dirty, sizeof(st->dirty));
		memset(st->dirty, 0, sizeof(st->dirty));
		st->pass.phase = PASS_DELETED;
		st->pass.type = 0;
		st->pass.before = 0;
	}
	for (uint32_t i = 0; i < max_rows && batch->len < enough && st->pass.phase != 0; i++)
	{
		if (!rows_pass_step(&d))
			return qc_error_set(err, QC_SHORT, "checkpoint batch is too small");
	}
	return st->pass.phase == 0 ? QC_END : QC_OK;
}

/* ---- the copy ---- */

uint64_t
qc_rows_estimate(const QcState *st)
{
	qc_assert_locked(st);
	return 16384 + (uint64_t) st->ndirty * 300 + (uint64_t) st->nunsettled * 300;
}

QcStatus
qc_rows_dump(QcState *st, QcWriter *batch, QcRowsMark *mark, QcError *err)
{
	Dump		d = {st, batch};
	size_t		begin = batch->len;

	qc_assert_exclusive(st);
	mark->seq = st->seq;
	mark->commit_lsn = st->commit_lsn;
	if (st->ndirty == 0 && st->seq == st->checkpoint_seq && begin == 0)
		return QC_END;
	rows_abandon_pass(st);
	rows_dump_mark(&d);

	/* Deletions come first, because a new object may have the same key. */
	rows_dump_lists(&d, true);
	rows_dump_lists(&d, false);
	if (batch->full)
	{
		batch->full = false;
		batch->len = begin;
		return qc_error_set(err, QC_SHORT, "checkpoint batch is too small");
	}
	for (size_t i = 0; i < ROW_TYPES; i++)
		rows_clear_list(st, &row_types[i]);
	assert(st->ndirty == 0);
	st->pass.begun = 0;
	mark->copy = ++st->copies;
	return QC_OK;
}

void
qc_rows_stored(QcState *st, const QcRowsMark *mark)
{
	qc_assert_exclusive(st);
	st->checkpoint_seq = mark->seq;
	st->copies_stored = mark->copy;
}

uint64_t
qc_rows_stamp(const QcState *st)
{
	qc_assert_locked(st);
	return st->copies + 1;
}

bool
qc_rows_is_stored(const QcState *st, uint64_t stamp)
{
	qc_assert_locked(st);
	return st->copies_stored >= stamp ||
		(st->ndirty == 0 && st->pass.begun == 0 && st->copies == st->copies_stored &&
		 st->seq == st->checkpoint_seq);
}
