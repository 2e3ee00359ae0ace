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

/* Write the logs, entries and messages that a salvage has given up to the server log. */
static void
refused_start_log_losses(const QlogRefusedStart *refused_start)
{
	char		queue[QLOG_NAME_MAX];
	char		name[QLOG_NAME_MAX];
	uint16		queue_len;
	uint16		name_len;

	Assert(!refused_start->possible);
	if (refused_start->logs > 0)
		ereport(WARNING,
				(errcode(ERRCODE_DATA_CORRUPTED),
				 errmsg("qlog: %u logs go on in new files, as their old ones were missing", refused_start->logs),
				 errhint("Their queues are out of service until qlog_repair(queue) is called.")));
	if (refused_start->seq != 0)
		ereport(WARNING,
				(errcode(ERRCODE_DATA_CORRUPTED),
				 errmsg("qlog: " UINT64_FORMAT " entries from " UINT64_FORMAT " on were given up, with " UINT64_FORMAT " messages",
						refused_start->entries, refused_start->seq, refused_start->messages),
				 errdetail("Their bytes are kept in files *.cut." UINT64_FORMAT " beside the logs; joint work that the WAL holds was restored.",
						   refused_start->seq)));
	for (uint32 i = 0; i < Min(refused_start->nruns, LOGGED_MAX); i++)
	{
		const QlogRun *run = &refused_start->runs[i];

		if (qlog_refused_start_names(run->partition, queue, &queue_len, name, &name_len))
			ereport(LOG,
					(errmsg("qlog: given up: queue \"%.*s\", partition \"%.*s\", positions " UINT64_FORMAT " to " UINT64_FORMAT,
							(int) queue_len, queue, (int) name_len, name, run->first, run->end - 1)));
		else
			ereport(LOG,
					(errmsg("qlog: given up: partition number " UINT64_FORMAT ", which was younger, positions " UINT64_FORMAT " to " UINT64_FORMAT,
							run->partition, run->first, run->end - 1)));
	}
}

void
qlog_refused_start_end(const QcRecover *recover, QcStatus status)
{
	QlogRefusedStart *refused_start = &qlog_shared->refused_start;

	refused_start->seq = recover->given_seq;
	refused_start->entries = recover->given_entries;
	refused_start->logs = recover->given_logs;
	refused_start->possible = status != QC_OK && recover->refused;
	if (status == QC_OK)
		refused_start_log_losses(refused_start);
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
