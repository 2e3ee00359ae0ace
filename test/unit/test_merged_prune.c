/*
 * test_merged_prune.c
 *		Pruning merged indexes: when it happens, what it keeps, that it ends, and that it can pause or die anywhere.
 */
#include "handmade.h"

#include <stdlib.h>

#include "core/format/derived.h"
#include "core/read/merged_int.h"
#include "core/read/merged_prune.h"
#include "unit.h"

#define KEYS		200			/* partitions with one message in each full file */
#define STRAGGLER	7			/* the partition whose messages outlast the others */
#define MAX_BYTES	(1u << 20)

static Hand hand;
static QcReadCache cache;
static QcError err;
static uint64_t too_large;
static int	steps_left;			/* before go_on refuses; negative = no limit */

static bool
go_on(void *context)
{
	(void) context;
	return steps_left < 0 || steps_left-- > 0;
}

static QcMergedMake
how(uint64_t active, size_t max_bytes)
{
	QcMergedMake make = {.files = &hand.files, .log = 1, .first_file = 1, .active = active, .max_bytes = max_bytes,
		.too_large = &too_large, .go_on = go_on};

	return make;
}

static void
delete_file(uint64_t file)
{
	char		path[QC_PATH_MAX];

	qc_files_close(&hand.files);
	qc_path_file(path, QC_LAYOUT_FLAT, 1, file, "qlog");
	(void) hand.io->unlink(hand.io->context, path);
	qc_path_file(path, QC_LAYOUT_FLAT, 1, file, "qidx");
	(void) hand.io->unlink(hand.io->context, path);
}

/* Write a closed file and its index. It has the position `file` of each of these partitions. */
static void
put_file(uint64_t file, uint64_t first_partition, uint64_t partitions)
{
	static uint8_t bytes[KEYS * 512];
	QcFileHeader header = {.file_id = file, .first_seq = file};
	size_t		len = QC_FILE_HEADER_SIZE;
	char		path[QC_PATH_MAX];

	qc_file_header_encode(bytes, &header);
	for (uint64_t i = 0; i < partitions; i++)
		len += hand_message(&hand, bytes + len, true, file, first_partition + i, file, 1);
	delete_file(file);
	qc_path_file(path, QC_LAYOUT_FLAT, 1, file, "qlog");
	hand_make_file(&hand, path, bytes, len);
	CHECK_U64(qc_read_build_idx(&hand.files, 1, file, &err), QC_OK);
}

/* Begin with so many full files under merged indexes. */
static void
begin(uint64_t files, size_t max_bytes)
{
	QcMergedMake make = how(files + 1, max_bytes);

	too_large = 0;
	steps_left = -1;
	hand_begin(&hand, QC_LAYOUT_FLAT, 7);
	(void) hand_log(&hand, 1);
	for (uint64_t file = 1; file <= files; file++)
		put_file(file, 1, KEYS);
	hand_read_init(&hand, &cache);
	CHECK_U64(qc_merged_make(&make, &err), QC_OK);
}

static void
end(void)
{
	qc_read_end(&cache);
	qc_files_close(&hand.files);
	CHECK_U64((uint64_t) sim_disk_handles(hand.disk), 0);
	hand_end(&hand);
}

/* Of the files first to last, leave only one straggler in each `every`-th, beginning with the first. */
static void
thin_out(uint64_t first, uint64_t last, uint64_t every)
{
	for (uint64_t file = first; file <= last; file++)
	{
		if ((file - first) % every == 0)
			put_file(file, STRAGGLER, 1);
		else
			delete_file(file);
	}
}

/* Run a whole round, and return the number of indexes that it has written. */
static uint64_t
prune(uint64_t active)
{
	QcMergedMake make = how(active, MAX_BYTES);
	QcPrune		state = {.slack = QC_PRUNE_SLACK};

	CHECK_U64(qc_merged_prune(&make, &state, &err), QC_OK);
	CHECK(state.round == NULL);
	return state.pruned;
}

static uint64_t
cells(uint32_t level, uint64_t file)
{
	QcMergedMake make = how(UINT64_MAX, MAX_BYTES);
	QcMergedIndex merged = qc_merged_of(level, file);

	return qc_merged_cells(&make, &merged);
}

/* Return the file that the merged index names for the position `file` of a partition, or 0. */
static uint64_t
named(uint32_t level, uint64_t partition, uint64_t file)
{
	QcMergedIndex merged = qc_merged_of(level, file);
	uint64_t	found = 0;

	return qc_merged_ask(&cache, 1, &merged, partition, file, &found) == QC_MERGED_HERE ? found : 0;
}

/* An index stays as it is until three quarters of its records are gone, and is then written once. */
static void
test_threshold(void)
{
	begin(16, MAX_BYTES);
	CHECK_U64(prune(17), 0);
	for (uint64_t file = 2; file <= 13; file++)
		delete_file(file);
	CHECK_U64(prune(17), 0);
	CHECK_U64(cells(2, 1), 16 * KEYS);
	delete_file(14);
	CHECK_U64(prune(17), 1);
	CHECK_U64(cells(2, 1), 3 * KEYS);
	CHECK_U64(prune(17), 0);
	for (uint64_t partition = 1; partition <= KEYS; partition++)
	{
		CHECK_U64(named(2, partition, 1), 1);
		CHECK_U64(named(2, partition, 8), 0);
		CHECK_U64(named(2, partition, 16), 16);
	}
	end();
}

/* An index without files stays, empty, and spares a search all those numbers. */
static void
test_empty_index_stays(void)
{
	QcMergedIndex merged = qc_merged_of(2, 17);
	uint64_t	file;

	begin(32, MAX_BYTES);
	thin_out(1, 32, 32);
	CHECK_U64(prune(33), 2);
	CHECK_U64(cells(2, 1), 1);
	CHECK_U64(qc_merged_ask(&cache, 1, &merged, STRAGGLER, 20, &file), QC_MERGED_ELSEWHERE);
	end();
}

/* A lost index over deleted files is written at once, and not from an index for every four numbers. */
static void
test_lost_over_gap(void)
{
	QcMergedMake make = how(4097, MAX_BYTES);
	uint64_t	syncs;

	begin(4, MAX_BYTES);
	syncs = sim_disk_count(hand.disk, SIM_OP_SYNC);
	CHECK_U64(qc_merged_make(&make, &err), QC_OK);
	CHECK(sim_disk_count(hand.disk, SIM_OP_SYNC) - syncs <= 2 * 4 * 5);
	CHECK_U64(named(6, STRAGGLER, 3), 3);
	end();
}

/* Each call takes one step, which opens at most a few files. Files may go between two steps. */
static void
test_pauses(void)
{
	QcMergedMake make = how(65, MAX_BYTES);
	QcPrune		state = {.slack = QC_PRUNE_SLACK};
	QcStatus	status = QC_END;
	uint64_t	calls = 0;

	begin(64, MAX_BYTES);
	thin_out(1, 64, 1);
	for (; status == QC_END; calls++)
	{
		uint64_t	opens = sim_disk_opens(hand.disk);

		steps_left = 0;
		status = qc_merged_prune(&make, &state, &err);
		CHECK(sim_disk_opens(hand.disk) - opens <= 3);
		if (calls == 70)
			delete_file(50);
	}
	CHECK_U64(status, QC_OK);
	CHECK(calls > 2 * 64);
	CHECK_U64(cells(3, 1), 63);
	CHECK_U64(named(3, STRAGGLER, 51), 51);
	end();
}

/* Without the .qidx of a file that exists, the old index stays. */
static void
test_lacking_qidx(void)
{
	begin(16, MAX_BYTES);
	thin_out(1, 16, 8);
	CHECK_U64(hand.io->unlink(hand.io->context, "qlog/q1/r00000009.qidx"), 0);
	CHECK_U64(prune(17), 0);
	CHECK_U64(named(2, STRAGGLER, 9), 9);
	CHECK_U64(qc_read_build_idx(&hand.files, 1, 9, &err), QC_OK);
	CHECK_U64(prune(17), 1);
	CHECK_U64(cells(2, 1), 2);
	end();
}

/* Parts that were too large are not read again, and join once they are pruned. */
static void
test_parts_join(void)
{
	size_t		max_bytes = (size_t) 1024 * QC_MERGED_CELL;
	QcMergedMake make = how(17, max_bytes);
	uint64_t	reads;

	begin(16, max_bytes);
	CHECK_U64(cells(2, 1), 0);
	too_large = 0;
	reads = sim_disk_count(hand.disk, SIM_OP_READ);
	CHECK_U64(qc_merged_make(&make, &err), QC_OK);
	CHECK_U64(sim_disk_count(hand.disk, SIM_OP_READ) - reads, 4 + 2);	/* their heads, and two
																		 * listings */
	thin_out(1, 16, 4);
	CHECK_U64(prune(17), 4);
	CHECK_U64(qc_merged_make(&make, &err), QC_OK);
	CHECK_U64(cells(2, 1), 4);
	end();
}

/* A power cut at any step leaves the old index or the new one, and the next round finishes the work. */
static void
test_crashes(void)
{
	bool		crashed = true;
	uint64_t	crashes = 0;

	for (uint64_t point = 0; crashed; point++)
	{
		QcMergedMake make = how(5, MAX_BYTES);
		QcPrune		state = {.slack = QC_PRUNE_SLACK};

		begin(4, MAX_BYTES);
		thin_out(1, 4, 2);
		qc_files_close(&hand.files);
		sim_disk_reboot(hand.disk, SIM_KEEP_ALL, SIM_KEEP_ALL); /* makes the handmade files durable */
		sim_disk_crash_at(hand.disk, sim_disk_steps(hand.disk) + 1 + point / 3, (SimPoint) (point % 3));
		(void) qc_merged_prune(&make, &state, &err);
		crashed = sim_disk_crashed(hand.disk);
		crashes += crashed;
		qc_files_close(&hand.files);
		sim_disk_reboot(hand.disk, SIM_LOSE_ALL, point % 2 == 0 ? SIM_LOSE_ALL : SIM_KEEP_ALL);
		CHECK(cells(1, 1) == 4 * KEYS || cells(1, 1) == 2);
		CHECK_U64(named(1, STRAGGLER, 3), 3);
		(void) prune(5);
		CHECK_U64(cells(1, 1), 2);
		end();
	}
	CHECK(crashes >= 3 * 5);
}

int
main(void)
{
	UNIT_RUN(test_threshold);
	UNIT_RUN(test_empty_index_stays);
	UNIT_RUN(test_lost_over_gap);
	UNIT_RUN(test_pauses);
	UNIT_RUN(test_lacking_qidx);
	UNIT_RUN(test_parts_join);
	UNIT_RUN(test_crashes);
	return unit_end();
}
