/*
 * replication.c
 *		The moment from which a server replicates its queues.
 */
#include "pg/log/replication.h"

#include "access/xlog.h"
#include "libpq/auth.h"
#include "miscadmin.h"
#include "replication/walsender.h"
#include "utils/acl.h"

#include "pg/base/settings.h"
#include "pg/log/append.h"
#include "pg/log/guard.h"
#include "pg/files/backup.h"
#include "pg/files/root.h"
#include "pg/shared/gate.h"

#include "core/format/effect.h"

static ClientAuthentication_hook_type previous_hook = NULL;

QcStatus
qlog_replication_begin(QcError *err)
{
	QcReplication effect = {.event = QC_REPLICATION_BEGINS};
	QcStatus	status;

	if (qlog_state->replicating || !XLogIsNeeded())
		return QC_OK;
	status = qlog_guard_try_prepare(err);
	if (status == QC_OK)
		status = qlog_try_log_effect(QC_EFFECT_REPLICATION, &effect, NULL, NULL, err);
	if (status != QC_OK)
		return status;
	ereport(LOG,
			(errmsg("qlog: queues are replicated through the WAL from now on"),
			 errdetail("\"wal_level\" is not \"minimal\"."),
			 errhint("A queue with the option \"replication\" set to \"none\" stays on this server.")));
	return QC_OK;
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

	/*
	 * A base backup misses a directory outside PGDATA. A record tells the standby that it lacks
	 * one.
	 */
	if (qlog_shared != NULL && qlog_gate_is_ready() &&
		qlog_state->replicating && !qlog_root_in_pgdata(qlog_directory()))
		(void) qlog_guard_barrier(0);
}

void
qlog_replication_init(void)
{
	previous_hook = ClientAuthentication_hook;
	ClientAuthentication_hook = replication_on_connection;
}
