/*
 * test_deltas.c
 *		The deltas of the checkpoint store: a model against an array, their stored form, and when they are used.
 */
#define _GNU_SOURCE
#include "store_home.h"
#include "unit.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "../sim/sim_random.h"
#include "store/backend.h"
#include "store/deltas.h"

#define KEYS		3000
#define DIRECT_FROM 2900		/* keys from here on are of the direct kind */
#define KEY_BYTES	9
#define VALUE_MAX	200
#define LARGE_MAP	(1024 * MIB)

/* ---- a backend that refuses writes ---- */

static const QsBackend *real;
static QsBackend refusing;
static size_t room = SIZE_MAX;	/* a longer batch finds no space */
static bool loses_answers;		/* a write succeeds, and reports an I/O error */

static QcStatus
refusing_apply(QsStore *store, const void *batch, size_t len, QcError *err)
{
	QcStatus	status = len > room ? qc_error_set(err, QC_NOSPACE, "no room") : real->apply(store, batch, len, err);

	return status == QC_OK && loses_answers ? qc_error_set(err, QC_IO, "no answer") : status;
}

static QsStore *
open_refusing(const Home *home, uint64_t map_max)
{
	QsStore    *store = home_must_open(home, map_max, true, false);

	real = store->backend;
	refusing = *real;
	refusing.apply = refusing_apply;
	store->backend = &refusing;
	return store;
}

/* ---- rows that stand for numbers ---- */

/* The number that each key has, or 0 if it is absent. */
typedef struct Contents
{
	uint32_t	of[KEYS];
} Contents;

/* A read that is under way. */
typedef struct Seen
{
	Contents	contents;
	int64_t		last;
} Seen;

static uint8_t bytes[KEYS * QC_BATCH_OP_SIZE(KEY_BYTES, VALUE_MAX + 4)];
static QcError err;

static void
make_key(uint32_t n, uint8_t key[KEY_BYTES])
{
	key[0] = n < DIRECT_FROM ? 'E' : 'K';
	qc_store_u64(key + 1, __builtin_bswap64(37 * (uint64_t) n));
}

static void
put_number(QcWriter *batch, uint32_t n, uint32_t number)
{
	uint8_t		key[KEY_BYTES];
	uint8_t		value[VALUE_MAX + 4] = {};

	make_key(n, key);
	qc_store_u32(value, number);
	if (number == 0)
		qc_batch_delete(batch, key, KEY_BYTES);
	else
		qc_batch_put(batch, key, KEY_BYTES, value, 4 + number % VALUE_MAX);
}

static QcStatus
see_row(void *context, const uint8_t *key, size_t key_len, const uint8_t *value, size_t value_len, QcError *)
{
	Seen	   *seen = context;
	int64_t		n = (int64_t) (__builtin_bswap64(qc_load_u64(key + 1)) / 37);

	if (!CHECK(key_len == KEY_BYTES && n > seen->last && n < KEYS && value_len == 4 + qc_load_u32(value) % VALUE_MAX))
		return QC_INTERNAL;
	seen->last = n;
	seen->contents.of[n] = qc_load_u32(value);
	return QC_OK;
}

/* qs_read must show all of the contents. qs_read_prefix must show the direct kind, and the rest if there is no delta. */
static void
check_contents(QsStore *store, const Contents *expected)
{
	Seen		all = {.last = -1};
	Seen		rows = {.last = -1};
	size_t		from;

	CHECK_U64(qs_read(store, see_row, &all, &err), QC_OK);
	CHECK(memcmp(&all.contents, expected, sizeof(Contents)) == 0);
	CHECK_U64(qs_deltas_load(store, &err), QC_OK);
	from = qs_unfolded(store) == 0 ? 0 : DIRECT_FROM;
	CHECK_U64(qs_read_prefix(store, (const uint8_t *) "E", 1, see_row, &rows, &err), QC_OK);
	CHECK_U64(qs_read_prefix(store, (const uint8_t *) "K", 1, see_row, &rows, &err), QC_OK);
	CHECK(memcmp(rows.contents.of + from, expected->of + from, (KEYS - from) * sizeof(uint32_t)) == 0);
}

/* Fill `bytes` with a random batch, apply it to *contents, and return its length. */
static size_t
draw_batch(uint64_t *random, Contents *contents)
{
	uint64_t	most = sim_random_below(random, 4) == 0 ? 1200 : 30;
	QcWriter	batch;

	qc_writer_init(&batch, bytes, sizeof(bytes));
	for (uint64_t left = 1 + sim_random_below(random, most); left > 0; left--)
	{
		uint32_t	n = (uint32_t) sim_random_below(random, KEYS);

		contents->of[n] = sim_random_below(random, 4) == 0 ? 0 : 1 + (uint32_t) sim_random_below(random, INT32_MAX);
		put_number(&batch, n, contents->of[n]);
	}
	return batch.len;
}

/* ---- the model ---- */

/* One store, and what it should hold. */
typedef struct Model
{
	Home		home;
	QsStore    *store;
	uint64_t	random;
	Contents	contents;
	uint32_t	refused;
	uint32_t	amid_folds;		/* appends */
} Model;

static void
reopen(Model *model)
{
	QsStore    *tool;

	qs_close(model->store);
	tool = home_must_open(&model->home, LARGE_MAP, false, true);
	check_contents(tool, &model->contents);
	qs_close(tool);
	model->store = open_refusing(&model->home, LARGE_MAP);
}

static void
move_to_copy(Model *model)
{
	Home		home;
	QsStore    *copy;

	home_begin(&home, false);
	copy = open_refusing(&home, LARGE_MAP);
	CHECK_U64(qs_deltas_load(copy, &err), QC_OK);
	CHECK_U64(qs_copy(model->store, copy, &err), QC_OK);
	qs_close(model->store);
	home_end(&model->home);
	model->home = home;
	model->store = copy;
}

/* Staged rows count only if a batch follows. */
static void
stage(Model *model, bool commits)
{
	Contents	next = model->contents;

	CHECK_U64(qs_stage(model->store, bytes, draw_batch(&model->random, &next), &err), QC_OK);
	CHECK_U64(qs_unfolded(model->store), 0);
	if (commits && CHECK_U64(qs_apply(model->store, bytes, draw_batch(&model->random, &next), &err), QC_OK))
		model->contents = next;
	else
		reopen(model);
}

/* Append, apply or fold, perhaps with too little room. A refused write must change nothing. */
static void
write_something(Model *model, uint64_t dice)
{
	Contents	next = model->contents;
	QsStore    *store = model->store;
	uint32_t	before;
	QcStatus	status;

	CHECK_U64(qs_deltas_load(store, &err), QC_OK);
	before = qs_unfolded(store);
	room = sim_random_below(&model->random, 5) == 0 ? sim_random_below(&model->random, 10000) : SIZE_MAX;
	if (dice < 16)
	{
		model->amid_folds += qs_fold_is_due(store);
		status = qs_append(store, bytes, draw_batch(&model->random, &next), 'K', &err);
		CHECK_U64(qs_unfolded(store), before + (status == QC_OK));
	}
	else if (dice < 25)
		status = qs_fold_slice(store, 1 + (uint32_t) sim_random_below(&model->random, 900), &err);
	else if ((status = qs_apply(store, bytes, draw_batch(&model->random, &next), &err)) == QC_OK)
		CHECK_U64(qs_unfolded(store), 0);
	room = SIZE_MAX;
	if (status == QC_OK)
		model->contents = next;
	else
		model->refused += CHECK_U64(status, QC_NOSPACE);
}

static void
run_model(bool simulated, uint64_t steps)
{
	static Model model;

	model = (Model) {.random = 1 + simulated};
	home_begin(&model.home, simulated);
	model.store = open_refusing(&model.home, LARGE_MAP);
	for (uint64_t step = 0; step < steps; step++)
	{
		uint64_t	dice = sim_random_below(&model.random, 30);

		if (dice < 26)
			write_something(&model, dice);
		else if (dice < 28 || simulated)
			reopen(&model);
		else if (dice == 28)
			stage(&model, step % 2 == 0);
		else
			move_to_copy(&model);
		check_contents(model.store, &model.contents);
	}
	CHECK(model.refused > steps / 50 && model.amid_folds > steps / 10);
	qs_close(model.store);
	home_end(&model.home);
}

static void
test_model_in_lmdb(void)
{
	run_model(false, 400);
}

static void
test_model_on_the_simulated_disk(void)
{
	run_model(true, 400);
}

/* ---- single cases ---- */

static QcStatus
append_row(QsStore *store, const char *key, const char *value)
{
	QcWriter	batch;

	qc_writer_init(&batch, bytes, sizeof(bytes));
	if (value == NULL)
		qc_batch_delete(&batch, key, (uint16_t) strlen(key));
	else
		qc_batch_put(&batch, key, (uint16_t) strlen(key), value, (uint32_t) strlen(value));
	return qs_append(store, bytes, batch.len, 'K', &err);
}

/* Fill `bytes` with a batch that gives `number` to so many keys, `step` apart, and return its length. */
static size_t
make_batch(uint32_t n, uint32_t step, uint32_t number)
{
	QcWriter	batch;

	qc_writer_init(&batch, bytes, sizeof(bytes));
	for (uint32_t i = 0; i < n; i++)
		put_number(&batch, i * step % DIRECT_FROM, number);
	return batch.len;
}

/* The stored form must not change without a new version of the directory. */
static void
test_stored_form(void)
{
	static const uint8_t key[] = {1, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xfa, 0, 0, 0, 0};
	static const uint8_t value[] = {9, 0, 0, 0, 0, 0, 0, 0, QC_BATCH_PUT, 1, 0, 1, 0, 0, 0, 'a', '1'};
	QsDeltas	deltas = {.first = 5};
	QcWriter	batch;
	QcReader	reader;
	QsOp		op;

	CHECK_U64(qs_pieces_pack(&deltas, value + 8, 9, &err), QC_OK);
	qc_writer_init(&batch, bytes, sizeof(bytes));
	qs_pieces_put(&deltas, 0, QC_BATCH_PUT, &batch);
	CHECK_U64(batch.len, qs_pieces_batch_size(&deltas.list[0], QC_BATCH_PUT));
	qc_reader_init(&reader, bytes, batch.len);
	CHECK_U64(qs_batch_get(&reader, &op, &err), QC_OK);
	CHECK_BYTES(op.key, op.key_len, key, sizeof(key));
	CHECK_BYTES(op.value, op.value_len, value, sizeof(value));
	qs_pieces_free(&deltas);
}

/* Keys of any length keep their order, also if the store has nothing but deltas. */
static void
test_short_and_long_keys(void)
{
	Home		home;
	QsStore    *store;

	home_begin(&home, false);
	store = home_must_open(&home, MIB, true, false);
	CHECK_U64(append_row(store, "abcdefghb", "1"), QC_OK);
	CHECK_U64(append_row(store, "abcdefgh", "2"), QC_OK);
	CHECK_U64(append_row(store, "a", ""), QC_OK);
	check_rows(store, "a=;abcdefgh=2;abcdefghb=1;");
	CHECK_U64(apply_row(store, "abcdefgha", "3"), QC_OK);
	CHECK_U64(append_row(store, "abcdefgh", NULL), QC_OK);
	CHECK_U64(append_row(store, "z", "4"), QC_OK);
	CHECK_U64(append_row(store, "K", "5"), QC_OK);
	check_rows(store, "K=5;a=;abcdefgha=3;abcdefghb=1;z=4;");
	CHECK_U64(qs_unfolded(store), 3);
	CHECK_U64(append_row(store, "\001x", "6"), QC_INVALID);
	CHECK_U64(apply_row(store, "\001x", "6"), QC_INVALID);
	qs_close(store);
	home_end(&home);
}

static QcStatus
ask_for_prefixes(void *store, const uint8_t *, size_t, const uint8_t *, size_t, QcError *)
{
	CHECK(!qs_is_unfolded(store, (const uint8_t *) "G1", 2));
	CHECK(!qs_is_unfolded(store, (const uint8_t *) "E1", 2));
	CHECK(qs_is_unfolded(store, (const uint8_t *) "G2", 2));
	CHECK(qs_is_unfolded(store, (const uint8_t *) "E2", 2));
	CHECK(!qs_is_unfolded(store, (const uint8_t *) "E2x", 3));
	CHECK(!qs_is_unfolded(store, (const uint8_t *) "G3", 2));
	return QC_END;
}

/* A deletion counts as a change. */
static void
test_which_prefixes_are_unfolded(void)
{
	Home		home;
	QsStore    *store;

	home_begin(&home, true);
	store = home_must_open(&home, MIB, true, false);
	CHECK_U64(apply_row(store, "E1", "row"), QC_OK);
	CHECK_U64(append_row(store, "E2", "delta"), QC_OK);
	CHECK_U64(append_row(store, "G2a", NULL), QC_OK);
	CHECK_U64(qs_read(store, ask_for_prefixes, store, &err), QC_END);
	qs_close(store);
	home_end(&home);
}

/* Change each occurrence of a text in data.mdb, and return their number. */
static int
damage_text(const Home *home, const char *text)
{
	char		path[100];
	FILE	   *file;
	size_t		len;
	int			found = 0;

	(void) snprintf(path, sizeof(path), "%s/data.mdb", home->directory);
	file = fopen(path, "r+b");
	len = fread(bytes, 1, sizeof(bytes), file);
	for (uint8_t *at = bytes; (at = memmem(at, len - (size_t) (at - bytes), text, strlen(text))) != NULL; at++, found++)
		CHECK(fseek(file, at - bytes, SEEK_SET) == 0 && fputc('!', file) == '!');
	CHECK(fclose(file) == 0);
	return found;
}

static void
test_a_damaged_piece(void)
{
	Home		home;
	QsStore    *store;

	home_begin(&home, false);
	store = home_must_open(&home, MIB, true, false);
	CHECK_U64(append_row(store, "a", "needle"), QC_OK);
	CHECK(damage_text(&home, "needle") > 0);
	CHECK_U64(qs_read(store, NULL, NULL, &err), QC_DAMAGED);

	/* The writer goes on, and its fold mends the store. */
	CHECK_U64(append_row(store, "b", "1"), QC_OK);
	CHECK_U64(qs_fold_slice(store, QS_SLICE_ROWS, &err), QC_OK);
	check_rows(store, "a=needle;b=1;");

	/* Whoever opens the store later is told. */
	CHECK_U64(append_row(store, "c", "thread"), QC_OK);
	qs_close(store);
	CHECK(damage_text(&home, "thread") > 0);
	store = home_must_open(&home, MIB, false, false);
	CHECK_U64(qs_deltas_load(store, &err), QC_DAMAGED);
	CHECK_U64(append_row(store, "d", "1"), QC_DAMAGED);
	qs_close(store);
	home_end(&home);
}

/* If a delta was stored in spite of an error, the next one must not take its number. */
static void
test_a_write_whose_outcome_is_unknown(void)
{
	Home		home;
	QsStore    *store;

	home_begin(&home, true);
	store = open_refusing(&home, MIB);
	loses_answers = true;
	CHECK_U64(append_row(store, "a", "1"), QC_IO);
	loses_answers = false;
	CHECK_U64(append_row(store, "b", "2"), QC_OK);
	CHECK_U64(qs_unfolded(store), 2);
	loses_answers = true;
	CHECK_U64(qs_fold_slice(store, QS_SLICE_ROWS, &err), QC_IO);
	loses_answers = false;
	CHECK_U64(append_row(store, "a", "3"), QC_OK);
	check_rows(store, "a=3;b=2;");
	CHECK_U64(apply_row(store, "c", "4"), QC_OK);
	check_rows(store, "a=3;b=2;c=4;");
	qs_close(store);
	home_end(&home);
}

static void
test_a_fold_needs_little_room(void)
{
	Home		home;
	QsStore    *store;

	home_begin(&home, true);
	store = open_refusing(&home, LARGE_MAP);
	CHECK_U64(qs_append(store, bytes, make_batch(2000, 1, 100), 'K', &err), QC_OK);
	room = 1000;
	CHECK_U64(apply_row(store, "z", "1"), QC_NOSPACE);
	CHECK_U64(qs_unfolded(store), 1);
	room = 5000;
	CHECK_U64(apply_row(store, "z", "1"), QC_OK);
	room = SIZE_MAX;
	CHECK_U64(qs_unfolded(store), 0);
	CHECK_U64(count_rows(store), 2001);
	qs_close(store);
	home_end(&home);
}

static void
test_when_deltas_are_used(void)
{
	Home		home;
	QsStore    *store;
	uint64_t	rows_size;
	uint64_t	size;
	uint64_t	limit;
	uint64_t	appended = 0;

	home_begin(&home, false);
	store = home_must_open(&home, LARGE_MAP, true, false);
	CHECK(!qs_append_pays(store, bytes, make_batch(DIRECT_FROM, 1, 199)));
	CHECK_U64(qs_apply(store, bytes, make_batch(DIRECT_FROM, 1, 199), &err), QC_OK);
	qs_size(store, &rows_size, &limit);

	/* Scattered rows pay, but not neighbours, or rows that are a large part of the store. */
	CHECK(qs_append_pays(store, bytes, make_batch(100, 31, 199)));
	CHECK(!qs_append_pays(store, bytes, make_batch(100, 1, 199)));
	CHECK(!qs_append_pays(store, bytes, make_batch(2000, 31, 199)));
	while (!qs_fold_is_due(store) && appended < 2 * rows_size)
	{
		size_t		len = make_batch(100, 31, 199);

		CHECK_U64(qs_append(store, bytes, len, 'K', &err), QC_OK);
		appended += len;
	}
	CHECK(appended > rows_size * 3 / 4 && appended < rows_size * 5 / 4);
	qs_size(store, &size, &limit);
	CHECK(size > rows_size + 2 * appended);

	/* A small batch does not bring about a large fold. */
	CHECK(qs_append_pays(store, bytes, make_batch(100, 1, 199)));
	qs_close(store);

	/* Near its limit, a store takes no delta. */
	store = home_must_open(&home, 4 * MIB, false, false);
	CHECK(!qs_append_pays(store, bytes, make_batch(100, 31, 199)));
	qs_close(store);
	home_end(&home);
}

/* Tiny deltas take more room than their batches, and must still lead to a fold. */
static void
test_tiny_deltas_are_folded(void)
{
	Home		home;
	QsStore    *store;

	home_begin(&home, false);
	CHECK_U64(qs_open_temporary(home.directory, LARGE_MAP, &store, &err), QC_OK);
	for (uint32_t i = 0; i < 4000 && !qs_fold_is_due(store); i++)
		CHECK_U64(qs_append(store, bytes, make_batch(1, 1, 1), 'K', &err), QC_OK);
	CHECK(qs_fold_is_due(store));
	CHECK_U64(qs_fold_slice(store, QS_SLICE_ROWS, &err), QC_OK);
	CHECK(!qs_fold_is_due(store) && qs_unfolded(store) == 0);
	qs_close(store);
	home_end(&home);
}

/* If nobody folds, the batch that would pass the bound does. */
static void
test_the_bound(void)
{
	size_t		len = 10 * MIB;
	uint8_t    *large = calloc(2, len);
	Home		home;
	QsStore    *store;
	QcWriter	batch;

	home_begin(&home, true);
	store = home_must_open(&home, LARGE_MAP, true, false);
	qc_writer_init(&batch, large, len);
	qc_batch_put(&batch, "a", 1, large + len, (uint32_t) (len - QC_BATCH_OP_SIZE(1, 0)));
	for (uint32_t i = 1; i <= 7; i++)
	{
		CHECK_U64(qs_append(store, large, len, 'K', &err), QC_OK);
		CHECK_U64(qs_unfolded(store), i % 7);
	}
	CHECK_U64(count_rows(store), 1);
	qs_close(store);
	home_end(&home);
	free(large);
}

int
main(void)
{
	UNIT_RUN(test_model_in_lmdb);
	UNIT_RUN(test_model_on_the_simulated_disk);
	UNIT_RUN(test_stored_form);
	UNIT_RUN(test_short_and_long_keys);
	UNIT_RUN(test_which_prefixes_are_unfolded);
	UNIT_RUN(test_a_damaged_piece);
	UNIT_RUN(test_a_write_whose_outcome_is_unknown);
	UNIT_RUN(test_a_fold_needs_little_room);
	UNIT_RUN(test_when_deltas_are_used);
	UNIT_RUN(test_tiny_deltas_are_folded);
	UNIT_RUN(test_the_bound);
	return unit_end();
}
