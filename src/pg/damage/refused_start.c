/*
 * refused_start.c
 *		The report of a refused start. The contract is in refused_start.h.
 *
 * The checkpointer writes the report during recovery, while the gate is closed. Other processes
 * read it only after the gate has changed to FAILED, so it needs no lock.
 */
#include "pg/damage/refused_start.h"

#include "pg/base/args.h"
#include "pg/damage/verify.h"

#define LOGGED_MAX	100			/* runs of messages that are logged one by one */

void
qlog_refused_start_begin(QcRecover *recover)
{
	QlogRefusedStart *refused_start = &qlog_shared->refused_start;

	if (pg_atomic_exchange_u32(&qlog_shared->refused_start_granted, 0) != 0)
	{
		recover->give_up_seq = refused_start->seq;
		recover->give_up_logs = refused_start->logs;
	}
	memset(refused_start, 0, sizeof(*refused_start));
}

void
qlog_refused_start_run(void *context, uint64_t partition, uint64_t first, uint64_t end)
{
	QlogRefusedStart *refused_start = &qlog_shared->refused_start;

	(void) context;
	refused_start->messages += end - first;
	if (refused_start->nruns < QLOG_REFUSED_START_RUNS)
		refused_start->runs[refused_start->nruns] = (QlogRun) {partition, first, end};
	refused_start->nruns++;
}

bool
qlog_refused_start_names(uint64 id, char *queue, uint16 *queue_len, char *name, uint16 *name_len)
{
	const QcQueue *of;
	bool		known = false;

	qlog_lock_state_shared();
	of = qc_partition_queue(qlog_state, id);
	if (of != NULL)
	{
		known = of->name != 0;
		*queue_len = known ? of->name_len : 0;
		if (known)
			memcpy(queue, qc_name_at(qlog_state, of->name), of->name_len);
	}
	qlog_unlock_state();
	*name_len = known ? qlog_verify_partition(id, name) : 0;
	return known;
}

/* Warn of the damage that a start has mended without a loss, and of the logs that it has given up. */
static void
refused_start_log_files(const QcRecover *recover)
{
	const QcError *mended = &recover->mended;
	const QcError *refilled = &recover->first_refilled;

	if (mended->code != QC_OK)
		ereport(WARNING,
				(errcode(ERRCODE_DATA_CORRUPTED),
				 errmsg("qlog: a damaged log was mended from the WAL, and nothing is lost"),
				 errdetail("File \"%s\" at byte " UINT64_FORMAT ": %s.", mended->file, mended->position, mended->text),
				 errhint("Check the disk. The old bytes are kept beside the logs, in files named *.cut." UINT64_FORMAT ".", recover->end)));
	if (recover->refilled > 0)
		ereport(WARNING,
				(errcode(ERRCODE_DATA_CORRUPTED),
				 errmsg_plural("qlog: %u damaged place was mended from the WAL", "qlog: %u damaged places were mended from the WAL",
							   recover->refilled, recover->refilled),
				 errdetail("The first is in file \"%s\" at byte " UINT64_FORMAT ". Any old bytes are kept beside it, in a file named *.bad.*.",
						   refilled->file, refilled->position),
				 errhint("Check the disk. qlog_verify() shows whether messages are missing that the WAL did not have.")));
	if (recover->given_logs > 0)
		ereport(WARNING,
				(errcode(ERRCODE_DATA_CORRUPTED),
				 errmsg("qlog: %u logs go on in new files, as their old ones were missing", recover->given_logs),
				 errhint("Their queues are out of service until qlog_repair(queue) is called.")));
}

/* Write the entries and messages that a salvage has given up to the server log. */
static void
refused_start_log_losses(const QlogRefusedStart *refused_start)
{
	char		queue[QLOG_NAME_MAX];
	char		name[QLOG_NAME_MAX];
	uint16		queue_len;
	uint16		name_len;

	Assert(!refused_start->possible);
	if (refused_start->seq != 0)
		ereport(WARNING,
				(errcode(ERRCODE_DATA_CORRUPTED),
				 errmsg("qlog: " UINT64_FORMAT " entries from " UINT64_FORMAT " on were given up, with at least " UINT64_FORMAT " messages",
						refused_start->entries, refused_start->seq, refused_start->messages),
				 errdetail("The old bytes are kept in files *.cut." UINT64_FORMAT " beside the logs. All other entries were kept.",
						   refused_start->seq)));
	else if (refused_start->messages > 0)
		ereport(WARNING,
				(errcode(ERRCODE_DATA_CORRUPTED),
				 errmsg("qlog: at least " UINT64_FORMAT " messages were given up with the missing work", refused_start->messages)));
	if (refused_start->split_entries > 0)
		ereport(WARNING,
				(errcode(ERRCODE_DATA_CORRUPTED),
				 errmsg("qlog: " UINT64_FORMAT " commits were kept without some of their messages", refused_start->split_entries),
				 errdetail("Their other messages, their answers and their rows stand.")));
	for (uint32 i = 0; i < Min(refused_start->nruns, LOGGED_MAX); i++)
	{
		const QlogRun *run = &refused_start->runs[i];

		if (qlog_refused_start_names(run->partition, queue, &queue_len, name, &name_len))
			ereport(LOG,
					(errmsg("qlog: given up: queue \"%.*s\", partition \"%.*s\", positions " UINT64_FORMAT " to " UINT64_FORMAT,
							(int) queue_len, queue, (int) name_len, name, run->first, run->end - 1)));
		else
			ereport(LOG,
					(errmsg("qlog: given up: partition number " UINT64_FORMAT ", whose creation is lost, positions " UINT64_FORMAT " to " UINT64_FORMAT,
							run->partition, run->first, run->end - 1)));
	}
}

void
qlog_refused_start_end(const QcRecover *recover, QcStatus status)
{
	QlogRefusedStart *refused_start = &qlog_shared->refused_start;

	refused_start->seq = recover->given_seq;
	refused_start->entries = recover->given_entries;
	refused_start->split_entries = recover->split_entries;
	refused_start->logs = recover->given_logs;
	refused_start->possible = status != QC_OK && recover->refused;
	if (status == QC_OK)
		refused_start_log_files(recover);
	if (status == QC_OK && recover->follower == NULL)
		refused_start_log_losses(refused_start);
}

void
qlog_refused_start_promoted(const QcRecover *recover)
{
	qlog_shared->refused_start.split_entries = recover->split_entries;
	refused_start_log_losses(&qlog_shared->refused_start);
}

bool
qlog_refused_start_stands(void)
{
	return qlog_shared != NULL && pg_atomic_read_u32(&qlog_shared->gate) == QLOG_GATE_FAILED;
}

bool
qlog_refused_start_granted(void)
{
	return pg_atomic_read_u32(&qlog_shared->refused_start_granted) != 0;
}

void
qlog_refused_start_grant(void)
{
	pg_atomic_write_u32(&qlog_shared->refused_start_granted, 1);
	qlog_worker_wake(QLOG_WORKER_CHECKPOINTER);
}
