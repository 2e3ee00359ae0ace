/*
 * test_id_index.c
 *		.qids: every id is found in its record and in no other, whatever has happened to the index or to the log file.
 */
#include <errno.h>

#include "id_log.h"
#include "unit.h"

#define RECORDS		140			/* two blocks of entries */
#define MANY		4000		/* enough for an active file to be saved repeatedly */
#define INDEX_SIZE	(48 + (2 + 2 + 2 * RECORDS) * 16)

static Hand hand;
static uint64_t offsets[MANY];
static QcError err;

static void
begin(uint32_t records)
{
	hand_begin(&hand, QC_LAYOUT_FLAT, 1);
	for (uint32_t r = 0; r < records; r++)
		offsets[r] = id_log_append(&hand, r);
}

/* Search with the knowledge of one process.  Returns the one offset that is found, 0 for none, and UINT64_MAX otherwise. */
static uint64_t
find(QcIdIndex *index, uint64_t end, uint32_t record, uint32_t i)
{
	uint8_t		id[QC_ID_SIZE];
	QcIdOffsets found = {0};
	uint64_t	offset;

	id_log_id(record, i, id);
	offset = qc_ids_find(index, &hand.files, end, id, &found, &err) != QC_OK || found.n > 1 ? UINT64_MAX :
		found.n == 0 ? 0 : found.offsets[0];
	qc_ids_free_offsets(&found);
	return offset;
}

/* How many ids of every nth record are not found at their place? */
static uint32_t
misses(QcIdIndex *index, uint64_t end, uint32_t records, uint32_t nth)
{
	uint32_t	n = 0;

	for (uint32_t r = 0; r < records; r += nth)
		for (uint32_t i = 0; i < ID_LOG_MESSAGES; i++)
			n += find(index, end, r, i) != offsets[r];
	return n;
}

/* The same in a closed file, for a process that knows nothing yet. */
static uint32_t
fresh_misses(uint32_t records, uint32_t nth)
{
	QcIdIndex	index = {.log = 1, .file = 1};
	uint32_t	n = misses(&index, QC_IDS_CLOSED, records, nth);

	qc_ids_reset(&index);
	return n;
}

static void
test_closed_file(void)
{
	QcIdIndex	index = {.log = 1, .file = 1};
	uint64_t	reads;

	begin(RECORDS);
	CHECK(!qc_ids_open(&index, &hand.files));
	CHECK_U64(fresh_misses(RECORDS, 1), 0);
	CHECK_U64(hand_size(&hand, ID_LOG_PATH), INDEX_SIZE);

	/*
	 * Another process takes the file over. A search reads its head, its directory, the last
	 * record's checksum and one block.
	 */
	CHECK(qc_ids_open(&index, &hand.files));
	CHECK_U64(find(&index, QC_IDS_CLOSED, RECORDS + 10, 0), 0);
	reads = sim_disk_count(hand.disk, SIM_OP_READ);
	CHECK_U64(find(&index, QC_IDS_CLOSED, 7, 1), offsets[7]);
	CHECK_U64(sim_disk_count(hand.disk, SIM_OP_READ) - reads, 4);
	CHECK_U64(index.nruns, 0);
	qc_ids_reset(&index);
	hand_end(&hand);
}

/* One process follows the file as it grows, and another one joins late. */
static void
test_active_file(void)
{
	QcIdIndex	first = {.log = 1, .file = 1};
	QcIdIndex	second = first;
	uint32_t	saves = 0;
	uint64_t	end = 0;

	begin(0);
	for (uint32_t r = 0; r < MANY; r++)
	{
		uint64_t	saved = first.saved;

		offsets[r] = id_log_append(&hand, r);
		end = hand_log(&hand, 1)->tail;
		CHECK_U64(find(&first, end, r, 0), offsets[r]);
		saves += first.saved != saved;
	}
	CHECK(saves >= 2 && saves <= end / (256 << 10));
	CHECK_U64(misses(&first, end, MANY, 7), 0);
	CHECK_U64(misses(&second, end, MANY, 7), 0);
	CHECK_U64(second.nruns, first.nruns);

	/*
	 * The second saves the closed file, so the first has entries in memory that are in the .qids
	 * too.
	 */
	CHECK_U64(misses(&second, QC_IDS_CLOSED, MANY, 7), 0);
	CHECK_U64(misses(&first, end, MANY, 7), 0);
	CHECK_U64(misses(&first, QC_IDS_CLOSED, MANY, 7), 0);
	CHECK_U64(first.saved_runs, 2 * MANY);
	qc_ids_reset(&first);
	qc_ids_reset(&second);
	hand_end(&hand);
}

/* Each cut and each flipped byte is noticed, by a process that has used the file before or not, and the file is made again. */
static void
test_damaged_index(void)
{
	uint8_t		good[INDEX_SIZE + 1];
	uint8_t		bytes[INDEX_SIZE + 1];

	begin(RECORDS);
	CHECK_U64(fresh_misses(1, 1), 0);
	CHECK_U64(id_log_get_index(&hand, good, sizeof(good)), INDEX_SIZE);
	for (size_t at = 0; at < INDEX_SIZE; at += at < 128 ? 1 : 37)
	{
		for (int way = 0; way < 4; way++)
		{
			QcIdIndex	index = {.log = 1, .file = 1};
			QcIdIndex	decoded = index;
			size_t		len = way & 1 ? at : INDEX_SIZE;

			CHECK(way < 2 || qc_ids_open(&index, &hand.files));
			memcpy(bytes, good, INDEX_SIZE);
			bytes[at] ^= 4;
			id_log_put_index(&hand, bytes, len);
			CHECK_U64(qc_ids_decode(&decoded, bytes, len, &err), QC_DAMAGED);
			CHECK_U64(misses(&index, QC_IDS_CLOSED, RECORDS, RECORDS - 1), 0);
			CHECK_BYTES(bytes, id_log_get_index(&hand, bytes, sizeof(bytes)), good, INDEX_SIZE);
			qc_ids_reset(&index);
		}
	}
	hand_end(&hand);
}

/* Recovery has cut the log file, and other records have filled it to the same length. */
static void
test_stale_index(void)
{
	uint64_t	length;

	begin(RECORDS);
	length = hand_log(&hand, 1)->tail;
	CHECK_U64(fresh_misses(1, 1), 0);
	hand_log(&hand, 1)->tail = offsets[RECORDS - 1];
	offsets[RECORDS + 2] = id_log_append(&hand, RECORDS + 2);
	CHECK_U64(hand_log(&hand, 1)->tail, length);
	offsets[RECORDS - 1] = 0;
	CHECK_U64(fresh_misses(RECORDS + 3, RECORDS + 2), 0);
	CHECK_U64(fresh_misses(RECORDS, 1), 0);
	hand_end(&hand);
}

/* A damaged record or zeros among the records are reported, and no index is saved that would hide the later ones. */
static void
test_damaged_log(void)
{
	static const uint8_t zeros[4];

	for (uint64_t at = 0; at <= 60; at += 60)
	{
		begin(RECORDS);
		hand_write(&hand, 1, 1, offsets[50] + at, zeros, sizeof(zeros));
		CHECK_U64(fresh_misses(1, 1), ID_LOG_MESSAGES);
		CHECK_U64(err.code, QC_DAMAGED);
		CHECK_U64(hand_size(&hand, ID_LOG_PATH), UINT64_MAX);
		hand_end(&hand);
	}
}

static void
test_failed_save(void)
{
	for (uint64_t step = 1; step <= 3; step++)
	{
		begin(RECORDS);
		sim_disk_fail(hand.disk, SIM_OP_COUNT, step, ENOSPC);
		CHECK_U64(fresh_misses(RECORDS, 1), 0);
		CHECK_U64(hand_size(&hand, ID_LOG_PATH), UINT64_MAX);
		CHECK_U64(hand_size(&hand, ID_LOG_PATH ".tmp"), UINT64_MAX);
		hand_end(&hand);
	}
}

int
main(void)
{
	UNIT_RUN(test_closed_file);
	UNIT_RUN(test_active_file);
	UNIT_RUN(test_damaged_index);
	UNIT_RUN(test_stale_index);
	UNIT_RUN(test_damaged_log);
	UNIT_RUN(test_failed_save);
	return unit_end();
}
