/*
 * checkpoint.c
 *		qlog_checkpoint: asks the checkpointer for a checkpoint and waits for it.
 */
#include "postgres.h"

#include "fmgr.h"

#include "pg/catalog/admin.h"
#include "pg/shared/gate.h"
#include "pg/shared/snapshot.h"

PG_FUNCTION_INFO_V1(qlog_checkpoint);

Datum
qlog_checkpoint(PG_FUNCTION_ARGS)
{
	qlog_admin_check(fcinfo, ROLE_PG_CHECKPOINT);
	qlog_enter_read();
	PG_RETURN_INT64((int64) qlog_checkpoint_now(!PG_ARGISNULL(0) && PG_GETARG_BOOL(0)));
}
