/*
 * standby_check.c
 *		Does this standby lack its primary's queues? (standby_check.h)
 */
#include "pg/files/standby_check.h"

#include <unistd.h>

#include "access/xlog.h"

#include "pg/base/device_hints.h"
#include "pg/base/settings.h"
#include "pg/files/root.h"
#include "pg/files/witness.h"
#include "pg/shared/shmem.h"

#define REBUILD "Rebuild this standby from a new base backup, and copy any directories of qlog outside PGDATA too."
#define MOUNT_OR_REBUILD QLOG_HINT_MOUNT " Otherwise rebuild this standby from a new base backup, and copy any directories of qlog outside PGDATA too."
#define COPY_AGAIN \
	"After pg_upgrade and rsync, wait until the primary serves its queues. Stop the primary and then this standby, " \
	"and replace qlog's directories with copies of the primary's. Or rebuild this standby from a new base backup."

/*
 * If qlog has failed to start on this standby because it lacks the primary's files, return the remedy.
 * Other causes of a failed start, such as a full disk, do not count, because they need no rebuild.
 */
static const char *
standby_remedy_for_refused_start(void)
{
	const QcError *refused = &qlog_shared->gate_error;

	/* The gate is the shared flag that tells how qlog's start has ended. */
	if (pg_atomic_read_u32(&qlog_shared->gate) != QLOG_GATE_FAILED)
		return NULL;
	pg_read_barrier();			/* pairs with qlog_gate_set */
	if (qlog_is_misplaced_log(refused))
		return QLOG_HINT_SWAPPED;
	if (refused->code == QC_MISSING || refused->code == QC_GAP)
		return MOUNT_OR_REBUILD;
	return refused->code == QC_FOREIGN || refused->code == QC_HISTORY ? REBUILD : NULL;
}

/*
 * Check whether this server is a standby that lacks its primary's queues. If so, return a hint
 * that tells the administrator how to repair it. Otherwise return NULL.
 */
const char *
qlog_standby_check(void)
{
	uint64		system;
	bool		is_upgraded;

	/* The check is only for a standby whose queues do not follow the primary. */
	if (!RecoveryInProgress() || access(STANDBY_SIGNAL_FILE, F_OK) != 0)
		return NULL;
	if (pg_atomic_read_u32(&qlog_shared->gate) == QLOG_GATE_FOLLOWING)
		return NULL;

	/* `system` identifies the cluster that owns qlog's directory, and is 0 without a directory. */
	system = qlog_root_system(qlog_directory());
	is_upgraded = qlog_witness_awaits_queues(".");

	/* The directory is another cluster's: it was copied before the primary took it over. */
	if (system != 0 && system != GetSystemIdentifier())
		return COPY_AGAIN;

	/*
	 * A missing directory is a fault only if PGDATA records an upgrade or queues. A standby that
	 * was made before qlog was installed has no directory either.
	 */
	if (system == 0 && is_upgraded)
		return COPY_AGAIN;
	if (system == 0 && qlog_witness_queues(".") > 0)
		return MOUNT_OR_REBUILD;
	return standby_remedy_for_refused_start();
}

/* Log a warning if this server is a standby that lacks its primary's queues. */
void
qlog_standby_check_warn(void)
{
	const char *remedy = qlog_standby_check();

	if (remedy != NULL)
		ereport(WARNING,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("qlog: this standby lacks the queues of its primary"),
				 errdetail("After a promotion it would serve the tables, but no queue."),
				 errhint("%s", remedy)));
}
