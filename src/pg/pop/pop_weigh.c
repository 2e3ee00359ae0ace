/*
 * pop_weigh.c
 *		Keeping a pop within its max_bytes (pop_weigh.h).
 */
#include "pg/pop/pop_weigh.h"

#include "miscadmin.h"

#include "pg/base/report.h"
#include "pg/log/flush.h"
#include "pg/shared/shmem.h"

bool
qlog_weigh_index_fits(const Pop *pop)
{
	const QcQueue *queue = qc_queue_by_id(qlog_state, pop->queue->id);
	const QcGroup *group = qc_group_by_id(qlog_state, queue, pop->group_id);
	uint64		room = pop->max_bytes;

	for (uint32 i = 0; i < pop->nruns; i++)
	{
		const QcRun *run = &pop->runs[i];
		const QcPartition *partition = qc_partition_by_id(qlog_state, run->partition);
		const QcCursor *cursor = qc_cursor_of(qlog_state, partition, group);
		uint64		bytes = qc_index_raw_bound(qlog_state, partition, run->first, run->count, cursor->hint);

		if (bytes > room)
			return false;
		room -= bytes;
	}
	return true;
}

void
qlog_weigh_note(Pop *pop)
{
	qc_assert_locked(qlog_state);
	pop->noted_seq = qlog_state->seq;
	pop->nlocs = 0;
	for (uint32 i = 0; i < pop->nruns; i++)
	{
		QcPartition *partition = qc_partition_by_id(qlog_state, pop->runs[i].partition);
		QcRef		hint = 0;

		for (uint32 k = 0; k < pop->runs[i].count; k++)
			qlog_locate(partition, pop->runs[i].first + k, 0, &hint, &pop->locs[pop->nlocs++]);
	}
}

uint32
qlog_weigh_count_fitting(Pop *pop)
{
	uint64		bytes = pop->taken_bytes;
	uint32		n = 0;

	qlog_write(pop->noted_seq);
	while (n < pop->nlocs)
	{
		QcMessage	message;
		int64_t		created_at;
		QcError		err;
		QcStatus	status;

		CHECK_FOR_INTERRUPTS();
		status = qlog_fetch_try(&pop->locs[n], &message, &created_at, &err);
		if (status == QC_OK)
			bytes += (uint64) message.data_len + message.headers_len;
		else if (status != QC_NOTFOUND && !qlog_fetch_lost(status))
			qlog_report(ERROR, &err, "could not read a message");
		if (pop->taken + n > 0 && bytes > pop->max_bytes)
			break;
		pop->measured_bytes = bytes;
		n++;
	}
	return n;
}

bool
qlog_weigh_is_same_choice(const Pop *pop)
{
	uint32		n = 0;

	Assert(pop->measured);
	for (uint32 i = 0; i < pop->nruns; i++)
	{
		for (uint32 k = 0; k < pop->runs[i].count; k++, n++)
		{
			if (pop->locs[n].partition != pop->runs[i].partition ||
				pop->locs[n].position != pop->runs[i].first + k)
				return false;
		}
	}
	return true;
}
