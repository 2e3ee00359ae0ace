/*
 * new_partitions.c
 *		The table of partitions that the transaction makes, by the hash of queue and name.
 */
#include "pg/commit/new_partitions.h"

#include "utils/hsearch.h"

#include "pg/commit/arena.h"

#include "core/state/state.h"

/* Maps the hash of a queue and a partition name to an index in QlogStage.changes. */
typedef struct NewPartition
{
	uint64		hash;
	uint32		change;
} NewPartition;

static HTAB *new_partitions;

void
qlog_new_partitions_note(uint64 queue, QlogName name, uint32 change)
{
	uint64		hash = qc_hash_name(queue, name.text, name.len);
	NewPartition *entry;

	if (new_partitions == NULL)
	{
		HASHCTL		ctl = {.keysize = sizeof(uint64), .entrysize = sizeof(NewPartition),
			.hcxt = qlog_stage_context()};

		new_partitions = hash_create("qlog partitions of the transaction", 64, &ctl,
									 HASH_ELEM | HASH_BLOBS | HASH_CONTEXT);
	}
	entry = hash_search(new_partitions, &hash, HASH_ENTER, NULL);
	entry->change = change;
}

bool
qlog_new_partitions_find(uint64 queue, QlogName name, uint32 *change)
{
	uint64		hash = qc_hash_name(queue, name.text, name.len);
	const NewPartition *entry = new_partitions == NULL ? NULL : hash_search(new_partitions, &hash, HASH_FIND, NULL);

	if (entry != NULL)
		*change = entry->change;
	return entry != NULL;
}

void
qlog_new_partitions_reset(void)
{
	new_partitions = NULL;
}
