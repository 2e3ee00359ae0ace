/*
 * spool.c
 *		An array with a temporary file behind it (spool.h).
 */
#include "pg/base/spool.h"

#include "commands/tablespace.h"
#include "miscadmin.h"
#include "utils/memutils.h"
#include "utils/resowner.h"
#include "utils/wait_event.h"

#include "pg/base/compat.h"

#define ROOM_FIRST	8
#define PAGE_COUNT	128			/* elements that one read brings */
#define TAIL_MAX	(256 * 1024 * 1024)

QlogSpool *
qlog_spool_make(uint32 size)
{
	QlogSpool  *spool = palloc(sizeof(QlogSpool));

	*spool = (QlogSpool) {.size = size, .memory = CurrentMemoryContext, .room = ROOM_FIRST, .tail = palloc((Size) ROOM_FIRST * size)};
	return spool;
}

/* An abort closes the file by itself, and may free the memory only afterwards. */
static void
spool_close(void *arg)
{
	const QlogSpool *spool = arg;

	if (spool->transaction == QLOG_MY_LXID)
		FileClose(spool->file);
}

/* Move the tail to the file. The whole transaction owns that, because a cursor outlives savepoints. */
static void
spool_write(QlogSpool *spool)
{
	int			bytes = (int) (spool->room * spool->size);

	if (spool->page == NULL)
		spool->page = MemoryContextAlloc(spool->memory, (Size) PAGE_COUNT * spool->size);
	if (spool->at_end.func == NULL)
	{
		ResourceOwner caller = CurrentResourceOwner;

		PrepareTempTablespaces();
		CurrentResourceOwner = TopTransactionResourceOwner;
		spool->file = OpenTemporaryFile(false);
		CurrentResourceOwner = caller;
		spool->transaction = QLOG_MY_LXID;
		spool->at_end = (MemoryContextCallback) {.func = spool_close, .arg = spool};
		MemoryContextRegisterResetCallback(spool->memory, &spool->at_end);
	}
	if (FileWrite(spool->file, spool->tail, bytes, (off_t) (spool->written * spool->size), WAIT_EVENT_BUFFILE_WRITE) != bytes)
		ereport(ERROR,
				(errcode_for_file_access(),
				 errmsg("could not write to file \"%s\": %m", FilePathName(spool->file)),
				 errhint("Make room for temporary files, or raise work_mem.")));
	spool->written = spool->count;
}

void
qlog_spool_add(QlogSpool *spool, const void *element)
{
	if (spool->count - spool->written == spool->room)
	{
		Size		doubled = (Size) 2 * spool->room * spool->size;

		if (doubled > Min((Size) work_mem * 1024, TAIL_MAX))
			spool_write(spool);
		else
		{
			spool->tail = repalloc(spool->tail, doubled);
			spool->room *= 2;
		}
	}
	memcpy(spool->tail + (spool->count++ - spool->written) * spool->size, element, spool->size);
}

const void *
qlog_spool_get(QlogSpool *spool, uint64 number)
{
	Assert(number < spool->count);
	if (number >= spool->written)
		return spool->tail + (number - spool->written) * spool->size;
	if (number - spool->page_first >= spool->page_count)
	{
		uint32		count = (uint32) Min(spool->written - number, PAGE_COUNT);
		int			bytes = (int) (count * spool->size);

		spool->page_count = 0;
		if (FileRead(spool->file, spool->page, bytes, (off_t) (number * spool->size), WAIT_EVENT_BUFFILE_READ) != bytes)
			ereport(ERROR,
					(errcode_for_file_access(),
					 errmsg("could not read file \"%s\": %m", FilePathName(spool->file))));
		spool->page_first = number;
		spool->page_count = count;
	}
	return spool->page + (number - spool->page_first) * spool->size;
}
