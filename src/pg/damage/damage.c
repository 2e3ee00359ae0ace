/*
 * damage.c
 *		The shared list of damaged places and missing messages. The contract is in damage.h.
 */
#include "pg/damage/damage.h"

#include "utils/timestamp.h"

#include "pg/catalog/list.h"
#include "pg/files/open_files.h"

#include "core/checkpoint/rouse.h"
#include "core/delivery/side_queue.h"
#include "core/delivery/purge.h"
#include "core/state/range.h"

#define QUEUES_MAX	64			/* queues that are named for one place */

/*
 * Add a note to the shared list, or update the note on the same place but keep its found_at.
 * Returns true if the place was not listed, even if the list is too full to take it. Takes
 * damage_lock.
 */
static bool
damage_store_note(const QlogDamageNote *new)
{
	QlogShared *shared = qlog_shared;
	QlogDamageNote *at = NULL;
	bool		added;

	LWLockAcquire(&shared->damage_lock, LW_EXCLUSIVE);
	for (uint32 i = 0; i < shared->ndamage && at == NULL; i++)
	{
		QlogDamageNote *old = &shared->damage[i];

		if (old->log == new->log && old->file == new->file && old->position == new->position &&
			old->partition == new->partition)
			at = old;
	}
	added = at == NULL;
	if (added && shared->ndamage < QLOG_DAMAGE_MAX)
	{
		at = &shared->damage[shared->ndamage++];
		at->found_at = GetCurrentTimestamp();
	}
	if (at != NULL)
	{
		TimestampTz found_at = at->found_at;

		*at = *new;
		at->found_at = found_at;
	}
	LWLockRelease(&shared->damage_lock);
	return added;
}

bool
qlog_damage_note(const QcFinding *finding, bool needed)
{
	QlogDamageNote new = {.log = finding->log, .file = finding->file, .position = finding->position,
		.bytes = finding->bytes, .needed = needed};

	strlcpy(new.text, finding->text, sizeof(new.text));
	return damage_store_note(&new);
}

bool
qlog_damage_note_missing(uint64 log, uint64 partition, uint64 first, uint64 end)
{
	QlogDamageNote new = {.log = log, .position = first, .partition = partition, .needed = true};

	snprintf(new.text, sizeof(new.text), UINT64_FORMAT " messages from position " UINT64_FORMAT " on are in no file",
			 end - first, first);
	return damage_store_note(&new);
}

void
qlog_damage_met(uint64 log, const QcError *err)
{
	QcFinding	finding = {.log = log, .position = err->position};
	const char *name = strrchr(err->file, '/');

	/* Messages that are in no file are left to the scrub worker, which reports them in runs. */
	if (name == NULL || err->position == UINT64_MAX || !qc_name_parse_file(name + 1, "qlog", &finding.file))
		return;
	strlcpy(finding.text, err->text, sizeof(finding.text));
	(void) qlog_damage_note(&finding, true);
}

void
qlog_damage_forget(uint64 log, uint64 file)
{
	QlogShared *shared = qlog_shared;
	uint32		kept = 0;

	LWLockAcquire(&shared->damage_lock, LW_EXCLUSIVE);
	for (uint32 i = 0; i < shared->ndamage; i++)
	{
		const QlogDamageNote *old = &shared->damage[i];

		if (old->log != log || (file != QLOG_DAMAGE_ALL && old->file != file))
			shared->damage[kept++] = *old;
	}
	shared->ndamage = kept;
	LWLockRelease(&shared->damage_lock);
}

bool
qlog_damage_belongs(uint64 log, uint64 id)
{
	const QcQueue *queue;
	bool		belongs;

	qlog_lock_state_shared();
	queue = qc_partition_queue(qlog_state, id);
	belongs = queue == NULL || queue->log_id == log;
	qlog_unlock_state();
	return belongs;
}

/*
 * Is one of these messages still in its side queue, or neither below its partition's start nor
 * aborted? The caller holds the state lock, at least shared.
 */
static bool
damage_needs_locked(const QlogLost *lost)
{
	QcPartition *partition;
	uint64		end = lost->first + lost->count;
	uint64		p = lost->first;

	qc_assert_locked(qlog_state);
	if (qc_rouse_id(qlog_state, lost->partition, NULL) != QC_OK)
		return true;
	partition = qc_partition_by_id(qlog_state, lost->partition);
	if (partition == NULL || QC_AT(qlog_state, QcQueue, partition->queue)->state == QC_QUEUE_DEAD)
		return false;
	if (partition->side == QC_SIDE_DELAY)
	{
		while (p < end && qc_side_find(qlog_state, partition, p) == NULL)
			p++;
		return p < end;
	}
	p = Max(p, qc_partition_start(qlog_state, partition));
	return p < end && qc_skip_aborted(qlog_state, partition, p) < end;
}

bool
qlog_damage_needs(const QlogLost *lost)
{
	bool		needed;

	qlog_lock_state_shared();
	needed = damage_needs_locked(lost);
	qlog_unlock_state();
	return needed;
}

void
qlog_damage_name(QlogDamageName *name, const QcQueue *queue)
{
	qc_assert_locked(qlog_state);
	name->queue = queue->id;
	name->len = queue->name == 0 ? 0 : queue->name_len;
	if (name->len > 0)
		memcpy(name->text, qc_name_at(qlog_state, queue->name), name->len);
}

/*
 * Collect the distinct queues that still need some of the lost messages, up to QUEUES_MAX, and
 * return their number. Takes the state lock, shared.
 */
static uint32
damage_affected_queues(const QlogLost *lost, uint32 nlost, QlogDamageName *names)
{
	uint32		n = 0;

	qlog_lock_state_shared();
	for (uint32 i = 0; i < nlost && n < QUEUES_MAX; i++)
	{
		const QcQueue *queue = damage_needs_locked(&lost[i]) ? qc_partition_queue(qlog_state, lost[i].partition) : NULL;
		bool		named = queue == NULL;

		for (uint32 k = 0; k < n && !named; k++)
			named = names[k].queue == queue->id;
		if (!named)
			qlog_damage_name(&names[n++], queue);
	}
	qlog_unlock_state();
	return n;
}

/* Log a WARNING that names the damaged place. The state lock must not be held. */
static void
damage_warn(const QcFinding *finding, const char *what)
{
	char		path[QC_PATH_MAX];

	Assert(!LWLockHeldByMe(&qlog_shared->state_lock));
	qc_path_file(path, qlog_files()->layout, finding->log, finding->file, "qlog");
	ereport(WARNING,
			(errcode(ERRCODE_DATA_CORRUPTED),
			 errmsg("qlog: %s", what),
			 errdetail("File \"%s\" is damaged at byte " UINT64_FORMAT ": %s.", path, finding->position, finding->text),
			 errhint("qlog_verify() shows what is lost. Restore a good copy of the file before consumers reach it, or call qlog_repair(), which restores what the WAL has and discards the rest.")));
}

void
qlog_damage_tell(const QcFinding *finding, const QlogLost *lost, uint32 nlost)
{
	QlogDamageName *names = palloc(QUEUES_MAX * sizeof(QlogDamageName));
	uint32		n = lost == NULL ? 0 : damage_affected_queues(lost, nlost, names);

	if (lost == NULL)
		damage_warn(finding, "a log file is damaged");
	for (uint32 i = 0; i < n; i++)
		damage_warn(finding, psprintf("messages of queue \"%.*s\" cannot be read", (int) names[i].len, names[i].text));
	pfree(names);
}

static bool
damage_is_out_of_service(const QcQueue *queue, const void *context)
{
	(void) context;
	return queue->damaged != 0;
}

uint64 *
qlog_damage_out_of_service(uint32 *n)
{
	return qlog_list_where(damage_is_out_of_service, NULL, n);
}
