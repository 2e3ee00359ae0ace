/*
 * spill.c
 *		The temporary file of a transaction that stages much.
 *
 * This is not a BufFile, because that would pass a run of many megabytes through its one page, with a
 * system call for each. Here only small pieces are buffered.
 */
#include "pg/xact/spill.h"

#include "commands/tablespace.h"
#include "utils/memutils.h"
#include "utils/resowner.h"
#include "utils/wait_event.h"

#define BUFFER_BYTES	(32 * 1024)
#define CALL_BYTES		(1024 * 1024)

static File file;
static uint64 file_end;			/* of the bytes that were written last */

/* The buffer holds `buffered` bytes from position `window` on. It is NULL until there is a file. */
static char *buffer;
static uint64 window;
static size_t buffered;

static ResourceOwner owner;		/* owns nothing but the files */

/* Switch to the owner of the files, and return the caller's. The files outlive subtransactions. */
static ResourceOwner
spill_switch_owner(void)
{
	ResourceOwner caller = CurrentResourceOwner;

	/* This reads catalogs, whose locks and buffers belong to the caller. */
	PrepareTempTablespaces();
	if (owner == NULL)
		owner = ResourceOwnerCreate(TopTransactionResourceOwner, "qlog spill");
	CurrentResourceOwner = owner;
	return caller;
}

File
qlog_spill_open_file(void)
{
	ResourceOwner caller = spill_switch_owner();
	File		opened = OpenTemporaryFile(false);

	CurrentResourceOwner = caller;
	return opened;
}

void
qlog_spill_write(File to, const void *bytes, size_t size, uint64 position)
{
	for (size_t done = 0; done < size;)
	{
		ssize_t		n = FileWrite(to, unconstify(char *, (const char *) bytes + done), (int) Min(size - done, CALL_BYTES),
								  (off_t) (position + done), WAIT_EVENT_BUFFILE_WRITE);

		if (n <= 0)
			ereport(ERROR,
					(errcode_for_file_access(),
					 errmsg("could not write to the temporary file of queue work: %m")));
		done += (size_t) n;
	}
}

void
qlog_spill_read(File from, void *bytes, size_t size, uint64 position)
{
	for (size_t done = 0; done < size;)
	{
		ssize_t		n = FileRead(from, (char *) bytes + done, (int) Min(size - done, CALL_BYTES),
								 (off_t) (position + done), WAIT_EVENT_BUFFILE_READ);

		if (n == 0)
			errno = EIO;
		if (n <= 0)
			ereport(ERROR,
					(errcode_for_file_access(),
					 errmsg("could not read from the temporary file of queue work: %m")));
		done += (size_t) n;
	}
}

void
qlog_spill_begin(uint64 position)
{
	if (buffer == NULL)
	{
		char	   *bytes = MemoryContextAlloc(TopTransactionContext, BUFFER_BYTES);

		file = qlog_spill_open_file();
		buffer = bytes;
	}
	window = file_end = position;
	buffered = 0;
}

void
qlog_spill_flush(void)
{
	qlog_spill_write(file, buffer, buffered, window);
	window = file_end = window + buffered;
	buffered = 0;
}

uint64
qlog_spill_put(const void *bytes, size_t size)
{
	uint64		position = window + buffered;

	if (buffered + size > BUFFER_BYTES)
		qlog_spill_flush();
	if (size > BUFFER_BYTES)
	{
		qlog_spill_write(file, bytes, size, position);
		window = file_end = position + size;
		return position;
	}
	memcpy(buffer + buffered, bytes, size);
	buffered += size;
	return position;
}

void
qlog_spill_overwrite(uint64 position, const void *bytes, size_t size)
{
	Assert(position + size <= file_end);
	buffered = 0;
	qlog_spill_write(file, bytes, size, position);
}

void
qlog_spill_get(uint64 position, void *bytes, size_t size)
{
	Assert(position + size <= file_end);
	if (size > BUFFER_BYTES)
	{
		qlog_spill_read(file, bytes, size, position);
		return;
	}
	if (position < window || position + size > window + buffered)
	{
		size_t		fill = Min(BUFFER_BYTES, file_end - position);

		buffered = 0;
		qlog_spill_read(file, buffer, fill, position);
		window = position;
		buffered = fill;
	}
	memcpy(bytes, buffer + (position - window), size);
}

void
qlog_spill_reset(void)
{
	if (owner == NULL)
		return;

	/* The owner closes the files. */
	ResourceOwnerRelease(owner, RESOURCE_RELEASE_BEFORE_LOCKS, false, false);
	ResourceOwnerRelease(owner, RESOURCE_RELEASE_LOCKS, false, false);
	ResourceOwnerRelease(owner, RESOURCE_RELEASE_AFTER_LOCKS, false, false);
	ResourceOwnerDelete(owner);
	owner = NULL;
	buffer = NULL;
}
