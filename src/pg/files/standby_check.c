/*
 * standby_check.c
 *		Does this standby lack its primary's queues? (standby_check.h)
 */
#include "pg/files/standby_check.h"

#include <unistd.h>

#include "access/xlog.h"

#include "pg/base/settings.h"
#include "pg/files/root.h"
#include "pg/files/witness.h"
#include "pg/shared/shmem.h"

#define REBUILD "Rebuild this standby from a new base backup, and copy any directories of qlog outside PGDATA too."
#define COPY_AGAIN \
	"After pg_upgrade and rsync, wait until the primary serves its queues. Stop the primary and then this standby, " \
	"and replace qlog's directories with copies of the primary's. Or rebuild this standby from a new base backup."

/* Was the start refused because the files do not continue the primary's? Other causes, such as a full disk, can pass. */
static bool
standby_is_refused(void)
{
	QcStatus	code;

	if (pg_atomic_read_u32(&qlog_shared->gate) != QLOG_GATE_FAILED)
		return false;
	pg_read_barrier();			/* pairs with qlog_gate_set */
	code = qlog_shared->gate_error.code;
	return code == QC_FOREIGN || code == QC_GAP || code == QC_HISTORY || code == QC_MISSING;
}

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
	system = qlog_root_system(qlog_directory());
	is_upgraded = qlog_witness_awaits_queues(".");

	/* The directory is as it was before the primary adopted it. */
	if (system != 0 && system != GetSystemIdentifier())
		return COPY_AGAIN;

	/* A standby from before qlog has no directory either, but its PGDATA knows of no queues. */
	if (system == 0 && is_upgraded)
		return COPY_AGAIN;
	if (system == 0 && qlog_witness_queues(".") > 0)
		return REBUILD;
	return standby_is_refused() ? REBUILD : NULL;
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
