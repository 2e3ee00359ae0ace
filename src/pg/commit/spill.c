/*
 * spill.c
 *		The temporary file of a transaction that stages much.
 */
#include "pg/commit/spill.h"

#include "storage/buffile.h"
#include "utils/memutils.h"

static BufFile *file;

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
	{
		MemoryContext caller = MemoryContextSwitchTo(TopMemoryContext);

		/* It outlives subtransactions, so it must belong to none of their resource owners. */
		file = BufFileCreateTemp(true);
		MemoryContextSwitchTo(caller);
	}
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
	if (file != NULL)
		BufFileClose(file);
	file = NULL;
}
