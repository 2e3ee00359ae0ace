/*
 * fuzz_runs.c
 *		The list and a run of dedup ids: opening, searching and merging them stays within bounds, and ends.
 *
 * The input is LIST, followed by the file of its first run. The first byte says whether the checksums of the list (1)
 * and of the pages (2) are repaired.
 */
#include "fuzz.h"

#include <stdlib.h>
#include <string.h>

#include "core/dedup/runs.h"
#include "core/dir/whole_file.h"
#include "core/format/record.h"
#include "sim_disk.h"

#define PAGES		4
#define STEPS_MAX	2000

static void
store(const QcIo *io, unsigned mode, const uint8_t *bytes, size_t len)
{
	QcRunList	list;
	QcRunPage	pages[FUZZ_INPUT_MAX / sizeof(QcRunPage) + 1];
	char		path[QC_PATH_MAX];

	memcpy(&list, bytes, sizeof(list));
	len -= sizeof(list);
	memcpy(pages, bytes + sizeof(list), len);
	if (mode & 1)
		list.checksum = qc_digest(list.magic, sizeof(list) - sizeof(list.checksum));
	for (size_t i = 0; (mode & 2) && i < len / sizeof(QcRunPage); i++)
	{
		uint64_t	parts[3] = {list.runs[0].id, i, qc_digest(&pages[i].count, sizeof(QcRunPage) - sizeof(uint64_t))};

		pages[i].checksum = qc_digest(parts, sizeof(parts));
	}
	qc_run_path(path, list.runs[0].id);
	FUZZ_CHECK(io->make_directory(io->context, QC_DEDUP_NAME) == 0);
	FUZZ_CHECK(qc_dir_write_new(io, QC_DEDUP_LIST, &list, sizeof(list), NULL) == QC_OK);
	FUZZ_CHECK(qc_dir_write_new(io, path, pages, len, NULL) == QC_OK);
}

/* The state has no queue, so every cell is void, and the work ends without runs unless it meets damage. */
static void
one_directory(unsigned mode, uint8_t *bytes, size_t len)
{
	const QcStateConfig config = {.state_bytes = 1u << 18, .index_bytes = 1u << 16, .dedup_bytes = 1u << 16};
	SimDisk    *disk;
	QcDedupFiles files;
	QcDedupTwin twin;
	QcError		err;
	QcStatus	status;
	int			steps = 0;

	if (len < sizeof(QcRunList) || len > FUZZ_INPUT_MAX)
		return;
	disk = sim_disk_new(1);
	files = (QcDedupFiles) {.st = qc_state_init(malloc(qc_state_size(&config)), &config), .io = sim_disk_io(disk)};
	store(files.io, mode, bytes, len);
	FUZZ_CHECK(qc_runs_open(&files, 1, 0, 1000, &err) == QC_OK);
	for (uint64_t i = 0; i < 8; i++)
	{
		QcDedupKey	key = {.word[0] = i << 61};

		status = qc_dedup_find(&files, key, 0, 1000, 1000, NULL, &twin, &err);
		FUZZ_CHECK(status == QC_DAMAGED || (status == QC_OK && twin.verdict == QC_DEDUP_VOID));
	}
	while ((status = qc_runs_work(&files, QC_RUNS_SAMPLE_US, &err)) != QC_END)
		FUZZ_CHECK(++steps < STEPS_MAX && (status == QC_OK || status == QC_DAMAGED));
	FUZZ_CHECK(files.st->dedups.nruns == 0 || files.st->dedups.runs[files.st->dedups.nruns - 1].damaged);
	qc_dedup_close(&files);
	free(files.st);
	sim_disk_free(disk);
}

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	return fuzz_with_mode(data, size, one_directory);
}

#ifndef FUZZ_LIBFUZZER
static size_t
example(uint8_t *out)
{
	QcRunList	list = {.magic = "QQRUN1", .node_id = 1, .nruns = 1,
		.runs = {{.id = 7, .cells = PAGES * QC_RUN_PAGE_CELLS, .homes = PAGES - 1, .pages = PAGES,.coverage.at = 1}}};
	QcRunPage	pages[PAGES] = {0};

	for (uint64_t i = 0; i < list.runs[0].cells; i++)
		pages[i / QC_RUN_PAGE_CELLS].cells[pages[i / QC_RUN_PAGE_CELLS].count++].key.word[0] = i << 57;
	memcpy(out, &list, sizeof(list));
	memcpy(out + sizeof(list), pages, sizeof(pages));
	return sizeof(list) + sizeof(pages);
}

static void
add_seeds(void)
{
	fuzz_seed_modes(4, example, sizeof(QcRunList) + PAGES * sizeof(QcRunPage));
}

int
main(int argc, char **argv)
{
	return fuzz_main(argc, argv, "runs", 11000, LLVMFuzzerTestOneInput, add_seeds);
}
#endif
