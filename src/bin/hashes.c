/*
 * hashes.c
 *		Dumping .qhsh files, which hold the dedup ids of closed log files.
 *
 * A file that fails its own checks is not damage, because the server rebuilds it. A file that
 * passes them but disagrees with its log file is damage. Called through dump_derived.
 */
#include "bin/qlog_dump.h"

#include <stdlib.h>
#include <string.h>

#include "core/read/hashes.h"

const DumpDerived dump_derived[DUMP_DERIVED] = {{"qidx", dump_index}, {"qhsh", dump_hashes}, {"qids", dump_ids}, {"qdup", dump_dedup_ids}};

/* Print a checked file: its totals, and one item for each record that it lists. */
static void
hashes_print(Dump *dump, const DumpFile *file)
{
	DumpRow    *row = &dump->row;
	const uint8_t *seal = file->bytes + QC_DERIVED_HEAD_SIZE;
	QcHashesRecord record;
	size_t		at = 0;

	dump_row_begin(row, "dedup_ids");
	dump_row_word(row, "path", file->path);
	dump_row_u64(row, "records", qc_load_u64(seal + 16));
	dump_row_u64(row, "ids", qc_load_u64(seal + 24));
	dump_row_list_begin(row, "list");
	while (qc_hashes_next(file->bytes, file->len, &at, &record))
	{
		dump_row_item_begin(row, "listed");
		dump_row_u64(row, "partition", record.partition);
		dump_row_u64(row, "first", record.first);
		dump_row_u64(row, "count", record.count);
		dump_row_u64(row, "ids", record.ids);
		dump_row_time(row, "created_at", record.created_at);
		dump_row_item_end(row);
	}
	dump_row_list_end(row);
	dump_row_end(row);
}

/*
 * Build in memory the .qhsh that the log file should have. A damaged record makes this fail
 * silently, as the walk over the log file reports it. The caller frees *made.
 */
static QcStatus
hashes_build_expected(const DumpFile *log_file, uint64_t file_id, uint64_t log_length, QcHashesBuild *made,
					  const uint8_t **bytes, size_t *len)
{
	QcStatus	status = QC_OK;
	uint64_t	size;

	for (uint64_t at = QC_FILE_HEADER_SIZE; at < log_length && status == QC_OK; at += size)
	{
		const uint8_t *there = log_file->bytes + at;
		QcRecord	record;

		status = qc_record_decode_salted(there, log_file->len - (size_t) at, log_file->salt, &record, NULL);
		if (status != QC_OK)
			return status;
		size = (uint64_t) record.len + 4;
		if (record.kind != QC_KIND_PAD)
			status = qc_hashes_add(made, at, there, &record, NULL);
	}
	return status == QC_OK ? qc_hashes_seal(made, file_id, log_length, bytes, len, NULL) : status;
}

void
dump_hashes(Dump *dump, const DumpFile *file, uint64_t file_id, const DumpFile *log_file,
			uint64_t log_length)
{
	QcHashesBuild made = {0};
	const uint8_t *bytes;
	size_t		len;
	QcError		reason;

	if (log_file == NULL && file->len >= QC_DERIVED_HEAD_SIZE)
	{
		/* Without its log file, it can be checked only against its own head. */
		file_id = qc_load_u64(file->bytes + 8);
		log_length = qc_derived_length(file->bytes);
	}
	if (qc_hashes_check(file->bytes, file->len, file_id, log_length, &reason) != QC_OK)
	{
		dump_to_be_rebuilt(dump, "dedup_ids", file, &reason);
		return;
	}
	if (dump_shows_lines(dump))
		hashes_print(dump, file);
	if (log_file != NULL && hashes_build_expected(log_file, file_id, log_length, &made, &bytes, &len) == QC_OK &&
		(len != file->len || memcmp(bytes, file->bytes, len) != 0))
		dump_damage(dump, &dump->total, file->path, UINT64_MAX, 0,
					"dedup ids are not those of the log file");
	qc_hashes_free(&made);
}
