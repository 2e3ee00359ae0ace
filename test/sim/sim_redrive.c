/*
 * sim_redrive.c
 *		Clients of a simulated server that redrive dead letters.
 *
 * The steps of src/pg/sql/dead.c.	To the oracle the copy of a letter is a new message of the transaction, and the letter must be
 * gone exactly if that transaction is there.
 */
#include "sim_work.h"

#include "core/delivery/group.h"
#include "core/delivery/letters.h"
#include "core/delivery/side_queue.h"

/* Lock the side queue of a group, and choose some adjacent letters from any place in it. */
static bool
choose_letters(SimWork *work, uint32_t name, uint32_t number, uint64_t *first, uint64_t *end)
{
	QcState    *st = work->server->st;
	const QcQueue *queue = sim_find_queue(work, name);
	QcStr		group_name = sim_group_name(number);
	const QcGroup *group = queue == NULL || queue->state != QC_QUEUE_LIVE || queue->damaged ? NULL :
		qc_group_by_name(st, queue, (const char *) group_name.bytes, group_name.len);
	const QcPartition *side = group == NULL || group->state != QC_GROUP_LIVE ? NULL : qc_partition_by_id(st, group->dead_partition);
	uint64_t	most = 1 + sim_below(work->w, SIM_REDRIVES_MAX);

	if (side == NULL || side->visible == 0 || work->server->group_locks[name][number] != NULL ||
		!qc_letters_next(st, side, sim_chance(work->w, 50) ? 0 : sim_below(work->w, side->next), first, end))
		return false;
	*end = *end - *first < most ? *end : *first + most;
	work->redrive.side = side->id;
	work->redrive.lock = &work->server->group_locks[name][number];
	*work->redrive.lock = work->p;
	return true;
}

/* Read a letter; false = its queue was dropped meanwhile, or the letter purged. */
static bool
read_letter(SimWork *work, uint64_t position, SimSeen *seen)
{
	QcState    *st = work->server->st;
	QcPartition *side = qc_partition_by_id(st, work->redrive.side);
	const QcSideItem *note;
	QcRef		hint = 0;
	SimPlace	place;

	if (side == NULL || QC_AT(st, QcQueue, side->queue)->state != QC_QUEUE_LIVE || !qc_letters_has(st, side, position))
		return false;
	note = qc_side_find(st, side, position);
	sim_place(st, side, position, 0, &hint, &place);
	if (!sim_read(work->p, &place, seen))
	{
		sim_broken(work->p, "reading a dead letter");
		return false;
	}
	if (note != NULL)
	{
		seen->attempt = note->attempt;
		seen->died = note->reason != QC_DEAD_REJECTED;
	}
	return true;
}

void
sim_redrive_begin(SimWork *work)
{
	SimWorld   *w = work->w;
	SimRedriving *redrive = &work->redrive;
	uint32_t	name = (uint32_t) sim_below(w, w->config.names);
	uint32_t	group = w->config.groups == 0 ? 0 : (uint32_t) sim_below(w, SIM_GROUPS);
	uint64_t	position;
	uint64_t	end;

	if (!choose_letters(work, name, group, &position, &end))
		return;

	/*
	 * The letters may come from asynchronous commits, which must not be lost without their redrive
	 * (C14).
	 */
	sim_wal_flush_to(work->p, sim_wal_end(&w->wal));
	sim_flush(work->p, work->server->st->seq);
	for (; position < end; position++)
	{
		SimSeen    *letter = &redrive->letters[redrive->n];
		SimTarget  *target = &redrive->targets[redrive->n];
		uint32_t	message;

		if (!read_letter(work, position, letter))
			return;
		letter->group = group;
		message = sim_oracle_find(w->oracle, letter->txn, letter->index);
		if (message == SIM_NONE || w->oracle->messages[message].letter_purge != 0)
			return;
		w->oracle->messages[message].redriven = true;
		if (!sim_find_partition(work, name, w->oracle->messages[message].partition, target) ||
			target->queue != w->oracle->messages[message].queue)
			return;
		target->moved = true;

		/*
		 * An UPDATE may redrive a letter for later. Logs of version 1.2 also have such copies from
		 * queue_redrive.
		 */
		if (sim_chance(w, w->config.delay))
			sim_delay_target(work, target);
		redrive->n++;
	}
}

void
sim_redrive_stage(SimWork *work)
{
	const SimRedriving *redrive = &work->redrive;
	QcRedrive	effect = {.side = redrive->side};
	QcRedriveItem item = {.first = redrive->letters[0].position, .count = redrive->n};
	QcWriter	writer;

	if (redrive->n == 0)
		return;
	for (uint32_t i = 0; i < redrive->n; i++)
	{
		sim_stage_push(work, &redrive->targets[i]);
		sim_oracle_redrive(work->w->oracle, &(SimRedrive) {work->txn, redrive->side, redrive->letters[i]});
	}
	sim_stage_effect(work, QC_EFFECT_REDRIVE, &effect, 1, qc_effect_size(QC_EFFECT_REDRIVE, &effect, 1), &writer);
	qc_effect_put_item(&writer, QC_EFFECT_REDRIVE, &item);
	work->w->totals.redrives += redrive->n;
}

void
sim_redrive_end(SimWork *work)
{
	if (work->redrive.lock != NULL)
		sim_unlock(work->p, work->redrive.lock);
}
