/*
 * sim_exhausted.c
 *		Messages of a simulated server that have come back too often go to the dead letters.
 *
 * The steps of src/pg/worker/exhausted.c and pg/answer/dead_letter.c, one message at a time.
 */
#include "sim_server.h"

#include "core/delivery/attempt.h"
#include "core/delivery/cursor.h"
#include "core/delivery/purge.h"
#include "sim_payload.h"

#include <string.h>

#define PUT_OFF_US 20000

/* A exhausted message, as it was looked at. */
typedef struct Dying
{
	uint64_t	queue;
	uint64_t	group;
	uint32_t	number;			/* of the group */
	uint64_t	side;			/* 0 = none yet */
	uint64_t	log;
	uint8_t		cause;
	SimPlace	place;
} Dying;

/* Look at the first one; false = there is none that can go now. */
static bool
look(SimProc *p, Dying *exhausted)
{
	QcState    *st = p->server->st;
	QcRef		ref;

	while ((ref = st->exhausted.head) != 0)
	{
		QcFlight   *flight = QC_AT(st, QcFlight, ref);
		const QcCursor *cursor = QC_AT(st, QcCursor, flight->cursor);
		QcPartition *partition = QC_AT(st, QcPartition, cursor->partition);
		const QcQueue *queue = QC_AT(st, QcQueue, partition->queue);
		const QcGroup *group = QC_AT(st, QcGroup, cursor->group);

		if (qc_partition_stale(st, partition))
			qc_partition_touch(st, partition);
		else if (!qc_flight_has_no_attempt(st, flight))
			qc_flight_revive(st, flight);
		else if (queue->state != QC_QUEUE_LIVE || queue->damaged || group->state != QC_GROUP_LIVE)
		{
			if (!qc_flight_defer(st, flight, PUT_OFF_US, p->world->monotonic))
				return false;
		}
		else
		{
			exhausted->queue = queue->id;
			exhausted->group = group->id;
			exhausted->number = sim_name_number(qc_name_at(st, group->name), group->name_len);
			exhausted->side = group->dead_partition;
			exhausted->log = queue->log_id;
			exhausted->cause = qc_cause_without_count(flight->cause);
			sim_place(st, partition, flight->position, flight->attempt, &flight->hint, &exhausted->place);
			return true;
		}
	}
	return false;
}

/* Is it still the first one, and everything as it was? */
static bool
still_exhausted(SimProc *p, const Dying *exhausted)
{
	QcState    *st = p->server->st;
	const QcFlight *flight = QC_AT(st, QcFlight, st->exhausted.head);
	const QcCursor *cursor = flight == NULL ? NULL : QC_AT(st, QcCursor, flight->cursor);
	const QcPartition *partition = cursor == NULL ? NULL : QC_AT(st, QcPartition, cursor->partition);
	const QcQueue *queue = partition == NULL ? NULL : QC_AT(st, QcQueue, partition->queue);
	const QcGroup *group = cursor == NULL ? NULL : QC_AT(st, QcGroup, cursor->group);

	return flight != NULL && flight->position == exhausted->place.position &&
		flight->attempt == exhausted->place.attempt && partition->id == exhausted->place.partition &&
		queue->state == QC_QUEUE_LIVE && !queue->damaged && group->id == exhausted->group &&
		group->dead_partition == exhausted->side && !qc_partition_stale(st, partition);
}

/* Put the first one off, when it is still this one. */
static void
put_off(SimProc *p, const Dying *exhausted)
{
	if (still_exhausted(p, exhausted))
		(void) qc_flight_defer(p->server->st, QC_AT(p->server->st, QcFlight, p->server->st->exhausted.head),
							   PUT_OFF_US, p->world->monotonic);
}

/* The side queue of the group, unless somebody is changing the queue. */
static bool
make_side(SimProc *p, const Dying *exhausted)
{
	SimServer  *server = p->server;
	const QcQueue *queue = qc_queue_by_id(server->st, exhausted->queue);
	uint32_t	name = sim_name_number(qc_name_at(server->st, queue->name), queue->name_len);
	QcPartitionCreate create = {.queue = exhausted->queue, .side = QC_SIDE_DEAD, .group = exhausted->group,
		.name = {(const uint8_t *) "*", 1}};
	bool		made;

	if (server->name_locks[name] != NULL || server->group_locks[name][exhausted->number] != NULL)
		return false;
	server->name_locks[name] = server->group_locks[name][exhausted->number] = p;
	server->making[name] = true;
	create.partition = server->st->next_partition_id++;
	made = sim_submit_catalog(p, QC_EFFECT_PARTITION_CREATE, &create);
	sim_confirm_release(p);
	server->making[name] = false;
	server->name_locks[name] = server->group_locks[name][exhausted->number] = NULL;
	return made;
}

/* The letter as an operation; its bytes tell which message it is. */
static void
put_letter(SimProc *p, const Dying *exhausted, const SimSeen *seen, QcOp *op)
{
	uint32_t	size = SIM_PAYLOAD_MIN + 20;
	uint8_t    *data = sim_arena_take(&p->arena, size);
	uint8_t    *bytes = sim_arena_take(&p->arena, size + 128);
	uint8_t    *hash = sim_arena_take(&p->arena, QC_HASH_SIZE);
	QcMessage	message = {.flags = QC_FRAME_BINARY | QC_FRAME_DEAD | QC_FRAME_ROUTE, .data = data, .data_len = size,
		.origin = exhausted->place.position, .deliveries = exhausted->place.attempt, .cause = exhausted->cause};
	QcWriter	frame;

	sim_payload_put(data, size, seen->txn, seen->index, false);
	memcpy(message.id, data, QC_ID_SIZE);
	qc_writer_init(&frame, bytes, size + 128);
	qc_frame_put(&frame, &message);
	qc_frame_hash(&message, hash);
	*op = (QcOp)
	{
		.kind = QC_OP_DEAD, .partition = exhausted->side, .log = exhausted->log, .count = 1,
		.frames = bytes, .frames_len = frame.len, .hashes = hash,
		.dead =
		{
		.group = exhausted->group, .partition = exhausted->place.partition,
				.position = exhausted->place.position, .attempt = exhausted->place.attempt,
				.cause = exhausted->cause | QC_DEAD_IN_FRAME
		}
	};
}

/* Log the move; false = not now. */
static bool
bury(SimProc *p, const Dying *exhausted, const SimSeen *seen)
{
	QcPlan	   *plan = sim_arena_take(&p->arena, sizeof(QcPlan));
	QcOp		op;

	put_letter(p, exhausted, seen, &op);
	if (qc_plan_build(plan, &op, 1, 0, 0, p->world->config.segment, sim_arena_alloc, &p->arena,
					  &p->err) != QC_OK)
		return false;
	plan->immediate = true;
	plan->pid = p->number;
	if (sim_credit(p, plan) != QC_OK)
		return false;
	sim_wait_room(p, plan);
	if (!still_exhausted(p, exhausted))
	{
		qc_plan_uncredit(p->server->st, plan);
		return true;
	}
	(void) sim_oracle_died(p->world->oracle, seen);
	sim_append(p, plan);
	return true;
}

bool
sim_move_dying(SimProc *p)
{
	SimWorld   *w = p->world;
	Dying		exhausted;
	SimSeen		seen;
	bool		moved;

	if (w->crashed || sim_world_failed(w) || !look(p, &exhausted))
		return false;
	if (exhausted.side == 0)
		moved = make_side(p, &exhausted);
	else if (sim_read(p, &exhausted.place, &seen))
	{
		seen.group = exhausted.number;
		moved = bury(p, &exhausted, &seen);
	}
	else
	{
		moved = false;
		if (!w->allow_damage && !w->crashed && !sim_disk_failed(p))
			sim_broken(p, "reading a message that dies");
	}
	if (!moved)
		put_off(p, &exhausted);
	return moved;
}
