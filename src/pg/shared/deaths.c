/*
 * deaths.c
 *		The deaths that no consumer has reported yet (deaths.h).
 */
#include "pg/shared/deaths.h"

#include "common/hashfn.h"

#include "pg/base/times.h"
#include "pg/shared/shmem.h"

#define CLAIM_LETTERS	16		/* A runner reads their payloads with one statement. */
#define CLAIM_US		(30 * QC_SECOND)

/*
 * Return an entry without deaths that has the group's key: its queue, and the hash of its name,
 * which is 0 for the default group.
 */
static QlogGroupDeaths
deaths_empty_slot(const QcGroup *group)
{
	QlogGroupDeaths slot = {.queue = QC_AT(qlog_state, QcQueue, group->queue)->id};

	if (group->name_len > 0)
		slot.group_hash = hash_bytes_extended((const unsigned char *) qc_name_at(qlog_state, group->name), group->name_len, 0);
	return slot;
}

/* Return the entry with the group's unreported dead messages, or NULL. */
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
	if (slot->side != side_id)
	{
		slot->side = side_id;
		slot->first = side->next - count;
	}
	slot->end = side->next;
}

bool
qlog_deaths_claim(const QcGroup *group, QlogGroupDeaths *claim)
{
	QlogGroupDeaths *slot = deaths_find(group);
	const QcPartition *side;

	if (slot == NULL || qlog_monotonic() < slot->claimed_until)
		return false;
	*claim = *slot;

	/* No scan shows the letters from `stable` on, because an earlier reject is still committing. */
	side = slot->side == 0 ? NULL : qc_partition_by_id(qlog_state, slot->side);
	if (side != NULL)
	{
		claim->end = Min(slot->end, slot->first + CLAIM_LETTERS);
		if (claim->end > side->stable)
			return false;
	}
	slot->dropped = 0;
	slot->claimed_until = qlog_monotonic() + CLAIM_US;
	return true;
}

/*
 * Note that the dead letters before position `end` of the side queue have been reported, and end
 * the claim. The group's slot is freed if nothing is left to report.
 */
void
qlog_deaths_confirm(const QcGroup *group, uint64 side_id, uint64 end)
{
	QlogDeaths *deaths = &qlog_shared->deaths;
	QlogGroupDeaths *slot = deaths_find(group);

	if (slot == NULL || slot->side != side_id || end > slot->end)
		return;

	/* A repeated call must not end the next claim. */
	if (end <= slot->first && slot->first < slot->end)
		return;
	slot->first = Max(slot->first, end);
	slot->claimed_until = 0;
	if (slot->first == slot->end && slot->dropped == 0)
		*slot = deaths->groups[--deaths->ngroups];
}
