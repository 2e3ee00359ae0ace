/*
 * deaths.c
 *		The deaths that no consumer has reported yet (deaths.h).
 *
 * A message "dies" when its consumer group gives up on it. It then becomes a dead letter in the
 * group's "side queue", a hidden partition, or is dropped. If no consumer's answer has caused the
 * death, no client knows of it. Such deaths are kept here, in one slot for each group, until a
 * "runner" (a client that runs the group's jobs) fetches and reports them.
 */
#include "pg/shared/deaths.h"

#include "common/hashfn.h"

#include "pg/base/times.h"
#include "pg/shared/shmem.h"

#define CLAIM_US		(30 * QC_SECOND)

/*
 * Return the initial contents of a group's slot, in which only the key is set. The key is the
 * queue's id and the hash of the group's name, or 0 for the default group.
 */
static QlogGroupDeaths
deaths_empty_slot(const QcGroup *group)
{
	QlogGroupDeaths slot = {.queue = QC_AT(qlog_state, QcQueue, group->queue)->id};

	if (group->name_len > 0)
		slot.group_hash = hash_bytes_extended((const unsigned char *) qc_name_at(qlog_state, group->name), group->name_len, 0);
	return slot;
}

/* Return the slot with the group's unreported deaths, or NULL if it has none. */
static QlogGroupDeaths *
deaths_find(const QcGroup *group)
{
	QlogDeaths *deaths = &qlog_shared->deaths;
	QlogGroupDeaths key = deaths_empty_slot(group);

	qc_assert_exclusive(qlog_state);
	for (QlogGroupDeaths *slot = deaths->groups; slot < deaths->groups + deaths->ngroups; slot++)
	{
		if (slot->queue == key.queue && slot->group_hash == key.group_hash)
			return slot;
	}
	return NULL;
}

/*
 * Allocate a slot for a group's unreported dead messages. A group without a runner never frees its
 * slot. So if all are taken, the one with the oldest deaths is used again.
 */
static QlogGroupDeaths *
deaths_take_slot(void)
{
	QlogDeaths *deaths = &qlog_shared->deaths;
	QlogGroupDeaths *oldest = deaths->groups;

	if (deaths->ngroups < QLOG_DEATH_GROUPS_MAX)
		return &deaths->groups[deaths->ngroups++];
	for (QlogGroupDeaths *slot = deaths->groups; slot < deaths->groups + deaths->ngroups; slot++)
	{
		if (slot->noted_at < oldest->noted_at)
			oldest = slot;
	}
	return oldest;
}

/*
 * Record `count` messages of a group that have just died, for a runner to report. They are the
 * last dead letters of the side queue. If side_id is 0, they were dropped and are only counted.
 */
void
qlog_deaths_note(uint64 queue_id, uint64 group_id, uint64 side_id, uint32 count)
{
	const QcGroup *group = qc_group_by_id(qlog_state, qc_queue_by_id(qlog_state, queue_id), group_id);
	const QcPartition *side = side_id == 0 ? NULL : qc_partition_by_id(qlog_state, side_id);
	QlogGroupDeaths *slot = deaths_find(group);

	if (slot == NULL)
	{
		slot = deaths_take_slot();
		*slot = deaths_empty_slot(group);
	}
	slot->noted_at = qlog_monotonic();
	if (side == NULL)
	{
		slot->dropped += count;
		return;
	}

	/* Begin a new range of positions if the slot has none in this side queue. Then extend it. */
	if (slot->side != side_id)
	{
		slot->side = side_id;
		slot->first = side->next - count;
	}
	slot->end = side->next;
}

/*
 * Hand the group's next unreported deaths to a runner. *claim gets the positions of up to
 * QLOG_CLAIM_LETTERS dead letters, and the count of dropped messages. No other runner gets any
 * until qlog_deaths_confirm is called, or CLAIM_US has passed.
 *
 * Returns false if there are none, if another runner has a claim, or if the letters are not
 * visible yet.
 */
bool
qlog_deaths_claim(const QcGroup *group, QlogGroupDeaths *claim)
{
	QlogGroupDeaths *slot = deaths_find(group);
	const QcPartition *side;

	if (slot == NULL || qlog_monotonic() < slot->claimed_until)
		return false;
	*claim = *slot;

	/*
	 * The runner could not read the letters from position `stable` on, because an earlier
	 * transaction that adds dead letters is still committing.
	 */
	side = slot->side == 0 ? NULL : qc_partition_by_id(qlog_state, slot->side);
	if (side != NULL)
	{
		claim->end = Min(slot->end, slot->first + QLOG_CLAIM_LETTERS);
		if (claim->end > side->stable)
			return false;
	}

	/* Dropped messages are handed out only once. The letters stay until they are confirmed. */
	slot->dropped = 0;
	slot->claimed_until = qlog_monotonic() + CLAIM_US;
	return true;
}

/*
 * A runner has reported the dead letters that it claimed, those before position `end` of the side
 * queue. Remove them from the group's slot, and end the claim.
 */
void
qlog_deaths_confirm(const QcGroup *group, uint64 side_id, uint64 end)
{
	QlogDeaths *deaths = &qlog_shared->deaths;
	QlogGroupDeaths *slot = deaths_find(group);

	/* Ignore a confirmation that does not match the slot's range. */
	if (slot == NULL || slot->side != side_id || end > slot->end)
		return;

	/*
	 * If these letters were confirmed before and others are waiting, this is a repeated call. It
	 * must not end the claim that another runner may have by now.
	 */
	if (end <= slot->first && slot->first < slot->end)
		return;
	slot->first = Max(slot->first, end);
	slot->claimed_until = 0;

	/* If nothing is left to report, free the slot by moving the last one into its place. */
	if (slot->first == slot->end && slot->dropped == 0)
		*slot = deaths->groups[--deaths->ngroups];
}
