/*
 * dir.c
 *		Dumping a data directory, even an incomplete one: every log, then the stash.
 *
 * Neither IDENTITY nor LANES is needed, because logs are found by their names. Called by run.c.
 */
#include "bin/qlog_dump.h"

#include "core/base/search.h"

#include <stdlib.h>
#include <string.h>

#include "core/dir/dir.h"
#include "core/dir/legacy_stash.h"
#include "core/dir/stash_segments.h"

/* The files of one log, and which of them is being read. */
typedef struct LogFiles
{
	Dump	   *dump;
	QcLayout	layout;
	uint64_t	log;
	uint64_t   *ids;
	uint32_t	count;
	uint32_t	at;
} LogFiles;

/* Does any later file of the log hold a record? If so, bad bytes cannot be a torn tail. */
static bool
dir_later_file_has_record(void *context)
{
	const LogFiles *files = context;
	bool		found = false;

	for (uint32_t i = files->at + 1; i < files->count && !found; i++)
	{
		char		path[QC_PATH_MAX];
		DumpFile	file;
		QcError		err;

		qc_path_file(path, files->layout, files->log, files->ids[i], "qlog");
		if (dump_read_file(files->dump, path, &file, &err) == QC_OK)
		{
			dump_find_salt(files->dump, &file, files->log, files->ids[i]);
			found = dump_holds_record(&file);
		}
		else
			dump_fail(files->dump, &err);
		free(file.bytes);
	}
	return found;
}

/* Compare the current log file, whose written part is `length`, with its derived files, if any. */
static void
dir_check_derived(const LogFiles *files, const DumpFile *log_file, uint64_t length)
{
	qc_assert(files->at < files->count);
	for (int i = 0; i < DUMP_DERIVED; i++)
	{
		char		path[QC_PATH_MAX];
		DumpFile	file;
		QcError		err;
		QcStatus	status;

		qc_path_file(path, files->layout, files->log, files->ids[files->at], dump_derived[i].suffix);
		status = dump_read_file(files->dump, path, &file, &err);
		if (status == QC_OK)
			dump_derived[i].dump(files->dump, &file, files->ids[files->at], log_file, length);
		else if (status != QC_MISSING)
			dump_fail(files->dump, &err);
		free(file.bytes);
	}
}

/*
 * Report that the files [first, end) are missing. That is damage if nothing was ever reclaimed.
 * Otherwise only the state could judge, so they are listed as removed.
 */
static void
dir_report_gap(const LogFiles *files, DumpStats *stats, uint64_t first, uint64_t end)
{
	DumpRow    *row = &files->dump->row;
	char		path[QC_PATH_MAX];

	qc_assert(first < end);
	qc_path_file(path, files->layout, files->log, first, "qlog");
	if (files->dump->low_water == 0)
		dump_damage(files->dump, stats, path, UINT64_MAX, 0, "log file is missing");
	else if (dump_shows_lines(files->dump))
	{
		dump_row_begin(row, "removed");
		dump_row_word(row, "path", path);
		dump_row_u64(row, "files", end - first);
		dump_row_end(row);
	}
}

/* A running server may remove a log or a file after it was listed. Only a verification fails for that. */
static void
dir_fail_unless_removed(Dump *dump, const QcError *err)
{
	if (err->code != QC_MISSING || dump->options.verify)
		dump_fail(dump, err);
}

/*
 * Dump the files of one log, oldest first, until --limit is reached. Add its counters to the
 * total.
 */
static void
dir_dump_log(Dump *dump, QcLayout layout, uint64_t id)
{
	DumpLog		log = {.known = true, .id = id};
	LogFiles	files = {.dump = dump, .layout = layout, .log = id};
	QcError		err;

	if (qc_dir_files(dump->io, layout, id, &files.ids, &files.count, &err) != QC_OK)
	{
		dir_fail_unless_removed(dump, &err);
		return;
	}
	for (uint32_t i = 1; i < files.count; i++)
	{
		if (files.ids[i] != files.ids[i - 1] + 1)
			dir_report_gap(&files, &log.stats, files.ids[i - 1] + 1, files.ids[i]);
	}
	if (dump->parts != NULL)
		dump_parts_log(dump->parts, id, files.count > 0 && files.ids[0] != 1);
	for (; files.at < files.count && !dump_limit_reached(dump); files.at++)
	{
		char		path[QC_PATH_MAX];
		DumpFile	file;
		uint64_t	length;

		qc_path_file(path, layout, id, files.ids[files.at], "qlog");
		if (dump_read_file(dump, path, &file, &err) != QC_OK)
		{
			dir_fail_unless_removed(dump, &err);
			continue;
		}
		dump_find_salt(dump, &file, id, files.ids[files.at]);
		length = dump_log_file(dump, &log, &file, files.ids[files.at], dir_later_file_has_record, &files);
		if (dump->options.verify)
			dir_check_derived(&files, &file, length);
		free(file.bytes);
	}
	free(files.ids);
	if (dump->options.stats && !dump->options.quiet)
		dump_stats_print(dump, "log", &log, &log.stats);
	dump_stats_add(&dump->total, &log.stats);
}

/* Dump the selected logs of one layout, and return their number. */
static uint32_t
dir_dump_logs(Dump *dump, QcLayout layout)
{
	const DumpOptions *options = &dump->options;
	uint64_t   *logs;
	uint32_t	count;
	uint32_t	found = 0;
	QcError		err;

	if (qc_dir_logs(dump->io, layout, &logs, &count, &err) != QC_OK)
	{
		dump_fail(dump, &err);
		return 0;
	}
	for (uint32_t i = 0; i < count && !dump_limit_reached(dump); i++)
	{
		if (options->one_log && logs[i] != options->log)
			continue;
		found++;
		dir_dump_log(dump, layout, logs[i]);
	}
	free(logs);
	return found;
}

/* Dump one file of the stash, unless it does not exist. */
static void
dir_dump_stash_file(Dump *dump, const char *path)
{
	DumpFile	file;
	QcError		err;
	QcStatus	status = dump_read_file(dump, path, &file, &err);

	if (status == QC_OK)
		dump_stash(dump, &file);
	else if (status != QC_MISSING)
		dump_fail(dump, &err);
	free(file.bytes);
}

/* Dump the segments of the stash. A primary has some only between redo and recovery. */
static void
dir_dump_stash(Dump *dump)
{
	uint64_t   *segments;
	uint32_t	n;
	QcError		err;

	dir_dump_stash_file(dump, QC_LEGACY_STASH_PATH);
	if (qc_stash_list(dump->io, &segments, &n, &err) != QC_OK)
		dump_fail(dump, &err);
	for (uint32_t i = 0; i < n; i++)
	{
		char		path[QC_PATH_MAX];

		qc_stash_path(path, segments[i]);
		dir_dump_stash_file(dump, path);
	}
	free(segments);
}

/*
 * Set the filters to a queue's log and, if other queues share that log, to the queue's partitions.
 * `partitions` has room for all partitions in `rows`, and the options keep pointing to it.
 */
static void
dir_select_queue(Dump *dump, const DumpRows *rows, const DumpQueue *queue, uint64_t *partitions)
{
	DumpOptions *options = &dump->options;
	uint32_t	n = 0;

	options->one_log = true;
	options->log = queue->log;
	for (uint32_t i = 0; i < rows->nqueues; i++)
		options->one_queue = options->one_queue ||
			(rows->queues[i].log == queue->log && rows->queues[i].id != queue->id);
	for (uint32_t i = 0; i < rows->npartitions; i++)
	{
		if (rows->partitions[i].queue == queue->id)
			partitions[n++] = rows->partitions[i].id;
	}
	qsort(partitions, n, sizeof(uint64_t), qc_compare_u64);
	options->queue_id = queue->id;
	options->partitions = partitions;
	options->npartitions = n;
}

/*
 * Look up the name of --queue in the newest readable checkpoint and set the filters. Unless
 * exactly one queue has the name, report a failure and return false. The caller frees *partitions.
 */
static bool
dir_resolve_queue(Dump *dump, uint64_t **partitions)
{
	const char *name = dump->options.queue;
	const DumpQueue *found = NULL;
	uint32_t	n = 0;
	DumpRows	rows;
	QcError		err;
	QcStatus	status = dump_rows_newest(dump, &rows, &err);

	for (uint32_t i = 0; status == QC_OK && i < rows.nqueues; i++)
	{
		const DumpQueue *queue = &rows.queues[i];

		if (queue->name_len != strlen(name) || memcmp(queue->name, name, queue->name_len) != 0)
			continue;
		found = queue;
		n++;
	}
	if (status == QC_OK && n != 1)
		status = qc_error_at(&err, QC_NOTFOUND, dump->options.path, UINT64_MAX,
							 n == 0 ? "the checkpoint knows no queue of this name" :
							 "several databases have a queue of this name: give its log id");
	*partitions = malloc(rows.npartitions * sizeof(uint64_t) + 1);
	if (status == QC_OK && *partitions == NULL)
		status = qc_error_no_memory(&err);
	if (status == QC_OK)
		dir_select_queue(dump, &rows, found, *partitions);
	else
		dump_fail(dump, &err);
	dump_rows_free(&rows);
	return !dump->failed;
}

/*
 * Dump the logs and, unless a filter narrows the dump, the text files and the stash. With
 * --verify, also check the snapshots and compare the logs with each other.
 */
static void
dir_dump_contents(Dump *dump)
{
	const DumpOptions *options = &dump->options;
	bool		everything = !options->one_log && !options->one_partition &&
		options->kind == DUMP_ANY && options->effect == DUMP_ANY;
	uint32_t	found;
	QcError		err;

	if (options->verify && !options->one_log)
		dump->parts = dump_parts_create();
	if (dump_shows_lines(dump) && everything)
	{
		dump_text_file(dump, "IDENTITY");
		dump_text_file(dump, "qlog/LANES");
	}
	found = dir_dump_logs(dump, QC_LAYOUT_FLAT);
	if (!dump->failed)
		found += dir_dump_logs(dump, QC_LAYOUT_HIERARCHICAL);
	if (found == 0 && !dump->failed)
	{
		(void) qc_error_at(&err, QC_MISSING, options->path, UINT64_MAX,
						   options->one_log ? "directory holds no such log" : "directory holds no log");
		dump_fail(dump, &err);
	}
	if (everything && !dump_limit_reached(dump))
		dir_dump_stash(dump);
	if (everything && options->verify)
		dump_snapshots(dump);
	if (dump->parts != NULL)
		dump_parts_compare(dump);
	dump_parts_free(dump->parts);
	dump->parts = NULL;
}

/* Return the directory id, from which salts are derived, or 0 if IDENTITY cannot be read. */
static uint64_t
dir_read_id(const Dump *dump)
{
	QcIdentity	identity;
	QcError		ignored;

	return qc_dir_read_ids(dump->io, &identity, &ignored) == QC_OK ? identity.directory_id : 0;
}

void
dump_directory(Dump *dump)
{
	uint64_t   *partitions = NULL;
	QcError		err;

	dump->directory_id = dir_read_id(dump);

	if (qc_dir_read_low_water(dump->io, &dump->low_water, &err) != QC_OK)
	{
		dump_damage(dump, &dump->total, "FLOOR", UINT64_MAX, 0, err.text);
		dump->low_water = UINT64_MAX;
	}
	if (dump->options.queue != NULL && !dir_resolve_queue(dump, &partitions))
		dump->failed = true;
	else if (dump->options.summary)
		dump_summary(dump);
	else if (dump->options.follow)
		dump_follow(dump);
	else
		dir_dump_contents(dump);
	free(partitions);
}
