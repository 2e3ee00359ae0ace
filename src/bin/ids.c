/*
 * ids.c
 *		Dumping .qids and .qdup files, which say where the message ids and the dedup ids of a log file are.
 *
 * A file that fails its own checks or is stale is not damage, because the server rebuilds it. A file
 * that the server would use, but that hides a message, is damage. Called through dump_derived.
 */
#include "bin/qlog_dump.h"

#include <stdlib.h>

#include "core/read/id_index.h"

static const char *
ids_kind(const QcIdIndex *index)
{
	return index->by_dedup ? "dedup_index" : "message_ids";
}

static void
ids_print(Dump *dump, const DumpFile *file, const QcIdIndex *index)
{
	DumpRow    *row = &dump->row;

	dump_row_begin(row, ids_kind(index));
	dump_row_word(row, "path", file->path);
	dump_row_u64(row, "covers", index->length);
	dump_row_u64(row, "entries", index->nruns);
	dump_row_list_begin(row, "list");
	for (const QcIdRun *run = index->runs; run < index->runs + index->nruns; run++)
	{
		dump_row_item_begin(row, "ids");
		dump_row_digest(row, "from", run->key);
		dump_row_digest(row, "to", run->key + run->span);
		dump_row_u64(row, "at", run->offset);
		dump_row_item_end(row);
	}
	dump_row_list_end(row);
	dump_row_end(row);
}

/* Does the index lack a message of this record? The walk over the log file reports a damaged one. */
static bool
ids_miss_message(const QcIdIndex *index, const QcRecord *record, uint64_t offset)
{
	size_t		len;
	uint8_t    *raw = qc_record_raw_size(record, &len, NULL) == QC_OK ? malloc(len + 1) : NULL;
	bool		missed = false;

	if (raw != NULL && qc_record_unpack(record, raw, len, NULL) == QC_OK)
	{
		QcReader	frames;
		QcMessage	message;
		uint8_t		id[QC_ID_SIZE];

		qc_reader_init(&frames, raw, len);
		while (!missed && qc_frame_get(&frames, &message, NULL) == QC_OK)
			missed = qc_ids_indexed_as(index, &message, id) && !qc_ids_names(index, id, offset);
	}
	free(raw);
	return missed;
}

static void
ids_compare(Dump *dump, const DumpFile *file, const QcIdIndex *index, const DumpFile *log_file)
{
	QcRecord	record;

	for (uint64_t at = QC_FILE_HEADER_SIZE; at < index->length &&
		 qc_record_decode_salted(log_file->bytes + at, log_file->len - (size_t) at, log_file->salt, &record, NULL) == QC_OK;
		 at += (uint64_t) record.len + 4)
	{
		if ((record.kind == QC_KIND_MESSAGES || record.kind == QC_KIND_SOLO) && ids_miss_message(index, &record, at))
		{
			dump_damage(dump, &dump->total, file->path, UINT64_MAX, 0,
						index->by_dedup ? "dedup ids are not those of the log file" : "message ids are not those of the log file");
			return;
		}
	}
}

static void
ids_dump(Dump *dump, const DumpFile *file, QcIdIndex index, const DumpFile *log_file, uint64_t log_length)
{
	QcError		reason;
	QcStatus	status;

	/* Without its log file, it can be checked only against its own head. */
	if (log_file == NULL && file->len >= QC_DERIVED_HEAD_SIZE)
		index.file = qc_load_u64(file->bytes + 8);
	status = qc_ids_decode(&index, file->bytes, file->len, &reason);
	if (status == QC_OK && log_file != NULL &&
		(index.length > log_length ||
		 (index.last_offset != 0 && qc_load_u64(log_file->bytes + index.last_offset + 4) != index.last_checksum)))
		status = qc_error_set(&reason, QC_DAMAGED, "the last record that it knows is not in the log file");
	if (status == QC_DAMAGED)
		dump_to_be_rebuilt(dump, ids_kind(&index), file, &reason);
	else if (status != QC_OK)
		dump_fail(dump, &reason);
	else if (dump_shows_lines(dump))
		ids_print(dump, file, &index);
	if (status == QC_OK && log_file != NULL)
		ids_compare(dump, file, &index, log_file);
	qc_ids_reset(&index);
}

void
dump_ids(Dump *dump, const DumpFile *file, uint64_t file_id, const DumpFile *log_file, uint64_t log_length)
{
	ids_dump(dump, file, (QcIdIndex) {.file = file_id}, log_file, log_length);
}

void
dump_dedup_ids(Dump *dump, const DumpFile *file, uint64_t file_id, const DumpFile *log_file, uint64_t log_length)
{
	ids_dump(dump, file, (QcIdIndex) {.file = file_id, .by_dedup = true}, log_file, log_length);
}
