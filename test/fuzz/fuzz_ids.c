/*
 * fuzz_ids.c
 *		.qids: whatever the file holds, a search finds the right record.
 *
 * The first byte says whether the checksums are repaired (1), and whether the log file counts as active (2).	A repaired file
 * can lie, so then a search need only stay within bounds, and end.
 */
#include "fuzz.h"

#include "id_log.h"

#define RECORDS 140				/* two blocks of entries */

static Hand hand;
static uint64_t offsets[RECORDS];

static void
set_up(void)
{
	hand_begin(&hand, QC_LAYOUT_FLAT, 1);
	for (uint32_t r = 0; r < RECORDS; r++)
		offsets[r] = id_log_append(&hand, r);
}

static void
one_index(unsigned mode, uint8_t *bytes, size_t len)
{
	QcIdIndex	index = {.log = 1, .file = 1};
	QcIdIndex	decoded = index;
	uint64_t	end = mode & 2 ? hand_log(&hand, 1)->tail : QC_IDS_CLOSED;
	uint64_t	lot = qc_digest(bytes, len);
	QcError		err;
	QcStatus	status;

	if (mode & 1)
		id_log_repair(bytes, len);
	id_log_put_index(&hand, bytes, len);
	status = qc_ids_decode(&decoded, bytes, len, &err);
	FUZZ_CHECK(status == QC_OK || status == QC_DAMAGED);
	for (uint32_t i = 0; i < 2 * ID_LOG_MESSAGES; i++, lot /= RECORDS)
	{
		uint8_t		id[QC_ID_SIZE];
		QcIdOffsets found = {0};

		id_log_id(lot % RECORDS, i % ID_LOG_MESSAGES, id);
		FUZZ_CHECK(qc_ids_names(&decoded, id, offsets[lot % RECORDS]) || offsets[lot % RECORDS] >= decoded.length || (mode & 1));
		status = qc_ids_find(&index, &hand.files, end, id, &found, &err);
		if (mode & 1)
			FUZZ_CHECK(status == QC_OK || status == QC_DAMAGED);
		else
			FUZZ_CHECK(status == QC_OK && found.n == 1 && found.offsets[0] == offsets[lot % RECORDS]);
		qc_ids_free_offsets(&found);
	}
	qc_ids_reset(&index);
	qc_ids_reset(&decoded);

	/* The disk would remember all earlier files until their directory is synced. */
	FUZZ_CHECK(hand.io->sync_directory(hand.io->context, "qlog/q1") == 0);
}

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	if (hand.disk == NULL)
		set_up();
	return fuzz_with_mode(data, size, one_index);
}

#ifndef FUZZ_LIBFUZZER
static uint32_t covered;		/* records of the example */

static size_t
example(uint8_t *out)
{
	QcIdIndex	index = {.log = 1, .file = 1};
	Hand		other;
	size_t		len;

	hand_begin(&other, QC_LAYOUT_FLAT, 1);
	for (uint32_t r = 0; r < covered; r++)
		(void) id_log_append(&other, r);
	FUZZ_CHECK(qc_ids_extend(&index, &other.files, QC_IDS_CLOSED, NULL) == QC_OK);
	len = id_log_get_index(&other, out, FUZZ_INPUT_MAX / 2);
	hand_end(&other);
	return len;
}

/* A whole index, and a short one of the file's beginning, in which most mutations hit the directory. */
static void
add_seeds(void)
{
	covered = RECORDS;
	fuzz_seed_modes(4, example, FUZZ_INPUT_MAX / 2);
	covered = 2;
	fuzz_seed_modes(4, example, FUZZ_INPUT_MAX / 2);
}

int
main(int argc, char **argv)
{
	return fuzz_main(argc, argv, "ids", 12000, LLVMFuzzerTestOneInput, add_seeds);
}
#endif
