/*
 * follow.c
 *		--follow: print a directory's records, and then new ones, until a signal or --limit.
 *
 * Each log is read forward from its first file. If there is no record at the current offset, the
 * reader waits, unless a later file has been written to. In that case the current file is complete
 * and is read once more. Its rest is then damage, or its normal end if it is zeros. The logs take
 * turns, so records of different logs do not appear in seq order. Called by dir.c.
 */
#define _POSIX_C_SOURCE 200809L

#include "bin/qlog_dump.h"

#include <errno.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "core/base/assertion.h"
#include "core/dir/dir.h"

#define CHUNK		(256 * 1024)
#define PAUSE_NS	100000000

/* How far a log has been read. */
typedef struct Tail
{
	QcLayout	layout;
	uint64_t	file;			/* 0 = none yet */
	uint64_t	position;
	bool		complete;		/* the server has moved on to a later file */
	DumpLog		log;
} Tail;

/* The logs being followed, and a read buffer that grows to the size of the largest record. */
typedef struct Follow
{
	Dump	   *dump;
	Tail	   *tails;
	uint32_t	ntails;
	uint8_t    *buf;
	size_t		cap;
} Follow;

static volatile sig_atomic_t stopped;

static void
follow_handle_signal(int signal_number)
{
	(void) signal_number;
	stopped = 1;
}

static bool
follow_should_stop(const Follow *follow)
{
	return stopped != 0 || follow->dump->failed || dump_limit_reached(follow->dump);
}

/* Return the log's lowest file id above `after`, or 0 if there is none or the listing fails. */
static uint64_t
follow_next_file(const Follow *follow, const Tail *tail, uint64_t after)
{
	uint64_t   *files;
	uint32_t	n;
	uint64_t	next = 0;
	QcError		err;

	if (qc_dir_files(follow->dump->io, tail->layout, tail->log.id, &files, &n, &err) != QC_OK)
		return 0;
	for (uint32_t i = n; i > 0 && files[i - 1] > after; i--)
		next = files[i - 1];
	free(files);
	return next;
}

/*
 * Read the record at an offset into follow->buf and decode it. Return QC_END if nothing is there
 * yet, QC_MISSING if the file has been removed, or QC_DAMAGED if the bytes are not a record,
 * perhaps because the server is still writing them.
 */
static QcStatus
follow_read_record(Follow *follow, uint64_t log, uint64_t file, const char *path, uint64_t position, QcRecord *record,
				   uint64_t *size, QcError *err)
{
	const QcIo *io = follow->dump->io;
	uint8_t		header[QC_FILE_HEADER_SIZE];
	DumpFile	head = {.bytes = header};
	QcHandle	handle;
	size_t		done = 0;
	QcStatus	status;
	int			rc = io->open(io->context, path, 0, &handle);

	if (rc == ENOENT)
		return QC_MISSING;
	if (rc != 0)
		return qc_error_sys(err, rc, path, "could not open file");
	rc = io->read(io->context, handle, header, sizeof(header), 0, &head.len);
	if (rc == 0)
		rc = io->read(io->context, handle, follow->buf, follow->cap, position, &done);
	dump_find_salt(follow->dump, &head, log, file);
	status = rc != 0 ? qc_error_sys(err, rc, path, "could not read file") :
		done < 4 ? QC_END : qc_record_peek(follow->buf, done, size, err);
	if (status == QC_OK && *size > done && *size <= QC_RECORD_LEN_MAX && *size > follow->cap)
	{
		uint8_t    *more = realloc(follow->buf, (size_t) *size);

		if (more == NULL)
			status = qc_error_at(err, QC_FULL, path, position, "out of memory");
		else
		{
			follow->buf = more;
			follow->cap = (size_t) *size;
			rc = io->read(io->context, handle, follow->buf, follow->cap, position, &done);
		}
	}
	if (status == QC_OK)
		status = rc != 0 ? qc_error_sys(err, rc, path, "could not read file") :
			qc_record_decode_salted(follow->buf, done, head.salt, record, err);
	io->close(io->context, handle);
	return status == QC_SHORT ? QC_END : status;
}

/*
 * Has the server written to a later file? Files are created ahead and hold zeros until then, so a
 * damaged record proves it as well as a good one.
 */
static bool
follow_has_rolled(Follow *follow, const Tail *tail)
{
	for (uint64_t file = tail->file; (file = follow_next_file(follow, tail, file)) != 0;)
	{
		char		path[QC_PATH_MAX];
		QcRecord	record;
		uint64_t	size;
		QcError		err;
		QcStatus	status;

		qc_path_file(path, tail->layout, tail->log.id, file, "qlog");
		status = follow_read_record(follow, tail->log.id, file, path, QC_FILE_HEADER_SIZE, &record, &size, &err);
		if (status == QC_IO || status == QC_FULL)
			dump_fail(follow->dump, &err);
		if (status != QC_END && status != QC_MISSING)
			return true;
	}
	return false;
}

/*
 * Handle a read of `path` that gave the status `why` instead of a record. Return false if the
 * reader must wait. The status counts only if the file was known to be complete before the read;
 * otherwise the server may have written the record since.
 */
static bool
follow_handle_end(Follow *follow, Tail *tail, const char *path, QcStatus why, const QcError *reason)
{
	uint64_t	next;

	qc_assert(why != QC_OK);
	if (!tail->complete)
	{
		tail->complete = follow_has_rolled(follow, tail);
		return tail->complete;
	}
	next = follow_next_file(follow, tail, tail->file);
	if (next == 0)
		return false;
	if (why == QC_DAMAGED || why == QC_VERSION)
		dump_damage(follow->dump, &tail->log.stats, path, tail->position, 0, reason->text);
	tail->file = next;
	tail->position = QC_FILE_HEADER_SIZE;
	tail->complete = false;
	return true;
}

/* Print the records that a log has gained since the last call. Return true if there were any. */
static bool
follow_print_new(Follow *follow, Tail *tail)
{
	bool		any = false;

	if (tail->file == 0)
		tail->file = follow_next_file(follow, tail, 0);
	while (tail->file != 0 && !follow_should_stop(follow))
	{
		char		path[QC_PATH_MAX];
		DumpFile	file = {.path = path};
		QcRecord	record;
		uint64_t	size = 0;
		QcError		err;
		QcStatus	status;

		qc_path_file(path, tail->layout, tail->log.id, tail->file, "qlog");
		status = follow_read_record(follow, tail->log.id, tail->file, path, tail->position, &record, &size, &err);
		if (status == QC_OK)
		{
			dump_record(follow->dump, &tail->log, &file, tail->position, &record);
			tail->log.last_seq = record.seq;
			tail->position += size;
			any = true;
		}
		else if (status == QC_IO || status == QC_FULL)
			dump_fail(follow->dump, &err);
		else if (!follow_handle_end(follow, tail, path, status, &err))
			break;
	}
	return any;
}

static bool
follow_has_log(const Follow *follow, QcLayout layout, uint64_t log)
{
	for (uint32_t i = 0; i < follow->ntails; i++)
	{
		if (follow->tails[i].layout == layout && follow->tails[i].log.id == log)
			return true;
	}
	return false;
}

/* Begin to follow every selected log of this layout that is not being followed yet. */
static void
follow_add_new_logs(Follow *follow, QcLayout layout)
{
	const DumpOptions *options = &follow->dump->options;
	uint64_t   *logs;
	uint32_t	n;
	QcError		err;

	if (qc_dir_logs(follow->dump->io, layout, &logs, &n, &err) != QC_OK)
	{
		dump_fail(follow->dump, &err);
		return;
	}
	for (uint32_t i = 0; i < n; i++)
	{
		Tail	   *more;

		if ((options->one_log && logs[i] != options->log) || follow_has_log(follow, layout, logs[i]))
			continue;
		more = realloc(follow->tails, (follow->ntails + 1) * sizeof(Tail));
		if (more == NULL)
			break;
		follow->tails = more;
		follow->tails[follow->ntails++] = (Tail)
		{
			.layout = layout, .position = QC_FILE_HEADER_SIZE,
			.log =
			{
			.known = true, .id = logs[i]
			}
		};
	}
	free(logs);
}

void
dump_follow(Dump *dump)
{
	Follow		follow = {.dump = dump, .cap = CHUNK, .buf = malloc(CHUNK)};
	struct sigaction action = {.sa_handler = follow_handle_signal};
	struct timespec pause = {.tv_nsec = PAUSE_NS};

	stopped = 0;
	(void) sigaction(SIGINT, &action, NULL);
	(void) sigaction(SIGTERM, &action, NULL);
	dump->failed = dump->failed || follow.buf == NULL;
	while (!follow_should_stop(&follow))
	{
		bool		any = false;

		follow_add_new_logs(&follow, QC_LAYOUT_FLAT);
		if (!dump->failed)
			follow_add_new_logs(&follow, QC_LAYOUT_HIERARCHICAL);
		for (uint32_t i = 0; i < follow.ntails; i++)
			any = follow_print_new(&follow, &follow.tails[i]) || any;
		if (fflush(dump->row.out) != 0)
			break;
		if (!any && !follow_should_stop(&follow))
			(void) nanosleep(&pause, NULL);
	}
	for (uint32_t i = 0; i < follow.ntails; i++)
		dump_stats_add(&dump->total, &follow.tails[i].log.stats);
	free(follow.tails);
	free(follow.buf);
}
