/*
 * prefetch.c
 *		Requesting the chunks of the log around a pop's messages (prefetch.h).
 */
#include "pg/read/prefetch.h"

#include "pg/files/open_files.h"

#define CHUNK_BYTES (128 * 1024)	/* aligned, so that the chunks of different pops do not overlap */
#define CHUNKS_MAX	128			/* that are requested at once */

static bool
prefetch_is_same_chunk(const QcLocation *a, const QcLocation *b)
{
	return a->file == b->file && a->position / CHUNK_BYTES == b->position / CHUNK_BYTES;
}

/* If the file cannot be opened, the read of the message reports that. */
static void
prefetch_chunk(const QcLocation *location)
{
	QcHandle	handle;
	QcError		ignored;

	if (qc_files_get(qlog_files(), location->log, location->file, false, &handle, &ignored) == QC_OK)
		qlog_io_prefetch(handle, location->position / CHUNK_BYTES * CHUNK_BYTES, CHUNK_BYTES);
}

/* A message that the memory index lacks has no file yet. Its chunk is requested if its own read is slow. */
void
qlog_prefetch_around(const QlogLocation *locs, uint32 n)
{
	QcLocation	last = qlog_fetch_record();
	uint32		chunks = 1;

	qlog_io_has_waited = false;
	prefetch_chunk(&last);
	for (uint32 i = 0; i < n && chunks < CHUNKS_MAX; i++)
	{
		if (locs[i].location.file == 0 || prefetch_is_same_chunk(&locs[i].location, &last))
			continue;
		last = locs[i].location;
		prefetch_chunk(&last);
		chunks++;
	}
}
