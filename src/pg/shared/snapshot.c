/*
 * snapshot.c
 *		Asking the checkpointer for a checkpoint or a snapshot, and waiting for it.
 */
#include "pg/shared/snapshot.h"

#include "common/string.h"

#include "pg/base/compat.h"
#include "pg/base/stop.h"
#include "pg/shared/shmem.h"

#include "core/state/state.h"

uint64
qlog_low_water(void)
{
	uint64		low_water;

	qlog_lock_state_shared();
	low_water = qc_low_water(qlog_state);
	qlog_unlock_state();
	return low_water;
}

void
qlog_snapshot_wish(void)
{
	if (pg_atomic_exchange_u32(&qlog_shared->snapshot_wish, 1) == 0 &&
		pg_atomic_exchange_u32(&qlog_shared->resting, 0) != 0)
		qlog_worker_wake(QLOG_WORKER_CHECKPOINTER);
}

bool
qlog_checkpoint_is_requested(void)
{
	return pg_atomic_read_u32(&qlog_shared->checkpoints_asked) != pg_atomic_read_u32(&qlog_shared->checkpoints_done);
}

/* Raise the checkpointer's last error if its count of failures is no longer `failures`. */
static void
snapshot_check_failure(uint32 failures)
{
	QlogWorker	worker = qlog_shared->workers[QLOG_WORKER_CHECKPOINTER];

	if (pg_atomic_read_u32(&qlog_shared->checkpoint_failures) == failures)
		return;
	worker.last_error[sizeof(worker.last_error) - 1] = '\0';
	ereport(ERROR,
			(errcode(ERRCODE_IO_ERROR),
			 errmsg("the checkpoint could not be taken"),
			 worker.last_error[0] == '\0' ? 0 :
			 errdetail("%s%s", worker.last_error, pg_str_endswith(worker.last_error, ".") ? "" : ".")));
}

/*
 * Do not wait for a standby that cannot take a checkpoint. Its primary may be gone for good, and a
 * follower that starts again waits for its readers first.
 */
static void
snapshot_check_gate(void)
{
	uint32		gate = pg_atomic_read_u32(&qlog_shared->gate);
	bool		follows = gate == QLOG_GATE_FOLLOWING;

	if (gate != QLOG_GATE_READY && (!follows || pg_atomic_read_u32(&qlog_shared->follower.provisional) != 0))
		ereport(ERROR,
				(errcode(ERRCODE_CANNOT_CONNECT_NOW),
				 errmsg("the checkpoint could not be taken"),
				 follows ? errdetail("This standby shows a transaction whose outcome the primary has not confirmed yet.") :
				 errdetail("The follower of this standby has stopped, or is starting again."),
				 errhint("Try again later. The view qlog_stat_follower shows the state.")));
}

/*
 * Send the checkpointer a numbered request and wait, interruptibly, until *done reaches that
 * number. The numbers may wrap around. Raises an error if the checkpointer fails meanwhile.
 */
static void
snapshot_request_and_wait(pg_atomic_uint32 *asked, pg_atomic_uint32 *done)
{
	uint32		failures = pg_atomic_read_u32(&qlog_shared->checkpoint_failures);
	uint32		number = pg_atomic_add_fetch_u32(asked, 1);

	Assert(!qlog_holds_state());

	/* If anything has changed, a snapshot follows the next checkpoint, so that must not wait. */
	if (asked == &qlog_shared->snapshots_asked)
		pg_atomic_fetch_add_u32(&qlog_shared->checkpoints_asked, 1);
	pg_atomic_write_u32(&qlog_shared->resting, 0);
	qlog_worker_wake(QLOG_WORKER_CHECKPOINTER);
	ConditionVariablePrepareToSleep(&qlog_shared->checkpoint_cv);
	while ((int32) (pg_atomic_read_u32(done) - number) < 0)
	{
		(void) ConditionVariableTimedSleep(&qlog_shared->checkpoint_cv, 100, QLOG_WAIT_EVENT("QlogCheckpoint"));
		snapshot_check_failure(failures);
		snapshot_check_gate();
	}
	ConditionVariableCancelSleep();
}

uint64
qlog_checkpoint_now(bool snapshot)
{
	uint64		mark;

	snapshot_request_and_wait(&qlog_shared->checkpoints_asked, &qlog_shared->checkpoints_done);
	qlog_lock_state_shared();
	mark = qlog_state->checkpoint_seq;
	qlog_unlock_state();
	if (!snapshot)
		return mark;
	QLOG_STOP("before-snapshot-request");
	snapshot_request_and_wait(&qlog_shared->snapshots_asked, &qlog_shared->snapshots_done);
	pg_read_barrier();			/* pairs with qlog_snapshot_take */
	return pg_atomic_read_u64(&qlog_shared->snapshot_mark);
}
