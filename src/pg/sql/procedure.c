/*
 * procedure.c
 *		Ending the transaction in a procedure that is going to sleep.
 */
#include "pg/sql/procedure.h"

#include "access/xact.h"
#include "executor/spi.h"
#include "nodes/parsenodes.h"
#include "utils/snapmgr.h"

#include "pg/shared/shmem.h"
#include "pg/xact/stage.h"
#include "pg/xact/late_writes.h"
#include "pg/xact/xact_leases.h"

void
qlog_procedure_check(FunctionCallInfo fcinfo, const char *name)
{
	const char *detail = "The call releases its snapshot by ending the transaction.";

	/* IsTransactionBlock() is also true in a subtransaction, which gets the next error. */
	if (IsTransactionBlock() && !IsSubTransaction())
		ereport(ERROR,
				(errcode(ERRCODE_ACTIVE_SQL_TRANSACTION),
				 errmsg("%s cannot run inside a transaction block", name),
				 errdetail_internal("%s", detail),
				 errhint("Send it as a statement of its own, with your driver's autocommit on, or use queue_pop(..., wait => '5 s').")));
	if (IsSubTransaction() || fcinfo->context == NULL || !IsA(fcinfo->context, CallContext) ||
		castNode(CallContext, fcinfo->context)->atomic)
		ereport(ERROR,
				(errcode(ERRCODE_INVALID_TRANSACTION_TERMINATION),
				 errmsg("%s cannot be called here", name),
				 errdetail_internal("%s", detail),
				 errhint("Call it by itself, or from a procedure or DO block that may use COMMIT.")));
	if (TransactionIdIsValid(GetTopTransactionIdIfAny()) || qlog_late_writes_has_rows() || qlog_stage.nops > 0 ||
		qlog_xact_leases_count() > 0)
		ereport(ERROR,
				(errcode(ERRCODE_ACTIVE_SQL_TRANSACTION),
				 errmsg("%s cannot run in a transaction that has changed something", name),
				 errdetail_internal("%s", detail),
				 errhint("COMMIT before the call.")));
}

void
qlog_procedure_commit(const char *name)
{
	(void) SPI_connect_ext(SPI_OPT_NONATOMIC);
	SPI_commit();
	(void) SPI_finish();

	/* The procedure goes on in the new transaction without passing the gate again. */
	qlog_touched = true;
	InvalidateCatalogSnapshot();
	if (HaveRegisteredOrActiveSnapshot())
		ereport(ERROR,
				(errcode(ERRCODE_ACTIVE_SQL_TRANSACTION),
				 errmsg("%s cannot run while a statement around it holds a snapshot", name),
				 errhint("Call it outside of loops over query results.")));
}
