/*
 * fuzz_deltas.c
 *		The pieces of deltas: a store with any rows is refused as damaged, or has the same contents before and after a fold.
 *
 * The input is a batch that goes past the store's validation, so it may write pieces.
 */
#include "fuzz.h"

#include "../sim/sim_store.h"
#include "core/format/record.h"
#include "store/backend.h"
#include "store/deltas.h"

#include <string.h>

/* The rows that a read has seen. */
typedef struct Seen
{
	uint64_t	digest;
	uint8_t		last[QS_KEY_MAX];
	size_t		last_len;
} Seen;

static QcStatus
see_row(void *context, const uint8_t *key, size_t key_len, const uint8_t *value, size_t value_len, QcError *)
{
	Seen	   *seen = context;
	int			order = memcmp(seen->last, key, key_len < seen->last_len ? key_len : seen->last_len);

	FUZZ_CHECK(key_len > 0 && key_len <= QS_KEY_MAX && key[0] > QS_PIECE_KIND);
	FUZZ_CHECK(order < 0 || (order == 0 && seen->last_len < key_len));
	memcpy(seen->last, key, key_len);
	seen->last_len = key_len;
	seen->digest = seen->digest * 31 + (qc_digest(key, key_len) ^ qc_digest(value, value_len));
	return QC_OK;
}

static void
check_store(QsStore *store)
{
	Seen		before = {};
	Seen		after = {};
	QcError		err;
	QcStatus	status = qs_read(store, see_row, &before, &err);

	FUZZ_CHECK(status == QC_OK || status == QC_DAMAGED);
	FUZZ_CHECK(qs_fold_slice(store, 2, &err) == status);
	if (status != QC_OK)
		return;
	FUZZ_CHECK(qs_apply(store, NULL, 0, &err) == QC_OK && qs_unfolded(store) == 0);
	FUZZ_CHECK(store->backend->read(store, see_row, &after, &err) == QC_OK && after.digest == before.digest);
}

/* The simulated store takes the operations up to the first invalid one. */
int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	SimDisk    *disk = sim_disk_new(1);
	QsStore    *store;
	QcError		err;

	FUZZ_CHECK(sim_store_open(disk, "store", UINT32_MAX, true, false, &store, &err) == QC_OK);
	FUZZ_CHECK(store->backend->apply(store, data, size, &err) == QC_OK);
	check_store(store);
	qs_close(store);
	sim_disk_free(disk);
	return 0;
}

#ifndef FUZZ_LIBFUZZER
/* Add a store of one row and three deltas, each of which has so many operations. */
static void
add_store(uint32_t ops, bool shrinks)
{
	static uint8_t inner[FUZZ_INPUT_MAX / 4];
	static uint8_t outer[FUZZ_INPUT_MAX];
	QsDeltas	deltas = {};
	QcWriter	store;

	qc_writer_init(&store, outer, sizeof(outer));
	qc_batch_put(&store, "E\1", 2, "old", 3);
	for (uint32_t n = 0; n < 3; n++)
	{
		QcWriter	batch;

		qc_writer_init(&batch, inner, sizeof(inner));
		for (uint32_t i = 0; i < ops; i++)
		{
			uint8_t		key[] = {'E', (uint8_t) (n + i)};
			uint64_t	value[20] = {};

			for (uint64_t at = 0; at < 20 && !shrinks; at++)
				value[at] = qc_digest(&(uint64_t) {at + 20 * i}, sizeof(uint64_t));
			qc_batch_put(&batch, key, sizeof(key), value, ops == 1 ? 3 : sizeof(value));
		}
		qc_batch_delete(&batch, "E\1", 2);
		FUZZ_CHECK(!batch.full && qs_pieces_pack(&deltas, inner, (uint32_t) batch.len, NULL) == QC_OK);
		qs_pieces_put(&deltas, n, QC_BATCH_PUT, &store);
	}
	FUZZ_CHECK(!store.full);
	fuzz_seed(outer, store.len);
	qs_pieces_free(&deltas);
}

static void
add_seeds(void)
{
	add_store(1, false);
	add_store(4, true);
	add_store(30, false);
}

int
main(int argc, char **argv)
{
	return fuzz_main(argc, argv, "deltas", 40000, LLVMFuzzerTestOneInput, add_seeds);
}
#endif
