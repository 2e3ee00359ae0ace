/*
 * shared_ids.c
 *		The slots of the shared cache of ids (shared_ids.h).
 *
 * Consecutive positions take consecutive slots. Nobody waits for a slot that is being written: another
 * writer leaves its message out, and a reader finds nothing.
 */
#include "pg/shared/shared_ids.h"

#include "port/atomics.h"

#include "core/state/state.h"

#define SLOTS 32768

/* The last message that was noted here. */
typedef struct Slot
{
	pg_atomic_uint64 version;	/* odd while a process writes the message */
	QlogLeasedId message;		/* no partition has the id 0 */
} Slot;

static Slot *slots;

Size
qlog_shared_ids_size(void)
{
	return SLOTS * sizeof(Slot);
}

void
qlog_shared_ids_init(void *block, bool fresh)
{
	slots = block;
	for (Slot *slot = slots; fresh && slot < slots + SLOTS; slot++)
	{
		pg_atomic_init_u64(&slot->version, 0);
		slot->message = (QlogLeasedId) {0};
	}
}

static Slot *
shared_ids_slot(uint64 partition, uint64 position)
{
	return &slots[(qc_hash_id(partition) + position) % SLOTS];
}

void
qlog_shared_ids_note(const QlogLeasedId *messages, uint32 n)
{
	for (const QlogLeasedId *message = messages; message < messages + n; message++)
	{
		Slot	   *slot = shared_ids_slot(message->partition, message->position);
		uint64		version = pg_atomic_read_u64(&slot->version);

		if (version % 2 != 0 || !pg_atomic_compare_exchange_u64(&slot->version, &version, version + 1))
			continue;
		slot->message = *message;
		pg_write_barrier();
		pg_atomic_write_u64(&slot->version, version + 2);
	}
}

bool
qlog_shared_ids_find(uint64 partition, uint64 position, QlogLeasedId *message)
{
	Slot	   *slot = shared_ids_slot(partition, position);
	uint64		version = pg_atomic_read_u64(&slot->version);

	pg_read_barrier();
	*message = slot->message;
	pg_read_barrier();
	if (version % 2 != 0 || pg_atomic_read_u64(&slot->version) != version)
		return false;
	return message->partition == partition && message->position == position;
}
