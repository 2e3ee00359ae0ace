/*
 * redrive_room.c
 *		The budget of a redrive (redrive_room.h).
 */
#include "pg/answer/redrive_room.h"

#include "pg/base/settings.h"
#include "pg/files/disk.h"
#include "pg/shared/shmem.h"

#include "core/checkpoint/evict.h"
#include "core/state/share.h"

#define PAGES_BEGUN		(4 * QC_PAGE_SIZE)	/* each class of objects takes whole pages */
#define DISK_LEAST		(256 * 1024)
#define EVICT_SHARE		16		/* of the state memory, as a divisor: worth evicting for */
#define APPEND_BYTES	(QC_BYTES_PENDING + 8)	/* with its share of the entry */
#define RECORD_BYTES	256		/* of log for a copy besides its frame, at most */

/* Stay within the queue's share, and leave half of the free memory to others. The caller holds the state lock. */
static int64
redrive_memory(const QlogRedriveRoom *room)
{
	QcDemand	demand = {qc_queue_by_id(qlog_state, room->queue->id), NULL, QC_HOLDS_PARTITIONS,
		Max(qc_mem_headroom(&qlog_state->mem) / 2, QLOG_REDRIVE_LEAST)};
	int64		bytes = demand.queue == NULL ? demand.bytes : qc_share_room(qlog_state, &demand);

	return Max(bytes - PAGES_BEGUN, QLOG_REDRIVE_LEAST);
}

static int64
redrive_partition_bytes(uint32 ngroups, uint16 name_len)
{
	return qc_share_partition_bytes(name_len) + (int64) ngroups * QC_BYTES_CURSOR;
}

void
qlog_redrive_room_begin(QlogRedriveRoom *room, const QlogQueue *queue, uint64 letters)
{
	QcRoom		efforts = {.urgency = QC_URGENCY_ADDS, .waits = true};
	int64		wanted = Min((int64) letters * (APPEND_BYTES + redrive_partition_bytes(1, 0)),
							 (int64) (qlog_state->mem.total[QC_BUDGET_STATE] / EVICT_SHARE));
	int64		free_bytes;
	int64		reserve;
	bool		refused;

	*room = (QlogRedriveRoom) {.queue = queue};
	qlog_lock_state();
	while (redrive_memory(room) < wanted && qc_evict_for_room(qlog_state, &efforts))
		continue;
	room->memory = redrive_memory(room);
	qlog_unlock_state();

	/* The WAL may hold the copies too, and the letters stay until their files are reclaimed. */
	qlog_disk_figures(&free_bytes, &reserve, &refused);
	room->disk = free_bytes < 0 ? PG_INT64_MAX : Max(free_bytes / 4, DISK_LEAST) - (int64) qlog_stage.bytes;
}

/* Return the state memory that one more append to this partition takes. Takes the state lock in shared mode. */
static int64
redrive_append_bytes(const QlogRedriveRoom *room, QlogName partition)
{
	const QcQueue *queue;
	int64		bytes = APPEND_BYTES;

	qlog_lock_state_shared();
	queue = qc_queue_by_id(qlog_state, room->queue->id);
	if (queue == NULL || qc_partition_by_name(qlog_state, queue, partition.text, partition.len) == NULL)
		bytes += redrive_partition_bytes(queue == NULL ? 1 : queue->ngroups, partition.len);
	qlog_unlock_state();
	return bytes;
}

const char *
qlog_redrive_room_take(QlogRedriveRoom *room, uint64 position, QlogName partition, const QcMessage *copy)
{
	int64		bytes = (int64) qc_frame_size(copy) + RECORD_BYTES;
	uint64		staged = qlog_stage.bytes + (uint64) qlog_stage.nops * sizeof(QlogStaged);
	int64		memory = qlog_stage.redrive_memory;

	if (room->letters == 0 || position != room->next)
		memory += QLOG_TAKEN_BYTES;
	if (room->letters == 0 || partition.len != room->partition_len || memcmp(partition.text, room->partition, partition.len) != 0)
		memory += redrive_append_bytes(room, partition);
	room->disk -= bytes;
	room->next = position + 1;
	room->partition_len = partition.len;
	memcpy(room->partition, partition.text, partition.len);
	room->letters++;
	if (qlog_stage.redrive_memory > 0)
	{
		/* The rest of the transaction's limit is for the removal of the letters. */
		if (staged + (uint64) bytes > (uint64) qlog_max_transaction_bytes * 1024 / 8 * 7)
			return "qlog.max_transaction_bytes";
		if (memory > room->memory || room->disk < 0)
			return memory > room->memory ? "qlog.state_memory" : "the free disk space";
	}

	/*
	 * A rollback of the current subtransaction must take the charge back. The first letter may
	 * always use the reserve.
	 */
	(void) qlog_stage_enter();
	qlog_stage.redrive_memory = qlog_stage.redrive_memory > 0 ? memory : Min(memory, QLOG_REDRIVE_LEAST);
	return NULL;
}
