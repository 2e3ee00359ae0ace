/*
 * pass.c
 *		What the ticks and the upkeep of a database's process have in common.
 *
 * A database's scheduler process pushes the messages of schedules (due.c) and maintains the
 * extension qlog_jobs (jobs_upkeep.c). Both run transactions whose errors must not end the
 * process, and both retry overdue work after a pause.
 */
#include "pg/schedule/pass.h"

#include "access/xact.h"
#include "miscadmin.h"
#include "utils/guc.h"
#include "utils/snapmgr.h"

#include "pg/shared/gate.h"

/* A table that is empty now can be huge in a second. Only index scans stop early, and skip dead rows. */
static const char *const switched_off[] = {"enable_seqscan", "enable_bitmapscan", "jit"};

/*
 * Call work(context) in a transaction of its own, with an active snapshot. Returns NULL if that
 * has committed. Otherwise the error is logged, and its text is returned in the caller's memory
 * context.
 */
char *
qlog_pass_transaction(void (*work) (void *), void *context)
{
	MemoryContext caller = CurrentMemoryContext;
	char	   *volatile failure = NULL;

	PG_TRY();
	{
		StartTransactionCommand();
		for (size_t i = 0; i < lengthof(switched_off); i++)
			(void) set_config_option(switched_off[i], "off", PGC_USERSET, PGC_S_SESSION, GUC_ACTION_LOCAL, true, 0, false);
		PushActiveSnapshot(GetTransactionSnapshot());
		qlog_enter_read();
		work(context);
		PopActiveSnapshot();
		CommitTransactionCommand();
	}
	PG_CATCH();
	{
		HOLD_INTERRUPTS();
		MemoryContextSwitchTo(caller);
		failure = CopyErrorData()->message;
		EmitErrorReport();
		AbortOutOfAnyTransaction();
		FlushErrorState();
		RESUME_INTERRUPTS();
	}
	PG_END_TRY();
	MemoryContextSwitchTo(caller);
	return failure;
}

/*
 * Return when to look again at work that is due at `due`. Work that is overdue is being held up by
 * something, so wait as long as it is late already: at least a second, and at most a minute.
 */
TimestampTz
qlog_pass_retry_at(TimestampTz due, TimestampTz now)
{
	if (due > now)
		return due;
	if (due < now - USECS_PER_MINUTE)
		return now + USECS_PER_MINUTE;
	return now + Max(now - due, USECS_PER_SEC);
}
