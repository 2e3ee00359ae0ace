/*
 * ages.c
 *		Dating the oldest of several messages, for the views (ages.h).
 */
#include "pg/figures/ages.h"

#include "pg/shared/shmem.h"

/*
 * The allowance of one reading, in records. With many queues or partitions, a view is read at a cost that
 * monitoring notices, so it gets less.
 */
#define AGE_READS			256
#define AGE_READS_OF_MANY	8
#define AGE_MANY_QUEUES		256
#define AGE_MANY_PARTITIONS 4096

/* A further frame of a record costs a fraction of a read. */
#define FRAMES_PER_READ		64

/* A large message costs a further read for each so many bytes. */
#define BYTES_PER_READ		4096

/* Of a record that is known to be larger, a view reads only the header. Such a record has a single message. */
#define AGE_RECORD_BYTES	(256 * 1024)

QlogAgeAllowance
qlog_ages_allowance(uint32 nqueues)
{
	int64		reads = nqueues > AGE_MANY_QUEUES ? AGE_READS_OF_MANY : AGE_READS;

	return (QlogAgeAllowance) {.frames_left = reads * FRAMES_PER_READ};
}

bool
qlog_ages_may_read(const QlogAgeAllowance *allowance)
{
	return allowance->frames_left >= FRAMES_PER_READ;
}

/* Has the group fewer dead letters than it was ever given? The caller holds the state lock. */
static bool
ages_may_have_redriven(const QcGroup *group)
{
	const QcPartition *letters = group->dead_partition == 0 ? NULL : qc_resident_by_id(qlog_state, group->dead_partition);

	return letters != NULL && letters->visible < letters->next;
}

/*
 * Is it worth reading the group's frames? That is so only if dead letters may have been redriven to another group
 * alone. The caller holds the state lock.
 */
static bool
ages_may_meet_copies(const QcQueue *queue, const QcGroup *group)
{
	/* Outside the index the size of a record is unknown, so the average must be small. */
	if (group->volume.bytes > group->volume.count * AGE_RECORD_BYTES)
		return false;
	for (const QcGroup *other = QC_AT(qlog_state, QcGroup, queue->groups); other != NULL;
		 other = QC_AT(qlog_state, QcGroup, other->next))
	{
		if (other != group && ages_may_have_redriven(other))
			return true;
	}
	return false;
}

void
qlog_ages_note(QlogAges *ages, QlogAgeKind kind, const QcGroup *group, const QcCandidates *found)
{
	const QcQueue *queue = QC_AT(qlog_state, QcQueue, group->queue);

	qc_assert_locked(qlog_state);
	ages->kind = kind;
	ages->queue = queue->id;
	ages->group = group->id;
	ages->may_search = !found->is_partial && queue->npartitions <= AGE_MANY_PARTITIONS;

	/* If a search that was cut short skipped the copies, they could hide all other messages. */
	ages->may_be_copies = kind != QLOG_AGE_NEXT && !found->is_partial && ages_may_meet_copies(queue, group);
	ages->n = found->n;
	for (uint32 i = 0; i < found->n; i++)
	{
		QcView		view = found->views[i];
		QlogAgeCandidate *candidate = &ages->candidates[i];

		qlog_locate(view.partition, view.position, 0, &view.hint, &candidate->loc);
		candidate->last_push = view.partition->last_push;
		candidate->is_last = view.position + 1 == view.partition->next;
		candidate->has_slept = (view.partition->flags & QC_PARTITION_SLEPT) != 0;
	}
}

static bool
ages_is_indexed(const QlogAgeCandidate *candidate)
{
	return candidate->loc.location.file != 0;
}

/* Return the first of the candidates whose records were written first. One that has left the index counts as older. */
static const QlogAgeCandidate *
ages_likeliest(const QlogAges *ages, bool only_indexed)
{
	const QlogAgeCandidate *best = NULL;

	for (const QlogAgeCandidate *c = ages->candidates; c < ages->candidates + ages->n; c++)
	{
		const QcLocation *at = &c->loc.location;

		if (!ages_is_indexed(c) && !only_indexed)
			return c;
		if (!ages_is_indexed(c))
			continue;
		if (best == NULL || at->file < best->loc.location.file ||
			(at->file == best->loc.location.file && at->position < best->loc.location.position))
			best = c;
	}
	return best;
}

/* Read the time of a candidate's push, or return PG_INT64_MAX. */
static int64
ages_read(const QlogAgeCandidate *candidate)
{
	int64		pushed_at;

	return qlog_fetch_time(&candidate->loc, &pushed_at) ? qlog_told(pushed_at) : PG_INT64_MAX;
}

/* Return the time of a candidate's push if the allowance covers a read, and otherwise the latest that it can be. */
static int64
ages_read_if_allowed(const QlogAges *ages, const QlogAgeCandidate *candidate)
{
	bool		is_cheap = ages_is_indexed(candidate) || ages->may_search;
	int64		pushed_at = PG_INT64_MAX;

	if (!candidate->is_last && is_cheap && qlog_ages_may_read(ages->allowance))
	{
		ages->allowance->frames_left -= FRAMES_PER_READ;
		pushed_at = ages_read(candidate);
	}
	return pushed_at == PG_INT64_MAX && candidate->last_push != 0 ? qlog_told(candidate->last_push) : pushed_at;
}

/* Return the time of the oldest candidate, whichever group it is for. */
static int64
ages_oldest_candidate(const QlogAges *ages, const QlogAgeCandidate *likeliest)
{
	int64		oldest = ages->kind == QLOG_AGE_NEXT ? ages_read_if_allowed(ages, likeliest) : ages_read(likeliest);
	bool		all_have_slept = likeliest->has_slept;

	if (ages_is_indexed(likeliest))
		return oldest;
	for (const QlogAgeCandidate *c = likeliest + 1; c < ages->candidates + ages->n; c++)
	{
		int64		pushed_at;

		if (ages_is_indexed(c))
			continue;
		pushed_at = ages_read_if_allowed(ages, c);
		oldest = Min(oldest, pushed_at);
		all_have_slept &= c->has_slept;
	}

	/* The index loses its oldest records first, except for those of a partition that falls asleep. */
	if (all_have_slept && (likeliest = ages_likeliest(ages, true)) != NULL)
	{
		int64		pushed_at = ages_read_if_allowed(ages, likeliest);

		oldest = Min(oldest, pushed_at);
	}
	return oldest;
}

/* Read a message and the time of its push. Returns false if the allowance has run out, or the record is large or unreadable. */
static bool
ages_read_frame(const QlogAges *ages, const QlogLocation *loc, QcMessage *message, int64 *pushed_at)
{
	QcLocation	previous = qlog_fetch_record();
	QcLocation	record;
	QcError		ignored;

	if (!qlog_ages_may_read(ages->allowance) || (loc->location.file != 0 && loc->location.size > AGE_RECORD_BYTES))
		return false;
	if (qlog_fetch_try(loc, message, pushed_at, &ignored) != QC_OK)
		return false;
	record = qlog_fetch_record();
	ages->allowance->frames_left -= record.log == previous.log && record.file == previous.file && record.position == previous.position ?
		1 : FRAMES_PER_READ;
	ages->allowance->frames_left -= FRAMES_PER_READ * (int64) (message->data_len / BYTES_PER_READ);
	return true;
}

/*
 * If the message at *loc is for another group, move *loc to the next message that counts, and return QC_RETRY, or
 * QC_END if there is none. Otherwise return QC_OK. Takes the state lock in shared mode.
 */
static QcStatus
ages_pass_copy(const QlogAges *ages, const QcMessage *message, QlogLocation *loc)
{
	const QcQueue *queue;
	const QcGroup *group;
	QcView		view = {.position = loc->position};
	QcStatus	status = QC_OK;

	if (!qc_message_has_group(message))
		return QC_OK;
	qlog_lock_state_shared();
	queue = qc_queue_by_id(qlog_state, ages->queue);
	group = queue == NULL || queue->state == QC_QUEUE_DEAD ? NULL : qc_group_by_id(qlog_state, queue, ages->group);
	view.partition = qc_resident_by_id(qlog_state, loc->partition);
	if (group != NULL && view.partition != NULL &&
		!qc_message_is_for(message, qc_name_at(qlog_state, group->name), group->name_len))
		status = qc_view_advance(qlog_state, group, ages->kind == QLOG_AGE_UNDELIVERED, &view) ? QC_RETRY : QC_END;
	if (status == QC_RETRY)
		qlog_locate(view.partition, view.position, 0, &view.hint, loc);
	qlog_unlock_state();
	return status;
}

/*
 * Find the first message from a candidate on that is for the group. *pushed_at is its time, or PG_INT64_MAX if
 * there is none. Returns false as ages_read_frame does.
 */
static bool
ages_first_own(const QlogAges *ages, const QlogAgeCandidate *candidate, int64 *pushed_at)
{
	QlogLocation loc = candidate->loc;
	QcStatus	status = QC_RETRY;

	while (status == QC_RETRY)
	{
		QcMessage	message;

		if (!ages_read_frame(ages, &loc, &message, pushed_at))
			return false;
		status = ages_pass_copy(ages, &message, &loc);
	}
	*pushed_at = status == QC_OK ? qlog_told(*pushed_at) : PG_INT64_MAX;
	return true;
}

/* Find the time of the oldest message that is for the group. Returns false as ages_first_own does. */
static bool
ages_oldest_own(const QlogAges *ages, const QlogAgeCandidate *likeliest, int64 *oldest)
{
	QcMessage	message;

	/* Mostly the index has named the oldest candidate, and that is for all groups. */
	if (ages_is_indexed(likeliest) && ages_read_frame(ages, &likeliest->loc, &message, oldest) && !qc_message_has_group(&message))
	{
		*oldest = qlog_told(*oldest);
		return true;
	}
	if (!ages_is_indexed(likeliest) && !ages->may_search)
		return false;
	*oldest = PG_INT64_MAX;
	for (uint32 i = 0; i < ages->n; i++)
	{
		int64		pushed_at;

		if (!ages_first_own(ages, &ages->candidates[i], &pushed_at))
			return false;
		*oldest = Min(*oldest, pushed_at);
	}
	return true;
}

int64
qlog_ages_oldest(const QlogAges *ages)
{
	const QlogAgeCandidate *likeliest = ages_likeliest(ages, false);
	int64		oldest;

	if (likeliest == NULL)
		return PG_INT64_MAX;
	if (ages->may_be_copies && ages_oldest_own(ages, likeliest, &oldest))
		return oldest;
	return ages_oldest_candidate(ages, likeliest);
}
