/*
 * raise.c
 *		The raises of a partition, and the rank of a cursor (raise.h).
 */
#include "core/state/raise.h"

#include "core/state/share.h"

_Static_assert(sizeof(QcRaise) <= QC_BYTES_RAISE, "raise");

static void
raise_free_newest(QcState *st, QcPartition *partition)
{
	QcRef		ref = partition->raises;

	partition->raises = QC_AT(st, QcRaise, ref)->older;
	qc_mem_free(&st->mem, QC_CLASS_RAISE, ref);
	qc_share_charge(st, partition, QC_HOLDS_PARTITIONS, -QC_BYTES_RAISE);
}

bool
qc_raise_add(QcState *st, QcPartition *partition, uint64_t end, int8_t priority, bool credited)
{
	QcRef		ref = qc_mem_take(&st->mem, QC_CLASS_RAISE, credited);

	qc_assert_exclusive(st);
	qc_assert(partition->side == QC_SIDE_NONE && qc_priority_is_valid(priority));
	if (ref == 0)
		return false;
	while (partition->raises != 0 && qc_raise_newest(st, partition)->priority <= priority)
		raise_free_newest(st, partition);
	*QC_AT(st, QcRaise, ref) = (QcRaise) {.end = end, .older = partition->raises, .priority = priority};
	partition->raises = ref;
	qc_share_charge(st, partition, QC_HOLDS_PARTITIONS, QC_BYTES_RAISE);
	QC_AT(st, QcQueue, partition->queue)->has_priorities = true;
	return true;
}

bool
qc_raise_messages(QcState *st, QcPartition *partition, uint64_t first, uint64_t end, int8_t priority, bool credited)
{
	const QcRaise *newest = qc_raise_newest(st, partition);
	bool		follows_plain = first > (newest != NULL ? newest->end : 0);

	qc_dirty_partition(st, partition);

	/* Messages with the priority 0 have left no raise, and a negative one must not cover them. */
	if (priority < 0 && follows_plain && !qc_raise_add(st, partition, first, 0, credited))
		return false;
	return qc_raise_add(st, partition, end, priority, credited);
}

void
qc_raises_free(QcState *st, QcPartition *partition)
{
	while (qc_raise_newest(st, partition) != NULL)
		raise_free_newest(st, partition);
}

/*
 * Return the position that decides a cursor's rank. Without order, flights count only while a retry is due. The oldest
 * flight then stands for it, because the retries are not sorted by position.
 */
static uint64_t
raise_next_position(const QcState *st, const QcCursor *cursor, const QcPartition *partition)
{
	bool		has_flight_next = cursor->flights.head != 0 && (cursor->retry.head != 0 || qc_partition_ordered(st, partition));

	return has_flight_next ? QC_AT(st, QcFlight, cursor->flights.head)->position : cursor->fetch;
}

QcRank
qc_cursor_rank(const QcState *st, const QcCursor *cursor)
{
	const QcPartition *partition = QC_AT(st, QcPartition, cursor->partition);
	const QcRaise *newest = qc_raise_newest(st, partition);
	const QcRaise *raise = newest;
	uint64_t	position;

	if (newest == NULL)
		return (QcRank) {qc_band_priority(partition->id), UINT64_MAX};
	position = raise_next_position(st, cursor, partition);
	while (raise->older != 0 && QC_AT(st, QcRaise, raise->older)->end > position)
		raise = QC_AT(st, QcRaise, raise->older);

	/* The messages behind the newest raise lend their 0 like any other priority. */
	if (position >= newest->end || (raise->priority <= 0 && partition->stable > newest->end))
		return (QcRank) {0, UINT64_MAX};
	return (QcRank) {raise->priority, raise->end - position};
}
