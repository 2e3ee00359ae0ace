/*
 * fuzz_past.c
 *		The files of the history: no decoder reads outside, and rows that are accepted come out the same when they are encoded again.
 *
 * The first byte of an input chooses the decoder. Checksums are repaired, so that mutated bytes get past them.
 */
#include "fuzz.h"

#include <stdlib.h>
#include <xxhash.h>

#include "core/past/change.h"
#include "core/past/row_codec.h"
#include "core/past/tally.h"

enum
{
	AS_FILE,
	AS_BLOCK,
	AS_TALLIES,
	AS_INVENTORY,
	AS_CHANGE,
	DECODERS
};

static QcPastBuilder builder;
static QcPastInventory inventory;
static uint8_t encoded[QC_PAST_BLOCK_MAX + QC_PAST_INVENTORY_MAX];
static bool is_full;

/* A QcPastVisitor that reads every byte of a row into the digest at context. */
static void
digest_row(void *context, const QcPastRow *row)
{
	uint64_t   *digest = context;
	uint64_t	numbers[] = {row->kind, row->flags, row->cause, row->role, row->queue, (uint64_t) row->at, row->dedup, row->attempt, row->removed};
	QcStr		strings[] = {row->worker, row->group, row->partition, {row->id, QC_ID_SIZE}};

	FUZZ_CHECK(row->kind < QC_PAST_KINDS && row->text.len <= QC_PAST_TEXT_MAX);
	*digest = XXH3_64bits_withSeed(numbers, sizeof(numbers), *digest);
	for (size_t i = 0; i < sizeof(strings) / sizeof(strings[0]); i++)
	{
		FUZZ_CHECK(strings[i].len <= QC_PAST_NAME_MAX);
		*digest = XXH3_64bits_withSeed(strings[i].bytes, strings[i].len, *digest);
	}
	*digest = XXH3_64bits_withSeed(row->text.bytes, row->text.len, *digest);
}

static void
copy_row(void *context, const QcPastRow *row)
{
	if (is_full)
		return;
	digest_row(context, row);
	is_full = !qc_past_builder_add(&builder, row);
}

/* The rows of a block, and the sum of their times. */
typedef struct Census
{
	uint64_t	rows;
	uint64_t	times;
} Census;

static void
count_event(void *context, const QcPastRow *event, uint32_t nrows)
{
	Census	   *census = context;

	census->rows += nrows;
	census->times += nrows * (uint64_t) event->at;
}

static void
count_row(void *context, const QcPastRow *row)
{
	count_event(context, row, 1);
}

/* A skim agrees with a visit, also about where a block is malformed. */
static void
check_skim(const QcPastBlock *block)
{
	Census		visited = {0};
	Census		skimmed = {0};

	FUZZ_CHECK(qc_past_rows_visit(block, count_row, &visited) == qc_past_rows_skim(block, &(QcPastSkimmer) {.event = count_event, .context = &skimmed}));
	FUZZ_CHECK(visited.rows == skimmed.rows && visited.times == skimmed.times);
}

static void
check_rows(QcPastBlock block)
{
	static uint8_t room[QC_PAST_BODY_MAX];
	uint64_t	digests[2] = {0};
	uint32_t	len;

	if (!qc_past_block_unpack(&block, room))
		return;
	check_skim(&block);
	is_full = false;
	builder.keeps_texts = true;
	(void) qc_past_rows_visit(&block, copy_row, &digests[0]);
	len = qc_past_builder_finish(&builder, encoded);
	if (len == 0)
		return;
	qc_past_blocks_seal(encoded, len, 1, 0);
	FUZZ_CHECK(qc_past_block_find(encoded, len, 1, 0, &block) == 0 && qc_past_block_unpack(&block, room));
	FUZZ_CHECK(qc_past_rows_visit(&block, digest_row, &digests[1]) && digests[0] == digests[1]);
}

static void
check_file(const uint8_t *bytes, size_t len)
{
	QcPastBlock block;

	for (size_t at = 0; (at += qc_past_block_find(bytes + at, len - at, 1, at, &block)) < len; at += qc_past_block_size(&block))
	{
		FUZZ_CHECK(at + qc_past_block_size(&block) <= len);
		check_rows(block);
	}
}

static void
check_tallies(const uint8_t *bytes, size_t len)
{
	QcTallyCount room[QC_TALLY_SLOTS];
	QcTally		tally;
	QcReader	r;

	for (qc_reader_init(&r, bytes, len); qc_reader_left(&r) > 0 && qc_tally_get(&r, &tally, room);)
		FUZZ_CHECK(qc_tally_put(encoded, &tally) - encoded <= QC_TALLY_ENCODED_MAX && qc_tally_quantile(&tally, 0.95) >= -1);
}

static void
check_inventory(uint8_t *bytes, size_t len)
{
	if (len >= 12)
		qc_store_u64(bytes + 4, XXH3_64bits(bytes + 12, len - 12));
	if (!qc_past_inventory_get(bytes, len, &inventory))
		return;
	qc_past_inventory_add_gap(&inventory, (QcPastGap) {QC_GAP_CRASH, 1, INT64_MIN, INT64_MAX}, 1);
	FUZZ_CHECK(qc_past_inventory_get(encoded, qc_past_inventory_put(encoded, &inventory), &inventory));
}

static void
one_input(unsigned mode, uint8_t *bytes, size_t len)
{
	QcPastChange change;

	if (mode % DECODERS == AS_BLOCK && len >= QC_PAST_HEADER_SIZE)
		qc_store_u64(bytes + 4, XXH3_64bits_withSeed(bytes + 12, len - 12, 1));
	if (mode % DECODERS <= AS_BLOCK)
		check_file(bytes, len);
	else if (mode % DECODERS == AS_TALLIES)
		check_tallies(bytes, len);
	else if (mode % DECODERS == AS_INVENTORY)
		check_inventory(bytes, len);
	else if (qc_past_change_get(bytes, len, &change))
		FUZZ_CHECK(change.kind < QC_CHANGE_KINDS && change.series < QC_SERIES && change.bytes + change.len == bytes + len);
}

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	return fuzz_with_mode(data, size, one_input);
}

#ifndef FUZZ_LIBFUZZER
static void
seed(uint8_t mode, size_t len)
{
	encoded[0] = mode;
	fuzz_seed(encoded, 1 + len);
}

/* A block with texts is not packed, so its mutations reach the decoder of rows. */
static void
seed_rows(uint8_t first, uint8_t n)
{
	QcStr		name = {(const uint8_t *) "name", 4};
	uint32_t	len;

	builder.keeps_texts = n < QC_PAST_KINDS;
	for (uint8_t i = first; i < first + n; i++)
	{
		QcPastRow	row = {.kind = i % QC_PAST_KINDS, .flags = i % 8, .queue = 1, .at = 1000 + i, .popped_at = 900, .worker = name, .group = name,
			.text = i & QC_PAST_HAD_TEXT ? name : (QcStr) {0}, .id = {1,[15] = i}, .dedup = i % 2, .attempt = i % 3, .partition = name,
			.continues = n > QC_PAST_KINDS && i % 4 != 0};

		FUZZ_CHECK(qc_past_builder_add(&builder, &row));
	}
	len = qc_past_builder_finish(&builder, encoded + 1);
	qc_past_blocks_seal(encoded + 1, len, 1, 0);
	seed(AS_FILE, len);
	seed(AS_BLOCK, len);
}

static void
add_seeds(void)
{
	QcTallyCount counts[] = {{3, QC_OUTCOME_ACKED}, {3, QC_TALLY_FIRST_BUCKET + 80}};

	for (int kind = 0; kind < QC_PAST_KINDS; kind++)
		seed_rows((uint8_t) kind, (uint8_t) (1 + kind % 2));
	seed_rows(0, 100);
	seed(AS_TALLIES, (size_t) (qc_tally_put(encoded + 1, &(QcTally) {.hour = 7, .ncounts = 2, .queue = 1, .counts = counts}) - encoded - 1));
	inventory.ngaps = inventory.nfiles = 2;
	seed(AS_INVENTORY, qc_past_inventory_put(encoded + 1, &inventory));
	qc_past_change_put(encoded + 1, &(QcPastChange) {.number = 1});
	seed(AS_CHANGE, QC_PAST_CHANGE_HEAD + 8);
}

int
main(int argc, char **argv)
{
	return fuzz_main(argc, argv, "past", 100000, LLVMFuzzerTestOneInput, add_seeds);
}
#endif
