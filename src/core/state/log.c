/*
 * log.c
 *		Logs: credits, places, rolling, zero-filling.
 */
#include "core/state/log.h"

#include <assert.h>
#include <errno.h>
#include <stddef.h>
#include <stdio.h>
#include <string.h>

#include "core/base/mutant.h"

#define SLICE_BUCKETS 4096		/* that one call of qc_log_ids examines; most are empty */

QcLog *
qc_log_add(QcState *st, uint64_t id, uint64_t file, uint64_t tail, uint64_t allocated,
		   bool credited)
{
	QcRef		ref = qc_mem_take(&st->mem, QC_CLASS_LOG, credited);
	QcLog	   *log = QC_AT(st, QcLog, ref);
	QcRef	   *bucket;

	qc_assert_exclusive(st);
	if (log == NULL)
		return NULL;
	log->id = id;
	log->file = log->last_file = file;
	log->tail = tail;
	log->allocated = log->last_allocated = allocated;
	log->index_file = file;
	log->index_position = tail;
	bucket = qc_table_bucket(st, &st->log_ids, qc_hash_id(id));
	log->id_next = *bucket;
	*bucket = ref;
	st->log_ids.count++;
	log->next = st->logs;
	if (log->next != 0)
		QC_AT(st, QcLog, log->next)->previous = ref;
	st->logs = ref;
	qc_dirty_log(st, log);
	return log;
}

static size_t
log_link_offset(QcLogList list)
{
	qc_assert(list < QC_LOGS_LISTS);
	return offsetof(QcLog, links) + list * sizeof(QcLink);
}

void
qc_log_list(QcState *st, QcLog *log, QcLogList list)
{
	qc_assert_exclusive(st);
	if (log->lists & (1u << list))
		return;
	log->lists |= 1u << list;
	st->nlisted[list]++;
	qc_list_append(st, &st->log_lists[list], QC_REF(st, log), log_link_offset(list));
}

void
qc_log_unlist(QcState *st, QcLog *log, QcLogList list)
{
	if ((log->lists & (1u << list)) == 0)
		return;
	log->lists &= ~(1u << list);
	st->nlisted[list]--;
	qc_list_remove(st, &st->log_lists[list], QC_REF(st, log), log_link_offset(list));
}

void
qc_log_abandon(QcState *st, QcLog *log)
{
	if (qc_log_stays(st->shards, log->id))
		return;
	assert(log->nqueues == 0);
	log->dropped_seq = st->seq > 0 ? st->seq : 1;
	qc_log_unlist(st, log, QC_LOGS_DROPPED);
	qc_log_list(st, log, QC_LOGS_DROPPED);
}

/* Remove a log from the id table and from all lists, and free it. Its index must be empty. */
static void
log_free(QcState *st, QcLog *log)
{
	QcRef		ref = QC_REF(st, log);
	QcRef	   *at = qc_table_bucket(st, &st->log_ids, qc_hash_id(log->id));

	qc_assert_exclusive(st);
	qc_assert(log->nqueues == 0 && log->credit == 0);
	while (*at != ref)
		at = &QC_AT(st, QcLog, *at)->id_next;
	*at = log->id_next;
	st->log_ids.count--;
	if (log->previous == 0)
		st->logs = log->next;
	else
		QC_AT(st, QcLog, log->previous)->next = log->next;
	if (log->next != 0)
		QC_AT(st, QcLog, log->next)->previous = log->previous;
	for (int list = 0; list < QC_LOGS_LISTS; list++)
		qc_log_unlist(st, log, (QcLogList) list);
	assert(log->index.head == 0);
	qc_free_row(st, QC_CLASS_LOG, ref, &log->dirty);
}

uint64_t
qc_log_remove_next(QcState *st)
{
	for (QcLog *log = qc_log_listed(st, QC_LOGS_DROPPED); log != NULL;
		 log = QC_AT(st, QcLog, log->links[QC_LOGS_DROPPED].next))
	{
		uint64_t	id = log->id;

		/* Those behind it were dropped later. */
		if (qc_low_water(st) < log->dropped_seq && !QC_MUTATED(QC_MUTANT_REMOVE_EARLY))
			return 0;

		/* dirty_first belongs to the write lock; a stale read only postpones the removal. */
		if (log->nqueues > 0 || log->credit > 0 || log->dirty_first != 0)
			continue;
		log_free(st, log);
		return id;
	}
	return 0;
}

void
qc_log_removal(QcState *st, bool *waits, bool *ready)
{
	const QcLog *first = qc_log_listed(st, QC_LOGS_DROPPED);
	const QcLog *last = QC_AT(st, QcLog, st->log_lists[QC_LOGS_DROPPED].tail);

	*ready = first != NULL && first->dropped_seq <= qc_low_water(st);
	*waits = last != NULL && last->dropped_seq > qc_low_water(st);
}

uint32_t
qc_log_ids(QcState *st, uint32_t *at, uint64_t *ids, uint32_t max)
{
	const QcRef *buckets = (const QcRef *) ((const uint8_t *) st + st->log_ids.buckets);
	uint32_t	n = 0;

	qc_assert_locked(st);

	/* A bucket is taken whole, so that one number tells where to go on. */
	for (uint32_t end = *at + SLICE_BUCKETS; *at < st->log_ids.nbuckets && *at < end; (*at)++)
	{
		uint32_t	in_bucket = 0;

		for (QcRef ref = buckets[*at]; ref != 0; ref = QC_AT(st, QcLog, ref)->id_next)
			in_bucket++;
		if (n + in_bucket > max && n > 0)
			break;
		for (QcRef ref = buckets[*at]; ref != 0 && n < max; ref = QC_AT(st, QcLog, ref)->id_next)
			ids[n++] = QC_AT(st, QcLog, ref)->id;
	}
	return n;
}

uint64_t
qc_log_file_allocated(const QcLog *log, uint64_t file, uint64_t segment_size)
{
	qc_assert(file >= log->file && file <= log->last_file);
	if (file == log->last_file)
		return log->last_allocated;
	return file == log->file ? log->allocated : segment_size;
}

/* Do all outstanding credits fit into the files ahead, however much each file's end wastes? */
static bool
log_fits_ahead(const QcLog *log, uint64_t credit, uint64_t record, uint64_t segment_size)
{
	uint64_t	room = 0;

	for (uint64_t file = log->file + 1; file <= log->last_file; file++)
	{
		uint64_t	usable = qc_log_file_allocated(log, file, segment_size) - QC_FILE_HEADER_SIZE;

		/* A record that does not fit at the end of this file wastes less than its own size. */
		if (usable >= record)
			room += file == log->last_file ? usable : usable - record;
		if (room >= credit)
			return true;
	}
	return false;
}

static uint64_t
log_clamp(uint64_t value, uint64_t low, uint64_t high)
{
	return value < low ? low : value > high ? high : value;
}

/*
 * Choose the new size of a file that must hold `want` bytes. The file doubles, in steps of 64 KiB
 * to 16 MiB, up to the segment size. extend->least is the smallest size that would do.
 */
static void
log_size_extension(QcExtend *extend, uint64_t want, uint64_t segment_size)
{
	uint64_t	to = extend->from < QC_EXTEND_MIN ? QC_EXTEND_MIN :
		extend->from + log_clamp(extend->from, QC_EXTEND_MIN, QC_EXTEND_MAX);
	uint64_t	least = (want + QC_EXTEND_MIN - 1) / QC_EXTEND_MIN * QC_EXTEND_MIN;

	if (to < least)
		to = least;
	extend->to = to > segment_size ? segment_size : to;
	extend->least = least > segment_size ? segment_size : least;
}

/*
 * Choose the next step towards room for `credit` bytes. Grow the active file if it is the last one
 * and can hold them all. Otherwise grow the last of the following files or, if there is none or it
 * has its full size, create a file. Before that, a queue's small first file grows to hold an
 * ordinary record, or it would be closed empty.
 */
static void
log_plan_extension(const QcLog *log, uint64_t credit, uint64_t segment_size, QcExtend *extend)
{
	extend->log = log->id;
	extend->file = log->last_file;
	extend->from = log->last_allocated;
	extend->create = false;
	if (log->last_file == log->file && log->tail + credit <= segment_size)
		log_size_extension(extend, log->tail + credit, segment_size);
	else if (log->last_file == log->file && log->allocated == QC_FIRST_FILE_SIZE && log->allocated < segment_size)
		log_size_extension(extend, QC_EXTEND_MIN, segment_size);
	else if (log->last_file != log->file && log->last_allocated < segment_size)
		log_size_extension(extend, QC_FILE_HEADER_SIZE + credit, segment_size);
	else
	{
		extend->file = log->last_file + 1;
		extend->from = 0;
		extend->create = true;
		log_size_extension(extend, QC_FILE_HEADER_SIZE + credit, segment_size);
	}
}

QcStatus
qc_log_credit(QcState *st, QcLog *log, uint64_t bytes, uint64_t record, uint64_t segment_size,
			  QcExtend *extend)
{
	uint64_t	credit = log->credit + bytes;
	uint64_t	largest = log->credit > 0 && log->record_max > record ? log->record_max : record;

	qc_assert_exclusive(st);
	assert(record <= segment_size / 2 + QC_FILE_HEADER_SIZE);
	if (log->tail + credit <= log->allocated || log_fits_ahead(log, credit, largest, segment_size))
	{
		log->credit = credit;
		log->record_max = largest;
		return QC_OK;
	}
	log_plan_extension(log, credit, segment_size, extend);
	return QC_BUSY;
}

void
qc_log_uncredit(QcState *st, QcLog *log, uint64_t bytes)
{
	qc_assert_exclusive(st);
	assert(log->credit >= bytes);
	log->credit -= bytes;
}

QcPlace
qc_log_place(QcState *st, QcLog *log, uint64_t size, uint64_t segment_size)
{
	QcPlace		place = {0, 0, false};

	assert(log->credit >= size);
	qc_assert_exclusive(st);
	log->credit -= size;
	while (log->tail + size > log->allocated)
	{
		assert(log->file < log->last_file);
		log->allocated = qc_log_file_allocated(log, log->file + 1, segment_size);
		log->closed_bytes += log->tail;
		log->file++;
		log->tail = QC_FILE_HEADER_SIZE;
		qc_log_list(st, log, QC_LOGS_ROLLED);
	}
	place.rolled = log->tail == QC_FILE_HEADER_SIZE;
	place.file = log->file;
	place.position = log->tail;
	log->tail += size;
	qc_log_list(st, log, QC_LOGS_GROWN);
	qc_dirty_log(st, log);
	return place;
}

bool
qc_log_seal(QcState *st, QcLog *log, uint64_t segment_size)
{
	if (log->tail == QC_FILE_HEADER_SIZE || log->last_file == log->file ||
		!log_fits_ahead(log, log->credit, log->credit > 0 ? log->record_max : 0, segment_size))
		return false;
	log->allocated = qc_log_file_allocated(log, log->file + 1, segment_size);
	log->closed_bytes += log->tail;
	log->file++;
	log->tail = QC_FILE_HEADER_SIZE;
	qc_log_list(st, log, QC_LOGS_ROLLED);
	qc_dirty_log(st, log);
	return true;
}

void
qc_log_extended(QcState *st, const QcExtend *extend, uint64_t segment_size)
{
	QcLog	   *log = qc_log_by_id(st, extend->log);

	qc_assert_exclusive(st);
	(void) segment_size;
	if (log == NULL)
		return;
	if (extend->file > log->last_file)
	{
		assert(extend->file == log->last_file + 1);
		log->last_file = extend->file;
		log->last_allocated = extend->to;
	}
	else if (extend->file == log->last_file && extend->to > log->last_allocated)
		log->last_allocated = extend->to;
	if (extend->file == log->file && extend->to > log->allocated)
		log->allocated = extend->to;
}
