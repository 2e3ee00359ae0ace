/*
 * require_ack.c
 *		Refusing a commit that has changes but no ack.
 */
#include "pg/xact/require_ack.h"

#include "postgres.h"

#include "access/xact.h"
#include "miscadmin.h"
#include "storage/ipc.h"
#include "utils/pgstat_internal.h"

#include "pg/base/sqlstates.h"
#include "pg/xact/late_writes.h"
#include "pg/xact/stage.h"

/*
 * A transaction id alone is no proof: row locks, sequences and savepoints that were rolled back take
 * one too. The statistics list the tables whose changes the commit would keep, unless they are off.
 */
static bool
require_ack_has_rows(void)
{
	if (qlog_late_writes_has_rows())
		return true;
	return TransactionIdIsValid(GetTopTransactionIdIfAny()) &&
		(!pgstat_track_counts || pgstat_get_xact_stack_level(1)->first != NULL);
}

void
qlog_require_ack_check(void)
{
	/*
	 * Autovacuum and other workers inherit the setting, and a session that ends drops its
	 * temporary tables.
	 */
	if (MyBackendType != B_BACKEND || proc_exit_inprogress)
		return;

	/* A login trigger commits before the session sets up its error handler and serves its client. */
	if (PG_exception_stack == NULL)
		return;

	/*
	 * The setting of a role also holds on the workers of Citus, but the ack is on the client's
	 * node.
	 */
	if (qlog_late_writes_is_part())
		return;

	/* A repeated ack passes here, because QL002 tells the client more. */
	if (qlog_stage.ndone == 0 && (qlog_stage.nops > 0 || qlog_stage.nfinishes > 0 || require_ack_has_rows()))
		ereport(ERROR,
				(errcode(QLOG_ERRCODE_NO_ACK),
				 errmsg("cannot commit changes without an acknowledgement"),
				 errdetail("\"qlog.require_ack\" is on, and the transaction has changed tables or queues but has acknowledged no message."),
				 errhint("Check that no BEGIN was lost and no COMMIT was sent before the ack, and that the lease has not expired. For other work, use SET LOCAL qlog.require_ack = off.")));
}
