/*
 * spill.c
 *		The temporary file of a transaction that stages much.
 */
#include "pg/commit/spill.h"

#include "commands/tablespace.h"
#include "storage/buffile.h"
#include "utils/memutils.h"
#include "utils/resowner.h"

static BufFile *file;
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

static void
spill_create(void)
{
	MemoryContext caller_context = MemoryContextSwitchTo(TopTransactionContext);
	ResourceOwner caller_owner = spill_switch_owner();

	file = BufFileCreateTemp(false);
	CurrentResourceOwner = caller_owner;
	MemoryContextSwitchTo(caller_context);
}

File
qlog_spill_open_file(void)
{
	ResourceOwner caller = spill_switch_owner();
	File		opened = OpenTemporaryFile(false);

	CurrentResourceOwner = caller;
	return opened;
}

static void
spill_seek(int number, off_t offset)
{
	if (BufFileSeek(file, number, offset, SEEK_SET) != 0)
		ereport(ERROR,
				(errcode_for_file_access(),
				 errmsg("could not seek in the temporary file of queue work")));
}

void
qlog_spill_begin(const QlogSpilled *at, uint64 behind)
{
	if (file == NULL)
		spill_create();
	spill_seek(at == NULL ? 0 : at->file, at == NULL ? 0 : at->offset + (off_t) behind);
}

QlogSpilled
qlog_spill_put(const void *bytes, size_t size)
{
	QlogSpilled at;

	BufFileTell(file, &at.file, &at.offset);
	BufFileWrite(file, unconstify(void *, bytes), size);
	return at;
}

void
qlog_spill_get(const QlogSpilled *at, void *bytes, size_t size)
{
	if (at != NULL)
		spill_seek(at->file, at->offset);
	if (BufFileRead(file, bytes, size) != size)
		ereport(ERROR,
				(errcode_for_file_access(),
				 errmsg("could not read from the temporary file of queue work")));
}

void
qlog_spill_reset(void)
{
	if (owner == NULL)
		return;

	/* BufFileClose would write the buffer out, which may raise.  The owner only closes the file. */
	ResourceOwnerRelease(owner, RESOURCE_RELEASE_BEFORE_LOCKS, false, false);
	ResourceOwnerRelease(owner, RESOURCE_RELEASE_LOCKS, false, false);
	ResourceOwnerRelease(owner, RESOURCE_RELEASE_AFTER_LOCKS, false, false);
	ResourceOwnerDelete(owner);
	owner = NULL;
	file = NULL;
}
