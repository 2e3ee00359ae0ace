/*
 * warm.c
 *		Filling the memory index backwards after a start.
 */
#include "core/read/warm.h"

#include <stdlib.h>

#include "core/delivery/purge.h"
#include "core/read/read_int.h"

#define WANTED_BYTES 65536

bool
qc_warm_wanted(const QcLog *log, QcWarm *warm)
{
	*warm = (QcWarm)
	{
		.log = log->id, .file = log->file, .begin = log->index_position
	};
	return log->nqueues > 0 && log->index_file == log->file &&
		log->index_position >= QC_FILE_HEADER_SIZE + WANTED_BYTES;
}

static int
warm_compare_offsets(const void *a, const void *b)
{
	const QcIdxEntry *x = a;
	const QcIdxEntry *y = b;

	return x->position < y->position ? -1 : x->position > y->position;
}

QcStatus
qc_warm_load(QcWarm *warm, QcReadCache *cache, QcError *err)
{
	QcReadIndex *index = qc_read_slot(cache, warm->log, warm->file);
	QcStatus	status = qc_read_refresh(cache, index, warm->log, warm->file, err);

	qc_assert(warm->entries == NULL && warm->left == 0);

	/*
	 * Damage hides the records behind it, so the others would leave a hole. The readers search
	 * such a file themselves.
	 */
	if (status != QC_OK || index->count == 0 || index->length < warm->begin || index->bad_position < warm->begin)
		return status;
	warm->cache = cache;
	warm->entries = cache->alloc(cache->alloc_context, index->count * sizeof(QcIdxEntry));
	if (warm->entries == NULL)
		return qc_error_no_memory(err);
	for (uint32_t i = 0; i < index->count; i++)
	{
		QcIdxEntry *entry = &warm->entries[warm->left];

		qc_idx_entry_decode(index->bytes + QC_IDX_HEADER_SIZE + (size_t) i * QC_IDX_ENTRY_SIZE, entry);
		if (entry->position < warm->begin)
			warm->left++;
	}
	qsort(warm->entries, warm->left, sizeof(QcIdxEntry), warm_compare_offsets);
	return QC_OK;
}

/* Warming leaves half of the index's memory budget for new records. */
static bool
warm_has_room(const QcState *st)
{
	uint64_t	used;
	uint64_t	limit;

	qc_assert_locked(st);
	qc_mem_usage(&st->mem, QC_BUDGET_INDEX, &used, &limit);
	return used < limit / 2;
}

bool
qc_warm_step(QcState *st, QcWarm *warm, uint32_t n)
{
	QcLog	   *log = qc_log_by_id(st, warm->log);

	qc_assert_exclusive(st);
	if (log == NULL || log->index_file != warm->file || log->index_position != warm->begin ||
		!warm_has_room(st))
		return false;
	while (warm->left > 0 && n-- > 0)
	{
		const QcIdxEntry *entry = &warm->entries[warm->left - 1];
		QcPartition *partition = qc_resident_by_id(st, entry->partition);

		/* No checksum has vouched for the header. */
		if (partition != NULL && QC_AT(st, QcQueue, partition->queue)->log_id != log->id)
			return false;

		/* Skip records whose messages have all been removed. */
		if (partition != NULL && entry->end > qc_partition_start(st, partition) &&
			!qc_index_add_older(st, log, partition, entry->first, entry->count, warm->file,
								entry->position, entry->len + 4))
			return false;
		log->index_position = warm->begin = entry->position;
		warm->left--;
	}
	return warm->left > 0;
}

void
qc_warm_end(QcWarm *warm)
{
	if (warm->entries != NULL)
		warm->cache->release(warm->cache->alloc_context, warm->entries);
	warm->entries = NULL;
	warm->left = 0;
}
