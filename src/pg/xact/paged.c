/*
 * paged.c
 *		Arrays that move to a temporary file if they outgrow their memory.
 *
 * An array holds either the work that a transaction has staged for its commit, or the rows of a
 * scan. Only the array of a scan has scan_memory set.
 */
#include "pg/xact/paged.h"

#include "commands/tablespace.h"
#include "miscadmin.h"
#include "port/pg_bitutils.h"
#include "utils/resowner.h"

#include "pg/base/compat.h"
#include "pg/base/settings.h"
#include "pg/xact/arena.h"
#include "pg/xact/spill.h"

#define FIRST_ELEMENTS 4
#define PAGE_BYTES 8192			/* at most; a page holds a power of two of elements */
#define MEMORY_SHARE 8			/* an array may use this fraction of qlog.transaction_memory */
#define SCAN_BYTES_MAX (256 * 1024 * 1024)	/* work_mem may exceed what palloc allows */

/* The page that one part of an array's memory holds. */
typedef struct PagedSlot
{
	uint32		page;			/* NO_PAGE after a failed read */
	bool		dirty;
} PagedSlot;

#define NO_PAGE PG_UINT32_MAX

/* The file of an array. Page p can only be in slot p modulo nslots. */
typedef struct PagedCache
{
	File		file;
	uint32		npages;			/* the length of the file */
	uint32		page_elements;
	uint32		nslots;
	MemoryContextCallback at_scan_end;
	LocalTransactionId scan_transaction;
	PagedSlot	slots[FLEXIBLE_ARRAY_MEMBER];
} PagedCache;

/* Return the memory context for the array: that of its scan, or that of the staged work. */
static MemoryContext
paged_memory(const QlogPaged *array)
{
	return array->scan_memory != NULL ? array->scan_memory : qlog_stage_context();
}

/* Return how many bytes of memory the array may use before it moves to a temporary file. */
static size_t
paged_limit(const QlogPaged *array)
{
	if (array->scan_memory != NULL)
		return Min((size_t) work_mem * 1024, SCAN_BYTES_MAX);
	return qlog_transaction_memory_bytes() / MEMORY_SHARE;
}

/* Double the memory of an array that has no file. Returns false if that would exceed its limit. */
static bool
paged_grow(QlogPaged *array, size_t size)
{
	size_t		used = array->direct * size;

	if (array->bytes == NULL)
	{
		array->bytes = MemoryContextAllocZero(paged_memory(array), FIRST_ELEMENTS * size);
		array->direct = FIRST_ELEMENTS;
		return true;
	}
	if (2 * used > paged_limit(array))
		return false;
	array->bytes = repalloc(array->bytes, 2 * used);
	memset(array->bytes + used, 0, used);
	array->direct *= 2;
	return true;
}

/* The reset callback of a scan's memory context: close the temporary file of the scan's array. */
static void
paged_close_scan_file(void *arg)
{
	const PagedCache *cache = arg;

	/*
	 * If the transaction that opened the file has ended, the file is closed already. An abort may
	 * free the scan's memory only after that.
	 */
	if (cache->scan_transaction == QLOG_MY_LXID)
		FileClose(cache->file);
}

/*
 * Open the temporary file for the array of a scan, and have it closed when `scan_memory` is reset.
 */
static void
paged_open_scan_file(PagedCache *cache, MemoryContext scan_memory)
{
	ResourceOwner caller = CurrentResourceOwner;

	/* The top transaction must own the file, because a cursor can outlive a savepoint. */
	PrepareTempTablespaces();
	CurrentResourceOwner = TopTransactionResourceOwner;
	cache->file = OpenTemporaryFile(false);
	CurrentResourceOwner = caller;

	cache->scan_transaction = QLOG_MY_LXID;
	cache->at_scan_end = (MemoryContextCallback) {.func = paged_close_scan_file, .arg = cache};
	MemoryContextRegisterResetCallback(scan_memory, &cache->at_scan_end);
}

/* Give the array a file. Its memory becomes the cache, and holds the first pages. */
static void
paged_begin_cache(QlogPaged *array, size_t size)
{
	uint32		page_elements = pg_prevpower2_32((uint32) (PAGE_BYTES / size));
	uint32		nslots = array->direct / page_elements;
	PagedCache *cache = MemoryContextAlloc(paged_memory(array), sizeof(PagedCache) + nslots * sizeof(PagedSlot));

	Assert(nslots > 0 && nslots * page_elements == array->direct);
	if (array->scan_memory != NULL)
		paged_open_scan_file(cache, array->scan_memory);
	else
		cache->file = qlog_spill_open_file();
	cache->npages = 0;
	cache->page_elements = page_elements;
	cache->nslots = nslots;
	for (uint32 i = 0; i < nslots; i++)
		cache->slots[i] = (PagedSlot) {i, true};
	array->cache = cache;
	array->direct = 0;
}

/* Put another page into a slot, whose memory is `bytes`. The old page stays if it cannot be written. */
static void
paged_replace(PagedCache *cache, PagedSlot *slot, char *bytes, size_t len, uint32 page)
{
	CHECK_FOR_INTERRUPTS();
	if (slot->dirty)
	{
		qlog_spill_write(cache->file, bytes, len, (uint64) slot->page * len);
		cache->npages = Max(cache->npages, slot->page + 1);
	}
	*slot = (PagedSlot) {NO_PAGE, false};
	if (page >= cache->npages)
		memset(bytes, 0, len);
	else
		qlog_spill_read(cache->file, bytes, len, (uint64) page * len);
	slot->page = page;
}

void *
qlog_paged_fetch(QlogPaged *array, size_t size, uint64 number, bool change)
{
	PagedCache *cache;
	uint32		page;
	PagedSlot  *slot;
	char	   *bytes;

	Assert(CritSectionCount == 0);
	while (array->cache == NULL)
	{
		if (!paged_grow(array, size))
			paged_begin_cache(array, size);
		else if (number < array->direct)
			return array->bytes + number * size;
	}
	cache = array->cache;
	page = (uint32) (number / cache->page_elements);
	slot = &cache->slots[page % cache->nslots];
	bytes = array->bytes + (slot - cache->slots) * cache->page_elements * size;
	if (slot->page != page)
		paged_replace(cache, slot, bytes, cache->page_elements * size, page);
	slot->dirty |= change;
	return bytes + number % cache->page_elements * size;
}

void
qlog_paged_free(QlogPaged *array)
{
	QlogPaged	old = *array;

	Assert(array->scan_memory == NULL);
	memset(array, 0, sizeof(*array));
	if (old.bytes != NULL)
		pfree(old.bytes);
	if (old.cache == NULL)
		return;
	FileClose(old.cache->file);
	pfree(old.cache);
}
