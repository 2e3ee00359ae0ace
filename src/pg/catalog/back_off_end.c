/*
 * back_off_end.c
 *		Ending the pauses that refusals have begun (back_off_end.h).
 */
#include "pg/catalog/back_off_end.h"

#include "utils/memutils.h"

#include "pg/base/times.h"
#include "pg/shared/shmem.h"

#include "core/delivery/rate.h"

/* The end of a pause that waits for the commit. */
typedef struct End
{
	SubTransactionId subtransaction;
	uint64		queue;
	const char *group;			/* NULL for all. Unlike an id, a name outlasts a seek. */
} End;

static List *ends;				/* in TopTransactionContext */

void
qlog_back_off_end_stage(uint64 queue, const QlogName *group)
{
	MemoryContext caller = MemoryContextSwitchTo(TopTransactionContext);
	End		   *end = palloc(sizeof(End));

	*end = (End) {GetCurrentSubTransactionId(), queue, group == NULL ? NULL : pnstrdup(group->text, group->len)};
	ends = lappend(ends, end);
	MemoryContextSwitchTo(caller);
}

/* The queue or the group may have been dropped since the call. */
static void
back_off_end(const End *end)
{
	QcQueue    *queue;

	qlog_lock_state();
	queue = qc_queue_by_id(qlog_state, end->queue);
	if (queue != NULL && queue->state != QC_QUEUE_DEAD)
	{
		const QcGroup *named = end->group == NULL ? NULL : qc_group_by_name(qlog_state, queue, end->group, strlen(end->group));

		for (QcGroup *group = QC_AT(qlog_state, QcGroup, queue->groups); group != NULL; group = QC_AT(qlog_state, QcGroup, group->next))
		{
			if (end->group == NULL || group == named)
				qc_rate_end_back_off(qlog_state, group, qlog_monotonic());
		}
	}
	qlog_unlock_state();
}

void
qlog_back_off_end_event(XactEvent event)
{
	for (int i = 0; event == XACT_EVENT_COMMIT && i < list_length(ends); i++)
		back_off_end(list_nth(ends, i));
	if (event == XACT_EVENT_COMMIT || event == XACT_EVENT_ABORT || event == XACT_EVENT_PREPARE)
		ends = NIL;
}

/* Subtransactions are numbered as they begin, so those inside this one have higher numbers. */
void
qlog_back_off_end_roll_back(SubTransactionId subtransaction)
{
	while (ends != NIL && ((const End *) llast(ends))->subtransaction >= subtransaction)
		ends = list_delete_last(ends);
}
