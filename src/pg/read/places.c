/*
 * places.c
 *		The slots of the cache of places (places.h).
 *
 * Consecutive numbers take consecutive slots. Two processes may write one slot at the same time, so
 * its last word is a digest of the others and of the queue's id.
 */
#include "pg/read/places.h"

#include "port/atomics.h"

#include "core/format/record.h"
#include "core/state/state.h"

#define SLOTS 32768
#define WORDS (sizeof(QlogPlace) / sizeof(uint64))

/* A QlogPlace and its digest. */
typedef struct Slot
{
	pg_atomic_uint64 words[WORDS + 1];
} Slot;

static Slot *slots;

Size
qlog_places_size(void)
{
	return SLOTS * sizeof(Slot);
}

void
qlog_places_init(void *block, bool fresh)
{
	slots = block;
	for (Slot *slot = slots; fresh && slot < slots + SLOTS; slot++)
		for (size_t i = 0; i <= WORDS; i++)
			pg_atomic_init_u64(&slot->words[i], 0);
}

static Slot *
places_slot(uint64 queue, uint64 number)
{
	return &slots[(qc_hash_id(queue) + number) % SLOTS];
}

static uint64
places_digest(uint64 queue, uint64 words[WORDS + 1])
{
	words[WORDS] = queue;
	return qc_digest(words, (WORDS + 1) * sizeof(uint64));
}

void
qlog_place_note(uint64 queue, const QlogLocation *loc, const QcMessage *message)
{
	Slot	   *slot = places_slot(queue, qc_id_number(message->id));
	QlogPlace	place = {.partition = loc->partition, .position = loc->position};
	uint64		words[WORDS + 1];

	if (message->dedup_len > 0 || qc_message_has_group(message))
		return;
	memcpy(place.id, message->id, QC_ID_SIZE);
	memcpy(words, &place, sizeof(place));
	words[WORDS] = places_digest(queue, words);
	for (size_t i = 0; i <= WORDS; i++)
		pg_atomic_write_u64(&slot->words[i], words[i]);
}

bool
qlog_place_find(uint64 queue, uint64 number, QlogPlace *place)
{
	Slot	   *slot = places_slot(queue, number);
	uint64		words[WORDS + 1];
	uint64		digest;

	for (size_t i = 0; i <= WORDS; i++)
		words[i] = pg_atomic_read_u64(&slot->words[i]);
	digest = words[WORDS];
	memcpy(place, words, sizeof(*place));
	return qc_id_number(place->id) == number && places_digest(queue, words) == digest;
}
