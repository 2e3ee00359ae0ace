/*
 * history_file.c
 *		Reading and writing the file HISTORY (history_file.h).
 */
#include "pg/files/history_file.h"

#include <fcntl.h>
#include <unistd.h>

#include "port/pg_crc32c.h"
#include "storage/fd.h"

#include "pg/base/settings.h"

#define HISTORY_VERSION 1

/* One sample in the file. */
typedef struct Slot
{
	pg_crc32c	crc;
	uint32		version;
	QlogSample	sample;
} Slot;

static pg_crc32c
history_file_crc(const Slot *slot)
{
	pg_crc32c	crc;

	INIT_CRC32C(crc);
	COMP_CRC32C(crc, (const char *) slot + sizeof(crc), sizeof(slot->version) + qlog_sample_size(&slot->sample));
	FIN_CRC32C(crc);
	return crc;
}

static int
history_file_open(int flags)
{
	char		path[MAXPGPATH];

	join_path_components(path, qlog_directory(), "HISTORY");
	return OpenTransientFile(path, flags);
}

void
qlog_history_file_load(void)
{
	int			file = history_file_open(O_RDONLY);
	int			damaged = 0;

	if (file < 0)
	{
		if (errno != ENOENT)
			ereport(LOG, (errcode_for_file_access(), errmsg("could not open file \"%s/HISTORY\": %m", qlog_directory())));
		return;
	}
	for (int i = 0; i < QLOG_HISTORY_SAMPLES; i++)
	{
		Slot		slot = {0};
		ssize_t		bytes = pread(file, &slot, sizeof(slot), (off_t) (i * sizeof(slot)));

		if (slot.version == HISTORY_VERSION && slot.crc == history_file_crc(&slot))
			qlog_history_put(&slot.sample);
		else if (bytes != 0)
			damaged++;
	}
	(void) CloseTransientFile(file);
	if (damaged > 0)
		ereport(WARNING,
				(errcode(ERRCODE_DATA_CORRUPTED),
				 errmsg("file \"%s/HISTORY\" has damaged samples: %d", qlog_directory(), damaged),
				 errdetail("Their periods are missing from qlog_stat_history. No message is affected.")));
}

void
qlog_history_file_store(const QlogSample *sample)
{
	static bool failing;
	Slot		slot = {.version = HISTORY_VERSION, .sample = *sample};
	Size		bytes = offsetof(Slot, sample) + qlog_sample_size(sample);
	int			file = history_file_open(O_WRONLY | O_CREAT);
	bool		failed = file < 0;

	if (!failed)
	{
		slot.crc = history_file_crc(&slot);
		errno = ENOSPC;			/* a short write sets none */
		failed = pwrite(file, &slot, bytes, (off_t) (sample->number % QLOG_HISTORY_SAMPLES * sizeof(slot))) != (ssize_t) bytes;
	}
	if (failed && !failing)
		ereport(LOG, (errcode_for_file_access(), errmsg("could not write to file \"%s/HISTORY\": %m", qlog_directory())));
	failing = failed;
	if (file >= 0)
		(void) CloseTransientFile(file);
}
