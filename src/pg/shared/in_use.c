/*
 * in_use.c
 *		Filters of the partitions that open transactions have pushed to.
 */
#include "pg/shared/in_use.h"

#include "miscadmin.h"
#include "port/atomics.h"
#include "port/pg_bitutils.h"
#include "storage/proc.h"

#include "pg/base/compat.h"
#include "pg/shared/shmem.h"

#include "core/state/state.h"

#define WORD_BITS	64

/* One process's filter, in shared memory. Only that process writes it. */
typedef struct Filter
{
	pg_atomic_uint64 words[QLOG_IN_USE_WORDS];
} Filter;

static Filter *filters;			/* indexed by process number */
static uint64 mine[QLOG_IN_USE_WORDS];	/* a private copy of this process's filter */
static bool used;

Size
qlog_in_use_size(void)
{
	return mul_size((Size) QLOG_MAX_PROCS, sizeof(Filter));
}

void
qlog_in_use_init(void *block, bool fresh)
{
	filters = block;
	for (int i = 0; fresh && i < QLOG_MAX_PROCS; i++)
	{
		for (int w = 0; w < QLOG_IN_USE_WORDS; w++)
			pg_atomic_init_u64(&filters[i].words[w], 0);
	}
}

/* Hash a partition's name. Returns the index of its word in a filter, and its mask in *bit. */
static int
in_use_locate_bit(uint64 queue, QlogName name, uint64 *bit)
{
	uint64		hash = qc_hash_name(queue, name.text, name.len);

	*bit = UINT64CONST(1) << (hash % WORD_BITS);
	return (int) (hash / WORD_BITS % QLOG_IN_USE_WORDS);
}

void
qlog_in_use_add(uint64 queue, QlogName name)
{
	uint64		bit;
	int			w = in_use_locate_bit(queue, name, &bit);

	if (mine[w] & bit)
		return;
	used = true;
	mine[w] |= bit;
	pg_atomic_write_u64(&filters[QLOG_PROC_NUMBER()].words[w], mine[w]);
	pg_memory_barrier();
}

void
qlog_in_use_end(void)
{
	for (int w = 0; used && w < QLOG_IN_USE_WORDS; w++)
	{
		if (mine[w] == 0)
			continue;
		mine[w] = 0;
		pg_atomic_write_u64(&filters[QLOG_PROC_NUMBER()].words[w], 0);
	}
	used = false;
}

void
qlog_in_use_gather(QlogInUse *all)
{
	Assert(qlog_holds_state());
	memset(all, 0, sizeof(*all));
	for (int i = 0; i < QLOG_MAX_PROCS; i++)
	{
		for (int w = 0; w < QLOG_IN_USE_WORDS; w++)
			all->bits[w] |= pg_atomic_read_u64(&filters[i].words[w]);
	}
}

bool
qlog_in_use_has(const QlogInUse *all, uint64 queue, QlogName name)
{
	uint64		bit;
	int			w = in_use_locate_bit(queue, name, &bit);

	return (all->bits[w] & bit) != 0;
}

bool
qlog_in_use_is_crowded(const QlogInUse *all)
{
	return pg_popcount((const char *) all->bits, sizeof(all->bits)) > QLOG_IN_USE_WORDS * WORD_BITS / 8 * 7;
}
