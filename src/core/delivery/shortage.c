/*
 * shortage.c
 *		Consumer groups whose pops find no state memory.
 */
#include "core/delivery/shortage.h"

#include "core/delivery/ready.h"
#include "core/state/alarm.h"
#include "core/state/wait.h"

#define LACKING offsetof(QcGroup, lacking)
#define STEPS_MAX 64			/* cursors or groups per hold of the state lock */
#define ADVICE_FLIGHTS 10000	/* the advised size has room for the largest lease */
#define LETTERS_MANY 100		/* a group with so many dead letters may have caused the shortage */

/*
 * A group that has nothing leased may go deeper into the reserve, so that no other group can stop
 * it. A failing consumer would fill that room too. So the group gets no new message while it has
 * waiting retries, or while it has many dead letters and the room for more is running out.
 */
bool
qc_shortage_last_resort(QcState *st, const QcGroup *group, bool fresh)
{
	const QcPartition *letters = qc_partition_by_id(st, group->dead_partition);

	qc_assert_locked(st);
	if (group->nleased > 0 || !fresh)
		return group->nleased == 0;
	return group->nwaiting == 0 &&
		(letters == NULL || letters->nitems < LETTERS_MANY || qc_mem_can_answer(&st->mem, 1));
}

void
qc_shortage_note(QcState *st, QcGroup *group, uint32_t lack)
{
	qc_assert_exclusive(st);
	if (st->lacking.head == 0)
		qc_timers_call(st, INT64_MIN);
	if (group->lacks == 0)
		qc_list_append(st, &st->lacking, QC_REF(st, group), LACKING);
	group->lacks |= lack;
}

void
qc_shortage_seek_retry(QcState *st, QcGroup *group)
{
	qc_assert(group->nretrying > 0);
	for (int i = 0; i < STEPS_MAX && !QC_AT(st, QcCursor, group->ready.head)->offers_retry; i++)
		qc_cursor_rotate(st, QC_AT(st, QcCursor, group->ready.head));
}

/* Would a pop get the credit for a lease of one message? */
static bool
shortage_can_lease(QcState *st, const QcGroup *group, bool fresh)
{
	static const QcClass classes[] = {QC_CLASS_LEASE, QC_CLASS_TIMER, QC_CLASS_FLIGHT};
	QcUrgency	urgency = qc_shortage_last_resort(st, group, fresh) ? QC_URGENCY_LAST_RESORT : QC_URGENCY_DELIVERS;
	int			wanted = fresh ? 3 : 2;
	int			n = 0;

	while (n < wanted && qc_mem_credit(&st->mem, classes[n], 1, urgency))
		n++;
	for (int i = 0; i < n; i++)
		qc_mem_uncredit(&st->mem, classes[i], 1);
	return n == wanted;
}

/* Return the noted lacks of the group that still hold. */
static uint32_t
shortage_remaining(QcState *st, const QcGroup *group)
{
	uint32_t	lacks = group->lacks;

	if ((lacks & QC_LACKS_LEASE) && shortage_can_lease(st, group, false))
		lacks &= ~QC_LACKS_LEASE;
	if ((lacks & QC_LACKS_FLIGHT) && shortage_can_lease(st, group, true))
		lacks &= ~QC_LACKS_FLIGHT;
	if ((lacks & QC_LACKS_CURSOR) && qc_mem_credit(&st->mem, QC_CLASS_CURSOR, QC_POP_UNSCANNED_MAX, QC_URGENCY_DELIVERS))
	{
		qc_mem_uncredit(&st->mem, QC_CLASS_CURSOR, QC_POP_UNSCANNED_MAX);
		lacks &= ~QC_LACKS_CURSOR;
	}
	return lacks;
}

void
qc_shortage_review(QcState *st)
{
	QcRef		last = st->lacking.tail;
	QcRef		ref = 0;

	qc_assert_exclusive(st);
	for (int i = 0; i < STEPS_MAX && ref != last; i++)
	{
		QcGroup    *group = QC_AT(st, QcGroup, st->lacking.head);
		uint32_t	before = group->lacks;

		ref = st->lacking.head;
		qc_list_remove(st, &st->lacking, ref, LACKING);
		group->lacks = shortage_remaining(st, group);
		if (group->lacks != 0)
			qc_list_append(st, &st->lacking, ref, LACKING);
		if (group->lacks != before)
			qc_wake_resumed(st, group);
	}
}

/* The size covers the largest batch that the group could take. */
uint64_t
qc_shortage_needed(const QcState *st, const QcGroup *group)
{
	uint64_t	waiting = group->noffered + group->unscanned;
	uint32_t	n[QC_CLASS_COUNT] = {[QC_CLASS_LEASE] = 1,[QC_CLASS_TIMER] = 1};

	n[QC_CLASS_FLIGHT] = waiting < ADVICE_FLIGHTS ? (uint32_t) waiting : ADVICE_FLIGHTS;
	if (group->lacks & QC_LACKS_CURSOR)
		n[QC_CLASS_CURSOR] = n[QC_CLASS_FLIGHT] + QC_POP_UNSCANNED_MAX;
	return qc_mem_needed(&st->mem, n, QC_URGENCY_DELIVERS);
}
