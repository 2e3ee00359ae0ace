/*
 * kept_records.c
 *		Exchanging records with the read cache (kept_records.h).
 *
 * A record is filed by a hash of its place, in one of two slots. If both are taken, it displaces another record.
 */
#include "pg/read/kept_records.h"

#include "utils/memutils.h"

#define SLOTS		4096
#define MESSAGES_MIN 32			/* a smaller record is quickly unpacked again */
#define KEPT_BYTES	(4 * 1024 * 1024)

/* The fields of a QcReadCache that describe its record, and the buffers that hold it. */
typedef struct Kept
{
	uint8	   *record;
	size_t		record_cap;
	QcLocation	ahead;
	uint8	   *raw;
	size_t		raw_cap;
	QcReader	all_frames;
	uint64		log;
	uint64		file;			/* 0 = there is no record */
	uint64		position;
	uint64		partition;
	uint64		first;
	uint32		count;
	uint64		seq;
	int64		created_at;
	uint32		at;
	QcReader	frames;
	uint8	   *places;
	size_t		places_cap;
	bool		has_places;
} Kept;

#define EXCHANGE(field) \
	do { \
		__typeof__(spare->field) own = cache->field; \
		cache->field = spare->field; \
		spare->field = own; \
	} while (0)

static Kept *kept[SLOTS];
static Size kept_bytes;

/* The high half of the hash of each slot's last record that had to be unpacked. */
static uint32 unpacked[SLOTS];

static uint64
kept_hash_place(uint64 log, uint64 file, uint64 position)
{
	return qc_hash_id(qc_hash_id(qc_hash_id(log) + file) + position);
}

static Size
kept_size(const Kept *spare)
{
	return sizeof(*spare) + spare->record_cap + spare->raw_cap + spare->places_cap;
}

/* Empty a slot, and return its record, which may be NULL. */
static Kept *
kept_take(uint32 slot)
{
	Kept	   *spare = kept[slot];

	kept[slot] = NULL;
	if (spare != NULL)
		kept_bytes -= kept_size(spare);
	return spare;
}

/* The cache of fetch.c allocates with palloc. */
static void
kept_free(Kept *spare)
{
	if (spare == NULL)
		return;
	if (spare->record != NULL)
		pfree(spare->record);
	if (spare->raw != NULL)
		pfree(spare->raw);
	if (spare->places != NULL)
		pfree(spare->places);
	pfree(spare);
}

/* Is the record of the cache worth keeping, and is there room for it? */
static bool
kept_has_room(const QcReadCache *cache)
{
	return cache->file != 0 && cache->count >= MESSAGES_MIN &&
		kept_bytes + sizeof(Kept) + cache->record_cap + cache->raw_cap + cache->places_cap <= KEPT_BYTES;
}

static bool
kept_is_at(const Kept *spare, const QcLocation *location)
{
	return spare != NULL && spare->log == location->log && spare->file == location->file && spare->position == location->position &&
		spare->first == location->first && spare->count == location->count;
}

/* Give the cache a record that is in no slot, and keep its own if there is room. */
static void
kept_exchange(QcReadCache *cache, Kept *spare)
{
	uint32		slot = kept_hash_place(cache->log, cache->file, cache->position) % SLOTS;
	bool		has_room = kept_has_room(cache);

	EXCHANGE(record);
	EXCHANGE(record_cap);
	EXCHANGE(ahead);
	EXCHANGE(raw);
	EXCHANGE(raw_cap);
	EXCHANGE(all_frames);
	EXCHANGE(log);
	EXCHANGE(file);
	EXCHANGE(position);
	EXCHANGE(partition);
	EXCHANGE(first);
	EXCHANGE(count);
	EXCHANGE(seq);
	EXCHANGE(created_at);
	EXCHANGE(at);
	EXCHANGE(frames);
	EXCHANGE(places);
	EXCHANGE(places_cap);
	EXCHANGE(has_places);
	if (!has_room)
	{
		kept_free(spare);
		return;
	}
	if (kept[slot] != NULL)
		slot ^= 1;
	kept_free(kept_take(slot));
	kept[slot] = spare;
	kept_bytes += kept_size(spare);
}

bool
qlog_kept_recall(QcReadCache *cache, const QcLocation *location)
{
	uint64		hash;
	uint32		slot;
	bool		is_wanted_again;

	if (location->count < MESSAGES_MIN || qc_read_is_cached(cache, location))
		return false;
	hash = kept_hash_place(location->log, location->file, location->position);
	slot = kept_is_at(kept[hash % SLOTS], location) ? hash % SLOTS : (hash % SLOTS) ^ 1;
	if (kept_is_at(kept[slot], location))
	{
		kept_exchange(cache, kept_take(slot));
		return false;
	}
	is_wanted_again = unpacked[hash % SLOTS] == (uint32) (hash >> 32);
	unpacked[hash % SLOTS] = (uint32) (hash >> 32);
	if (!is_wanted_again || !kept_has_room(cache))
		return false;
	kept_exchange(cache, MemoryContextAllocZero(TopMemoryContext, sizeof(Kept)));
	return true;
}

void
qlog_kept_forget(uint64 log, uint64 file)
{
	for (uint32 i = 0; i < SLOTS && kept_bytes > 0; i++)
	{
		if (kept[i] != NULL && kept[i]->log == log && (file == 0 || kept[i]->file == file))
			kept_free(kept_take(i));
	}
}

void
qlog_kept_give_back(void)
{
	for (uint32 i = 0; i < SLOTS && kept_bytes > 0; i++)
		kept_free(kept_take(i));
}
