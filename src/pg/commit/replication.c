/*
 * replication.c
 *		The moment from which a server replicates its queues.
 */
#include "pg/commit/replication.h"

#include "access/xlog.h"
#include "libpq/auth.h"
#include "miscadmin.h"
#include "replication/slot.h"
#include "replication/syncrep.h"
#include "replication/walsender.h"
#include "storage/latch.h"
#include "utils/acl.h"
#include "utils/wait_event.h"

#include "pg/base/report.h"
#include "pg/base/settings.h"
#include "pg/commit/append.h"
#include "pg/commit/guard.h"
#include "pg/shared/backup.h"
#include "pg/shared/gate.h"
#include "pg/shared/root.h"
#include "pg/shared/shmem.h"

#include "core/base/bytes.h"
#include "core/commit/plan.h"
#include "core/format/effect.h"

#define EFFECT_MAX 16

static ClientAuthentication_hook_type previous_hook = NULL;

/* Log the entry, unless another process has done so. Takes the state lock. */
static QcStatus
replication_begin(const char *reason, QcError *err)
{
	QcReplication effect = {.event = QC_REPLICATION_BEGINS};
	uint8		buffer[QC_SMALL_BUFFER(EFFECT_MAX)];
	QcSmallPlan small;
	QcWriter	w;
	QcStatus	status = qlog_guard_try_prepare(err);

	qc_plan_small(&small, buffer, EFFECT_MAX);
	w = qc_plan_small_writer(&small);
	qc_effect_put(&w, QC_EFFECT_REPLICATION, &effect, 0);
	qc_plan_small_done(&small, &w, 1);
	if (status == QC_OK)
		status = qlog_append_try_begin(&small.plan, err);
	if (status != QC_OK)
		return status;
	if (!qlog_state->replicating)
		qlog_append_sequence(&small.plan);
	if (qlog_append_end(&small.plan) != 0)
		ereport(LOG,
				(errmsg("qlog: queues are replicated through the WAL from now on"),
				 errdetail("The reason is %s.", reason),
				 errhint("A queue with the option \"replication\" set to \"none\" stays on this server.")));
	return QC_OK;
}

/* Announce a copy. Returns false if the gate is closed; the process that opens it will then see the announcement. */
static bool
replication_announce(void)
{
	qlog_shared->copy_announced = true;
	pg_memory_barrier();
	while (qlog_shared->gate_opening)
	{
		(void) WaitLatch(MyLatch, WL_LATCH_SET | WL_TIMEOUT | WL_EXIT_ON_PM_DEATH, 1, PG_WAIT_EXTENSION);
		ResetLatch(MyLatch);
		CHECK_FOR_INTERRUPTS();
	}
	pg_read_barrier();
	return pg_atomic_read_u32(&qlog_shared->gate) == QLOG_GATE_READY;
}

/* A base backup begins with a checkpoint, which waits for the guard of the entry and so for the logs. */
void
qlog_replication_demand(const char *reason)
{
	QcError		err;

	/* On a standby too, since the connection outlives a promotion. */
	if (qlog_shared == NULL || !replication_announce())
		return;

	/*
	 * A base backup misses a directory outside PGDATA. A record tells the standby that it lacks
	 * one.
	 */
	if (qlog_state->replicating && am_walsender && !qlog_root_in_pgdata(qlog_directory()))
		(void) qlog_guard_barrier(0);
	if (qlog_state->replicating)
		return;
	qc_error_clear(&err);
	if (replication_begin(reason, &err) != QC_OK)
		qlog_report(ERROR, &err, "could not begin to replicate the queues");
}

/* Does any replication slot exist? The flags are read without their lock, as the check is repeated. */
static bool
replication_has_slot(void)
{
	for (int i = 0; i < max_replication_slots; i++)
		if (ReplicationSlotCtl->replication_slots[i].in_use)
			return true;
	return false;
}

QcStatus
qlog_replication_check(QcError *err)
{
	if (qlog_state->replicating)
		return QC_OK;
	if (XLogArchiveMode != ARCHIVE_MODE_OFF)
		return replication_begin("archive_mode", err);
	if (SyncRepStandbyNames != NULL && SyncRepStandbyNames[0] != '\0')
		return replication_begin("synchronous_standby_names", err);
	if (replication_has_slot())
		return replication_begin("a replication slot", err);
	return qlog_shared->copy_announced ? replication_begin("a replication connection or base backup", err) : QC_OK;
}

/* Nothing can fail or wait while gate_opening is set. If a copy was announced just before, a second round begins to replicate. */
QcStatus
qlog_replication_open_gate(QcError *err)
{
	QcStatus	status = QC_OK;
	bool		open = false;

	while (!open && (status = qlog_replication_check(err)) == QC_OK)
	{
		qlog_shared->gate_opening = true;
		pg_memory_barrier();
		open = qlog_state->replicating || !qlog_shared->copy_announced;
		if (open)
			qlog_gate_set(QLOG_GATE_READY, NULL);
		pg_write_barrier();
		qlog_shared->gate_opening = false;
	}
	return status;
}

/* The ClientAuthentication_hook. PostgreSQL checks the right to replicate only later, so it is checked here too. */
static void
replication_on_connection(Port *port, int status)
{
	Oid			role;

	if (previous_hook != NULL)
		previous_hook(port, status);
	if (!am_walsender || status != STATUS_OK)
		return;
	role = get_role_oid(port->user_name, true);
	if (!OidIsValid(role) || !(superuser_arg(role) || has_rolreplication(role)))
		return;
	qlog_backup_sender();
	qlog_replication_demand("a replication connection");
}

void
qlog_replication_init(void)
{
	previous_hook = ClientAuthentication_hook;
	ClientAuthentication_hook = replication_on_connection;
}
