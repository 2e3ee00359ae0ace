/*
 * summary.c
 *		--summary: the identity, checkpoint, snapshots, queues and logs of a data directory.
 *
 * No record is read. Called by dir.c, which also has the snapshots checked here for --verify.
 */
#include "bin/qlog_dump.h"

#include <stdlib.h>
#include <string.h>

#include "core/checkpoint/rows.h"
#include "core/checkpoint/snapshot.h"
#include "core/dir/dir.h"
#include "core/format/priority.h"

/* Add a checkpoint's mark, its size and its rows by kind to the open output row. */
static void
summary_print_row_counts(DumpRow *row, const DumpRows *rows)
{
	static const struct
	{
		char		kind;
		const char *name;
	}			kinds[] =
	{
		{QC_ROW_LOG, "logs"},
		{QC_ROW_QUEUE, "queues"},
		{QC_ROW_GROUP, "groups"},
		{QC_ROW_PARTITION, "partitions"},
		{QC_ROW_LEASE, "leases"},
		{QC_ROW_CURSOR, "cursors"},
		{QC_ROW_UNSETTLED, "open_entries"},
		{QC_ROW_SIDE_ITEM, "lane_messages"}
	};

	dump_row_u64(row, "seq", rows->seq);
	dump_row_u64(row, "rows", rows->rows);
	dump_row_u64(row, "bytes", rows->bytes);
	for (size_t i = 0; i < sizeof(kinds) / sizeof(kinds[0]); i++)
		dump_row_u64(row, kinds[i].name, rows->kinds[kinds[i].kind - 'A']);
	if (rows->deltas > 0)
		dump_row_u64(row, "deltas", rows->deltas);
}

/*
 * Report a checkpoint or snapshot that could not be read. Invalid contents count as damage. A file
 * that is missing, in use or unreadable for another reason only gets a row that says so.
 */
static void
summary_print_unreadable(Dump *dump, const char *type, const char *path, QcStatus status, const QcError *err)
{
	DumpRow    *row = &dump->row;

	if (status == QC_DAMAGED || status == QC_FOREIGN || status == QC_VERSION)
	{
		dump_damage(dump, &dump->total, path, err->position, 0, err->text);
		return;
	}
	dump_row_begin(row, type);
	if (path[0] != '\0')
		dump_row_word(row, "path", path);
	dump_row_word(row, "state", status == QC_MISSING ? "missing" : status == QC_BUSY ? "in-use" : "unreadable");
	dump_row_end(row);
}

/* Read the store and print its counts, or why it cannot be read. The caller frees *rows. */
static void
summary_print_checkpoint(Dump *dump, DumpRows *rows)
{
	QcError		err;
	QcStatus	status = dump_rows_store(dump, rows, &err);

	if (status != QC_OK)
	{
		summary_print_unreadable(dump, "checkpoint", "store/data.mdb", status, &err);
		return;
	}
	dump_row_begin(&dump->row, "checkpoint");
	summary_print_row_counts(&dump->row, rows);
	dump_row_end(&dump->row);
}

/* Read one snapshot and print its counts. With --verify only a failure is printed. */
static void
summary_print_snapshot(Dump *dump, uint64_t seq)
{
	DumpRow    *row = &dump->row;
	char		path[QC_PATH_MAX];
	DumpRows	rows;
	QcSnapshotHead head;
	QcError		err;
	QcStatus	status = dump_rows_snapshot(dump, seq, &rows, &head, &err);

	qc_path_snapshot(path, seq);
	if (status != QC_OK)
		summary_print_unreadable(dump, "snapshot", path, status, &err);
	else if (!dump->options.verify)
	{
		dump_row_begin(row, "snapshot");
		dump_row_word(row, "path", path);
		summary_print_row_counts(row, &rows);
		dump_row_time(row, "created_at", head.created_at);
		dump_row_end(row);
	}
	dump_rows_free(&rows);
}

void
dump_snapshots(Dump *dump)
{
	uint64_t	seqs[QC_SNAPSHOT_LIST_MAX];
	uint32_t	n;
	QcError		err;

	if (qc_snapshot_list(dump->io, seqs, &n, &err) != QC_OK)
	{
		dump_fail(dump, &err);
		return;
	}
	for (uint32_t i = 0; i < n; i++)
		summary_print_snapshot(dump, seqs[i]);
}

/* Print one row for each queue of a checkpoint. */
static void
summary_print_queues(Dump *dump, const DumpRows *rows)
{
	DumpRow    *row = &dump->row;

	for (uint32_t i = 0; i < rows->nqueues; i++)
	{
		const DumpQueue *queue = &rows->queues[i];
		uint64_t	partitions = 0;

		for (uint32_t k = 0; k < rows->npartitions; k++)
			partitions += rows->partitions[k].queue == queue->id && !qc_is_band(rows->partitions[k].id);
		dump_row_begin(row, "queue");
		dump_row_u64(row, "id", queue->id);
		dump_row_u64(row, "log", queue->log);
		dump_row_u64(row, "database", queue->database);
		dump_row_u64(row, "partitions", partitions);
		dump_row_flag(row, "damaged", queue->damaged);
		dump_row_string(row, "name", queue->name, queue->name_len);
		dump_row_end(row);
	}
}

/* The numbers of *.qidx, *.qhsh, *.cut.* and *.bad.* files in a log's directory. */
typedef struct ExtraFiles
{
	uint64_t	indexes;
	uint64_t	hashes;
	uint64_t	cut;
	uint64_t	bad;
} ExtraFiles;

/* A QcNameVisitor that counts a name in an ExtraFiles. */
static bool
summary_count_extra_file(void *context, const char *name, bool is_directory)
{
	ExtraFiles *extra = context;
	uint64_t	id;

	(void) is_directory;
	extra->indexes += qc_name_parse_file(name, "qidx", &id);
	extra->hashes += qc_name_parse_file(name, "qhsh", &id);
	extra->cut += strstr(name, ".cut.") != NULL;
	extra->bad += strstr(name, ".bad.") != NULL;
	return true;
}

/* Return the size of a file, or 0 if it cannot be determined. */
static uint64_t
summary_file_size(const Dump *dump, const char *path)
{
	QcHandle	handle;
	uint64_t	size = 0;

	if (dump->io->open(dump->io->context, path, 0, &handle) != 0)
		return 0;
	if (dump->io->size(dump->io->context, handle, &size) != 0)
		size = 0;
	dump->io->close(dump->io->context, handle);
	return size;
}

/* Print one row with the number and size of a log's files, and the counts of its extra files. */
static void
summary_print_log(Dump *dump, QcLayout layout, uint64_t log)
{
	DumpRow    *row = &dump->row;
	ExtraFiles	extra = {0};
	uint64_t   *files;
	uint32_t	n;
	uint64_t	bytes = 0;
	char		path[QC_PATH_MAX];
	QcError		err;

	if (qc_dir_files(dump->io, layout, log, &files, &n, &err) != QC_OK)
	{
		/* A running server may have removed the log since it was listed. */
		if (err.code != QC_MISSING)
			dump_fail(dump, &err);
		return;
	}
	for (uint32_t i = 0; i < n; i++)
	{
		qc_path_file(path, layout, log, files[i], "qlog");
		bytes += summary_file_size(dump, path);
	}
	qc_path_log(path, layout, log);
	(void) dump->io->list(dump->io->context, path, summary_count_extra_file, &extra);
	dump_row_begin(row, "log");
	dump_row_u64(row, "id", log);
	dump_row_word(row, "path", path);
	dump_row_u64(row, "files", n);
	dump_row_u64(row, "bytes", bytes);
	if (n > 0)
	{
		dump_row_u64(row, "first_file", files[0]);
		dump_row_u64(row, "last_file", files[n - 1]);
	}
	dump_row_u64(row, "indexes", extra.indexes);
	dump_row_u64(row, "dedup_ids", extra.hashes);
	dump_row_u64(row, "cut", extra.cut);
	dump_row_u64(row, "bad", extra.bad);
	dump_row_end(row);
	free(files);
}

/* Print one row for each log of this layout. */
static void
summary_print_logs(Dump *dump, QcLayout layout)
{
	uint64_t   *logs;
	uint32_t	n;
	QcError		err;

	if (qc_dir_logs(dump->io, layout, &logs, &n, &err) != QC_OK)
	{
		dump_fail(dump, &err);
		return;
	}
	for (uint32_t i = 0; i < n; i++)
		summary_print_log(dump, layout, logs[i]);
	free(logs);
}

void
dump_summary(Dump *dump)
{
	DumpRows	rows;
	QcError		err;

	dump_text_file(dump, "IDENTITY");
	dump_text_file(dump, "FLOOR");
	dump_text_file(dump, "qlog/LANES");
	summary_print_checkpoint(dump, &rows);
	dump_snapshots(dump);
	dump_rows_free(&rows);
	if (dump_rows_newest(dump, &rows, &err) == QC_OK)
		summary_print_queues(dump, &rows);
	dump_rows_free(&rows);
	summary_print_logs(dump, QC_LAYOUT_FLAT);
	if (!dump->failed)
		summary_print_logs(dump, QC_LAYOUT_HIERARCHICAL);
}
