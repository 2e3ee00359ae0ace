/*
 * fullness.c
 *		How close the state memory is to slowing or refusing a call (fullness.h).
 */
#include "pg/shared/fullness.h"

#include "pg/shared/shmem.h"

#include "core/state/share.h"
#include "core/state/walk.h"

#define SLICE_QUEUES	32		/* each may have many groups */

double
qlog_state_fullness(uint64 *queue)
{
	double		fullest = 0;
	double		taken = 0;
	uint64		after = 0;

	*queue = 0;
	for (bool more = true; more;)
	{
		qlog_lock_state_shared();
		taken = qc_share_taken(qlog_state);
		for (int i = 0; i < SLICE_QUEUES && more; i++)
		{
			const QcQueue *next = qc_queue_after(qlog_state, after);
			QcShareUse	use;

			if (!(more = next != NULL))
				break;
			after = next->id;
			qc_share_use(qlog_state, next, &use);
			if (next->state != QC_QUEUE_DEAD && use.full >= fullest)
			{
				fullest = use.full;
				*queue = next->id;
			}
		}
		qlog_unlock_state();
	}
	return Max(fullest, taken);
}
