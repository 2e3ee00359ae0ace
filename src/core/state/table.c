/*
 * table.c
 *		Moving the chains of a hash table to its wide buckets (table.h).
 */
#include "core/state/table.h"

#define CROWDED_CHAIN 2			/* the average length from which a table widens */

static QcRef *
table_next_field(const QcState *st, QcRef ref, size_t next_offset)
{
	return (QcRef *) ((uint8_t *) qc_mem_at(&st->mem, ref) + next_offset);
}

void
qc_table_widen(QcState *st, QcTable *table, QcTableHash hash, size_t next_offset)
{
	QcRef		ref;

	qc_assert_exclusive(st);
	if (table->count <= CROWDED_CHAIN * table->nbuckets || table->nwide == 0 || table->nmoved == table->nbuckets)
		return;
	ref = *qc_table_bucket(st, table, table->nmoved);

	/* The chain spreads over the wide buckets whose numbers end with the same bits. */
	for (uint32_t i = table->nmoved++; i < table->nwide; i += table->nbuckets)
		*qc_table_bucket(st, table, i) = 0;
	while (ref != 0)
	{
		QcRef	   *end = qc_table_bucket(st, table, hash(st, ref));
		QcRef	   *next = table_next_field(st, ref, next_offset);

		/* The order stays, because a lookup must find the newer of two partitions with one name. */
		while (*end != 0)
			end = table_next_field(st, *end, next_offset);
		*end = ref;
		ref = *next;
		*next = 0;
	}
}
