/*
 * flight.c
 *		Messages in flight: the objects in which a cursor tracks its unfinished messages.
 */
#include "core/delivery/flight.h"

#include <assert.h>
#include <stddef.h>

#include "core/state/steps.h"
#include "core/state/timer.h"
#include "core/state/tree.h"

#define OF_LEASE	offsetof(QcSlot, of_lease)

#define OF_CURSOR	offsetof(QcSlot, of_cursor)

static int
compare_slots(const QcState *st, QcRef a, QcRef b)
{
	uint64_t	x = QC_AT(st, QcSlot, a)->position;
	uint64_t	y = QC_AT(st, QcSlot, b)->position;

	return (x > y) - (x < y);
}

static bool
slot_before(const QcState *st, QcRef slot, uint64_t position)
{
	return QC_AT(st, QcSlot, slot)->position < position;
}

static const QcTreeKind slot_tree = {offsetof(QcSlot, tree), compare_slots, slot_before};

QcSlot *
qc_cursor_seek(const QcState *st, const QcCursor *cursor, uint64_t position)
{
	QcSlot	   *first = QC_AT(st, QcSlot, cursor->slots.head);

	/* What is answered, or delivered again, is mostly what comes first. */
	if (first == NULL || first->position >= position)
		return first;
	return QC_AT(st, QcSlot, qc_tree_seek(st, &slot_tree, cursor->slot_tree, position, NULL));
}

QcSlot *
qc_cursor_slot(QcState *st, const QcCursor *cursor, uint64_t position)
{
	QcSlot	   *slot = qc_cursor_seek(st, cursor, position);

	return slot != NULL && slot->position == position ? slot : NULL;
}

void
qc_cursor_append(QcState *st, QcCursor *cursor, QcSlot *slot)
{
	QcRef		ref = QC_REF(st, slot);

	assert(cursor->slots.tail == 0 ||
		   QC_AT(st, QcSlot, cursor->slots.tail)->position < slot->position);
	slot->cursor = QC_REF(st, cursor);
	qc_list_append(st, &cursor->slots, ref, OF_CURSOR);
	(void) qc_tree_insert(st, &slot_tree, &cursor->slot_tree, ref);
	qc_cursor_count(st, cursor, 1);
}

QcSlot *
qc_slot_make(QcState *st, QcCursor *cursor, uint64_t position, bool promised)
{
	QcRef		ref = qc_mem_take(&st->mem, QC_CLASS_SLOT, promised);
	QcSlot	   *slot = QC_AT(st, QcSlot, ref);

	if (slot == NULL)
		return NULL;
	slot->position = position;
	qc_cursor_append(st, cursor, slot);
	return slot;
}

void
qc_slot_free(QcState *st, QcCursor *cursor, QcSlot *slot)
{
	QcRef		ref = QC_REF(st, slot);

	qc_timer_disarm(st, &slot->timer);
	qc_tree_remove(st, &slot_tree, &cursor->slot_tree, ref);
	qc_list_remove(st, &cursor->slots, ref, OF_CURSOR);
	qc_cursor_count(st, cursor, -1);
	qc_mem_free(&st->mem, QC_CLASS_SLOT, ref);
}

void
qc_slot_list_dying(QcState *st, QcSlot *slot)
{
	qc_list_append(st, &st->dying, QC_REF(st, slot), OF_LEASE);
	qc_timers_call(st, INT64_MIN);
}

void
qc_slot_unlist_dying(QcState *st, QcSlot *slot)
{
	if (slot->timer != 0)
		qc_timer_disarm(st, &slot->timer);
	else
		qc_list_remove(st, &st->dying, QC_REF(st, slot), OF_LEASE);
}

void
qc_cursor_drop_waiting(QcState *st, QcCursor *cursor)
{
	for (QcRef ref = cursor->slots.head; ref != 0 && cursor->nslots > cursor->nleased;)
	{
		QcSlot	   *slot = QC_AT(st, QcSlot, ref);
		QcRef		next = slot->of_cursor.next;

		qc_step(st);
		if (slot->state != QC_SLOT_LEASED)
		{
			if (slot->state == QC_SLOT_DYING)
				qc_slot_unlist_dying(st, slot);
			qc_slot_free(st, cursor, slot);
		}
		ref = next;
	}
	cursor->retry.head = cursor->retry.tail = 0;
	cursor->nwaiting = 0;
}
