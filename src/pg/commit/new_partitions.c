/*
 * new_partitions.c
 *		The table of partitions that the transaction makes, by the hash of queue and name.
 */
#include "pg/commit/new_partitions.h"

#include "utils/hsearch.h"

#include "pg/commit/arena.h"

#include "core/state/state.h"

typedef struct Made
{
	uint64		hash;
	uint32		change;
} Made;

static HTAB *made;

void
qlog_new_partitions_note(uint64 queue, QlogName name, uint32 change)
{
	uint64		hash = qc_hash_name(queue, name.text, name.len);
	Made	   *entry;

	if (made == NULL)
	{
		HASHCTL		ctl = {.keysize = sizeof(uint64), .entrysize = sizeof(Made),
			.hcxt = qlog_stage_context()};

		made = hash_create("qlog partitions of the transaction", 64, &ctl,
						   HASH_ELEM | HASH_BLOBS | HASH_CONTEXT);
	}
	entry = hash_search(made, &hash, HASH_ENTER, NULL);
	entry->change = change;
}

bool
qlog_new_partitions_find(uint64 queue, QlogName name, uint32 *change)
{
	uint64		hash = qc_hash_name(queue, name.text, name.len);
	const Made *entry = made == NULL ? NULL : hash_search(made, &hash, HASH_FIND, NULL);

	if (entry != NULL)
		*change = entry->change;
	return entry != NULL;
}

void
qlog_new_partitions_reset(void)
{
	made = NULL;
}
