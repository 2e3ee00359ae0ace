/*
 * sleeper.c
 *		The rows of one sleeper, and loading a checkpoint with sleepers (sleeper.h).
 *
 * Rows are kept as pairs of strings, the key and the value. rows_load.c makes the objects.
 */
#include "core/checkpoint/sleeper.h"

#include <inttypes.h>

#include "core/apply/catalog.h"
#include "core/base/mutant.h"
#include "core/checkpoint/rows.h"
#include "core/delivery/purge.h"
#include "core/delivery/ready.h"
#include "core/state/share.h"
#include "core/state/sleep.h"

/* Sizes and offsets in the values of rows (rows_put.h). */
#define PARTITION_QUEUE_AT	1
#define PARTITION_NAME_AT	30
#define PARTITION_BYTES		78	/* of a named partition, without its name, raises and ranges */
#define RAISE_BYTES			9
#define RANGE_BYTES			22
#define CURSOR_BYTES		21	/* without flights */

/* One row of a sleeper. */
typedef struct SleeperRow
{
	QcStr		key;
	QcStr		value;
} SleeperRow;

static bool
sleeper_next_row(QcReader *rows, SleeperRow *row)
{
	row->key.bytes = qc_get_str16(rows, &row->key.len);
	row->value.bytes = qc_get_str16(rows, &row->value.len);
	return !rows->bad;
}

/* A QcRowVisitor that appends the row to a QcWriter. Returns QC_END if no plain partition has such a row. */
static QcStatus
sleeper_keep_row(void *context, const uint8_t *key, size_t key_len, const uint8_t *value, size_t value_len,
				 QcError *err)
{
	QcWriter   *rows = context;

	(void) err;
	if (key[0] == QC_ROW_CURSOR ? key_len != 17 || value_len != CURSOR_BYTES :
		key_len != 9 || value_len < PARTITION_BYTES || value_len > QC_SLEEPER_BYTES)
		return QC_END;
	qc_put_str16(rows, key, key_len);
	qc_put_str16(rows, value, value_len);
	return rows->full ? QC_END : QC_OK;
}

static QcStatus
sleeper_read_kind(const QcSleepHost *host, uint8_t kind, uint64_t id, QcWriter *rows, QcError *err)
{
	uint8_t		prefix[9] = {kind};

	qc_store_u64(prefix + 1, __builtin_bswap64(id));
	return host->read(host->context, prefix, sizeof(prefix), sleeper_keep_row, rows, err);
}

static QcStatus
sleeper_misfit(uint64_t id, QcError *err)
{
	return qc_error_at(err, QC_DAMAGED, "store/data.mdb", UINT64_MAX,
					   "the checkpoint lacks the rows of sleeping partition %" PRIu64, id);
}

QcStatus
qc_sleeper_read(const QcSleepHost *host, uint64_t id, QcWriter *rows, QcError *err)
{
	QcStatus	status = sleeper_read_kind(host, QC_ROW_PARTITION, id, rows, err);

	if (status == QC_OK)
		status = sleeper_read_kind(host, QC_ROW_CURSOR, id, rows, err);
	return status == QC_END ? sleeper_misfit(id, err) : status;
}

/* Check that the rows fit the record of the sleeper, and count their objects by class. */
static bool
sleeper_measure(QcState *st, uint64_t id, QcReader rows, uint32_t n[QC_CLASS_COUNT])
{
	const QcQueue *queue = qc_partition_queue(st, id);
	SleeperRow	row;
	uint16_t	name_len;
	uint32_t	without_ranges;

	if (!sleeper_next_row(&rows, &row) || row.key.bytes[0] != QC_ROW_PARTITION ||
		qc_load_u64(row.value.bytes + PARTITION_QUEUE_AT) != queue->id)
		return false;
	name_len = qc_load_u16(row.value.bytes + PARTITION_NAME_AT);
	without_ranges = PARTITION_BYTES + (uint32_t) name_len;
	if (row.value.bytes[0] == QC_ROW_VERSION_4_0 && row.value.len > without_ranges)
	{
		n[QC_CLASS_RAISE] = row.value.bytes[PARTITION_NAME_AT + 2 + name_len];
		without_ranges += 1 + n[QC_CLASS_RAISE] * RAISE_BYTES;
	}
	if (row.value.len < without_ranges || (row.value.len - without_ranges) % RANGE_BYTES != 0)
		return false;
	n[QC_CLASS_PARTITION] = n[qc_mem_name_class(name_len)] = 1;
	n[QC_CLASS_PENDING] = (row.value.len - without_ranges) / RANGE_BYTES;
	for (; sleeper_next_row(&rows, &row); n[QC_CLASS_CURSOR]++)
	{
		if (qc_group_listed(st, queue, qc_row_id(row.key.bytes + 9)) == NULL)
			return false;
	}
	return n[QC_CLASS_CURSOR] >= qc_sleeper_backlogs(st, id);
}

/* Make sure that these objects can be allocated in this hold. */
static bool
sleeper_has_room(QcMem *mem, const uint32_t n[QC_CLASS_COUNT], QcUrgency urgency)
{
	int			granted = 0;

	while (granted < QC_CLASS_COUNT && (n[granted] == 0 || qc_mem_credit(mem, (QcClass) granted, n[granted], urgency)))
		granted++;
	for (int i = 0; i < granted; i++)
	{
		if (n[i] > 0)
			qc_mem_uncredit(mem, (QcClass) i, n[i]);
	}
	return granted == QC_CLASS_COUNT;
}

/* Make the objects of these rows. *partition is set by its own row, and is not linked yet. */
static QcStatus
sleeper_load_rows(QcState *st, QcPartition **partition, QcReader rows, QcError *err)
{
	SleeperRow	row;
	QcStatus	status = QC_OK;

	while (status == QC_OK && sleeper_next_row(&rows, &row))
		status = qc_rows_load_unlinked(st, partition, row.key.bytes, row.key.len, row.value.bytes, row.value.len, err);
	return status;
}

/* Count the messages of a roused partition, and offer them. The sums of its queue and groups include them already. */
static void
sleeper_derive(QcState *st, QcPartition *partition)
{
	partition->visible = qc_partition_all(st, partition);
	for (QcCursor *cursor = QC_AT(st, QcCursor, partition->cursors); cursor != NULL; cursor = QC_AT(st, QcCursor, cursor->next))
	{
		qc_cursor_set_nready(st, cursor, qc_partition_count(st, partition, cursor->fetch));
		QC_AT(st, QcGroup, cursor->group)->noffered -= cursor->nready;
		qc_cursor_refresh(st, cursor);
	}
}

QcStatus
qc_sleeper_install(QcState *st, uint64_t id, QcReader rows, QcUrgency urgency, QcError *err)
{
	uint32_t	n[QC_CLASS_COUNT] = {0};
	uint64_t	seq = qc_sleep_chunk_of(st, id)->seq;
	QcDemand	demand = {.queue = qc_partition_queue(st, id), .kind = QC_HOLDS_PARTITIONS, .bytes = QC_SHARE_PARTITION};
	QcPartition *partition = NULL;
	QcStatus	status;

	qc_assert_exclusive(st);
	if (!sleeper_measure(st, id, rows, n))
		return sleeper_misfit(id, err);
	if (urgency > QC_URGENCY_LAST_RESORT && !qc_share_admits(st, &demand))
		return qc_share_refuse(st, &demand, err);
	if (!sleeper_has_room(&st->mem, n, urgency))
		return qc_error_set(err, QC_FULL, "qlog.state_memory is full, %" PRIu64 " kB would be enough for this",
							qc_mem_needed(&st->mem, n, urgency) / 1024);
	qc_sleep_leave(st, id);
	status = sleeper_load_rows(st, &partition, rows, err);
	assert(status == QC_OK);
	qc_partition_link(st, partition);
	QC_AT(st, QcQueue, partition->queue)->npartitions--;	/* loading has counted it again */
	partition->flags |= QC_PARTITION_SLEPT;
	partition->used = 1;
	if (partition->start == partition->next)
		partition->idle_seq = seq;
	if (!qc_partition_stale(st, partition))
		sleeper_derive(st, partition);
	qc_evict_tell_groups(st, partition, false);
	if (st->retain_queue == partition->queue && st->retain_partition == 0)
		st->retain_partition = QC_REF(st, partition);
	st->sleep.idle_laps = 0;
	return status;
}

/* ---- the start ---- */

void
qc_sleeper_expect_deltas(QcState *st, uint32_t unfolded)
{
	st->copies = st->copies_stored = st->sleep.unfolded = unfolded;
}

static bool
sleeper_kind_is_unfolded(const QcSleepHost *host, uint8_t kind, uint64_t id)
{
	uint8_t		prefix[9] = {kind};

	qc_store_u64(prefix + 1, __builtin_bswap64(id));
	return host->is_unfolded(host->context, prefix, sizeof(prefix));
}

/* If a delta changes the rows of a loaded partition, count it as dumped for the newest one. It then stays awake until the fold. */
static void
sleeper_note_unfolded(QcState *st, QcPartition *partition)
{
	if (sleeper_kind_is_unfolded(st->sleep.host, QC_ROW_PARTITION, partition->id) ||
		(sleeper_kind_is_unfolded(st->sleep.host, QC_ROW_CURSOR, partition->id) && !QC_MUTATED(QC_MUTANT_BEGINS_UNFOLDED)))
		partition->dirty.copy = (uint32_t) st->copies_stored;
}

/*
 * If a named partition is plain, load its cursors ahead of their turn, count its messages and evict it.
 * Returns QC_END, without a change, if it is not.
 */
static QcStatus
sleeper_begin_asleep(QcState *st, QcPartition *partition, QcError *err)
{
	uint8_t		bytes[QC_SLEEP_CURSORS * (2 + 17 + 2 + CURSOR_BYTES)];
	QcWriter	w;
	QcReader	rows;
	QcStatus	status;

	qc_writer_init(&w, bytes, sizeof(bytes));
	status = qc_evict_is_possible(st, partition) ? sleeper_read_kind(st->sleep.host, QC_ROW_CURSOR, partition->id, &w, err) : QC_END;
	qc_reader_init(&rows, bytes, w.len);
	if (status == QC_OK)
		status = sleeper_load_rows(st, &partition, rows, err);
	if (status != QC_OK)
		return status;
	(void) qc_rows_derive_partition(st, partition, 0, 0);
	return qc_evict_unlinked(st, partition) ? QC_OK : qc_error_set(err, QC_FULL, QC_ROWS_NO_MEMORY);
}

/*
 * Put the partition of the previous row to sleep, or else link it. Only now is it known whether a
 * block follows, which would keep it resident.
 */
static QcStatus
sleeper_finish_loading(QcState *st, bool has_block, QcError *err)
{
	QcPartition *partition = QC_AT(st, QcPartition, st->sleep.loading);
	QcStatus	status = QC_END;

	st->sleep.loading = 0;
	if (partition == NULL)
		return QC_OK;
	if (partition->flags & QC_PARTITION_NAMED)
	{
		st->sleep.active = true;
		status = has_block ? QC_END : sleeper_begin_asleep(st, partition, err);
	}
	if (status != QC_END)
		return status;
	qc_partition_link(st, partition);
	return QC_OK;
}

/* Bring a partition back if a later row shows that it is not plain after all. */
static QcStatus
sleeper_load_again(QcState *st, uint64_t id, QcError *err)
{
	uint8_t		bytes[QC_SLEEPER_BYTES];
	QcWriter	w;
	QcReader	rows;
	QcStatus	status;

	if (!qc_partition_sleeps(st, id))
		return QC_OK;
	qc_writer_init(&w, bytes, sizeof(bytes));
	status = qc_sleeper_read(st->sleep.host, id, &w, err);
	qc_reader_init(&rows, bytes, w.len);
	return status == QC_OK ? qc_sleeper_install(st, id, rows, QC_URGENCY_REPLAYS, err) : status;
}

QcStatus
qc_sleeper_load(void *state, const uint8_t *key, size_t key_len, const uint8_t *value, size_t value_len,
				QcError *err)
{
	QcState    *st = state;
	QcPartition *partition = NULL;
	QcStatus	status = sleeper_finish_loading(st, qc_row_is_block(key, key_len), err);

	if (status != QC_OK || (key_len == 17 && key[0] == QC_ROW_CURSOR && qc_partition_sleeps(st, qc_row_id(key + 1))))
		return status;
	status = qc_rows_load_unlinked(st, &partition, key, key_len, value, value_len, err);
	st->sleep.loading = QC_REF(st, partition);

	/* A partition without a name row is dumped again before it can sleep. */
	if (status == QC_OK && st->sleep.unfolded > 0 && partition != NULL && (partition->flags & QC_PARTITION_NAMED))
		sleeper_note_unfolded(st, partition);
	return status;
}

QcStatus
qc_sleeper_loaded(QcState *st, int64_t now, int64_t monotonic, QcError *err)
{
	QcStatus	status = sleeper_finish_loading(st, false, err);

	for (const QcUnsettled *entry = QC_AT(st, QcUnsettled, st->unsettled.head); entry != NULL;
		 entry = QC_AT(st, QcUnsettled, entry->all.next))
	{
		for (QcRef ref = entry->items; ref != 0 && status == QC_OK; ref = QC_AT(st, QcUnsettledItem, ref)->next)
			status = sleeper_load_again(st, qc_item_partition(QC_AT(st, QcUnsettledItem, ref)), err);
	}
	return status == QC_OK ? qc_rows_loaded(st, now, monotonic, err) : status;
}
