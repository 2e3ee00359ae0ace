/*
 * shmem.c
 *		Shared memory of qlog: its parts and its locks.
 *
 * Three pieces in the main segment: QlogShared, the core's state block, the ring.	They are laid out when the segment
 * is made, that is at start and after every crash of a backend, and the latter two once more by the checkpointer
 * worker before each attempt at recovery.
 */
#include "pg/shared/shmem.h"

#include "catalog/pg_control.h"
#include "common/controldata_utils.h"
#include "miscadmin.h"
#include "storage/ipc.h"
#include "storage/latch.h"
#include "storage/proc.h"
#include "storage/shmem.h"
#include "utils/timestamp.h"

#include "pg/base/compat.h"
#include "pg/base/settings.h"
#include "pg/base/times.h"

#include "core/state/clock.h"

QlogShared *qlog_shared = NULL;
QcState    *qlog_state = NULL;
QcRing	   *qlog_ring = NULL;

static void *state_block;
static void *ring_block;

static QcStateConfig
state_config(void)
{
	return (QcStateConfig)
	{
		.state_bytes = (uint64) qlog_state_memory * 1024,
			.index_bytes = (uint64) qlog_index_memory * 1024,
			.dedup_bytes = (uint64) qlog_dedup_memory * 1024,
			.max_leased = (uint32) qlog_max_leases_per_cursor,
			.max_waiters = (uint32) MaxBackends
	};
}

static Size
state_size(void)
{
	QcStateConfig config = state_config();

	return (Size) qc_state_size(&config);
}

static Size
ring_size(void)
{
	return (Size) qc_ring_block_size((uint64) qlog_buffers * 1024);
}

void
qlog_shmem_reset(void)
{
	QcStateConfig config = state_config();

	qlog_state = qc_state_init(state_block, &config);
	qlog_ring = qc_ring_init(ring_block, (uint64) qlog_buffers * 1024, 0);
}

/* The next xid of the last checkpoint: right when no redo is needed, otherwise redo sets it. */
static uint64
control_file_next_xid(void)
{
	bool		crc_ok;
	ControlFileData *control = get_controlfile(DataDir, &crc_ok);
	uint64		xid = U64FromFullTransactionId(control->checkPointCopy.nextXid);

	if (!crc_ok)
		ereport(ERROR,
				(errcode(ERRCODE_DATA_CORRUPTED),
				 errmsg("control file has a wrong checksum")));
	pfree(control);
	return xid;
}

static void
init_shared(void)
{
	memset(qlog_shared, 0, sizeof(QlogShared));
	LWLockInitialize(&qlog_shared->state_lock, LWLockNewTrancheId());
	LWLockInitialize(&qlog_shared->write_lock, LWLockNewTrancheId());
	LWLockInitialize(&qlog_shared->extend_lock, LWLockNewTrancheId());
	LWLockInitialize(&qlog_shared->disk_lock, LWLockNewTrancheId());
	LWLockInitialize(&qlog_shared->low_water_lock, LWLockNewTrancheId());
	LWLockInitialize(&qlog_shared->damage_lock, LWLockNewTrancheId());
	qlog_meter_init(&qlog_shared->meter);
	qlog_shared->sync_tranche = LWLockNewTrancheId();
	pg_atomic_init_u32(&qlog_shared->gate, QLOG_GATE_STARTING);
	pg_atomic_init_u32(&qlog_shared->failed_starts, 0);
	pg_atomic_init_u32(&qlog_shared->refused_start_granted, 0);
	ConditionVariableInit(&qlog_shared->extend_cv);
	ConditionVariableInit(&qlog_shared->gate_cv);
	ConditionVariableInit(&qlog_shared->dedup_cv);
	qlog_shared->guard_office = qlog_shared->guard_called = -1;
	pg_atomic_init_u32(&qlog_shared->joint_work, 0);
	pg_atomic_init_u32(&qlog_shared->confirm_short, 0);
	pg_atomic_init_u32(&qlog_shared->decisions_called, 0);
	pg_atomic_init_u64(&qlog_shared->visible_lsn, 0);
	pg_atomic_init_u64(&qlog_shared->visible_loose, 0);
	pg_atomic_init_u32(&qlog_shared->resting, 0);
	pg_atomic_init_u32(&qlog_shared->leaving, 1);
	pg_atomic_init_u32(&qlog_shared->store_full, 0);
	pg_atomic_init_u32(&qlog_shared->disk_state, 0);
	pg_atomic_init_u64(&qlog_shared->disk_looked, 0);
	pg_atomic_init_u32(&qlog_shared->catalog_generation, 0);
	pg_atomic_init_u32(&qlog_shared->checkpoints_asked, 0);
	pg_atomic_init_u32(&qlog_shared->checkpoints_done, 0);
	pg_atomic_init_u32(&qlog_shared->snapshots_asked, 0);
	pg_atomic_init_u32(&qlog_shared->snapshots_done, 0);
	pg_atomic_init_u64(&qlog_shared->snapshot_mark, 0);
	pg_atomic_init_u32(&qlog_shared->checkpoint_failures, 0);
	pg_atomic_init_u32(&qlog_shared->snapshot_wish, 0);
	pg_atomic_init_u32(&qlog_shared->backup_sessions, 0);
	ConditionVariableInit(&qlog_shared->checkpoint_cv);
	pg_atomic_init_u32(&qlog_shared->fill_waiter, 0);
	for (int i = 0; i < QLOG_WORKER_COUNT; i++)
		pg_atomic_init_u32(&qlog_shared->homes[i], QLOG_NOWHERE);
	qlog_shared->next_xid = control_file_next_xid();
	qlog_shmem_reset();
}

Size
qlog_shmem_size(void)
{
	return add_size(add_size(state_size(), ring_size()),
					MAXALIGN(sizeof(QlogShared)) + 2 * PG_CACHE_LINE_SIZE);
}

bool
qlog_shmem_attach(void)
{
	bool		found;

	qlog_shared = ShmemInitStruct("qlog", sizeof(QlogShared), &found);
	state_block = (void *) CACHELINEALIGN(ShmemInitStruct("qlog state",
														  state_size() + PG_CACHE_LINE_SIZE, &found));
	ring_block = (void *) CACHELINEALIGN(ShmemInitStruct("qlog buffers",
														 ring_size() + PG_CACHE_LINE_SIZE, &found));
	qlog_state = state_block;
	qlog_ring = ring_block;
	if (!found)
		init_shared();
	LWLockRegisterTranche(qlog_shared->state_lock.tranche, "QlogState");
	LWLockRegisterTranche(qlog_shared->write_lock.tranche, "QlogWrite");
	LWLockRegisterTranche(qlog_shared->sync_tranche, "QlogSync");
	LWLockRegisterTranche(qlog_shared->extend_lock.tranche, "QlogExtend");
	LWLockRegisterTranche(qlog_shared->disk_lock.tranche, "QlogDisk");
	LWLockRegisterTranche(qlog_shared->low_water_lock.tranche, "QlogFloor");
	LWLockRegisterTranche(qlog_shared->damage_lock.tranche, "QlogDamage");
	return !found;
}

void
qlog_worker_wake(QlogWorkerKind kind)
{
	const QlogWorker *worker = &qlog_shared->workers[kind];

	if (worker->pid != 0)
		SetLatch(&ProcGlobal->allProcs[worker->pgprocno].procLatch);
}

int64
qlog_now_looked(void)
{
	int64		now = qlog_now();

	qc_clock_look(qlog_state, now, qlog_monotonic());
	return now;
}

int64
qlog_told(int64 at)
{
	return qc_clock_told(qlog_state, at, qlog_now());
}

void
qlog_guard_flag(bool set)
{
	if (set)
		MyProc->delayChkptFlags |= DELAY_CHKPT_START;
	else
		MyProc->delayChkptFlags &= ~DELAY_CHKPT_START;
}
