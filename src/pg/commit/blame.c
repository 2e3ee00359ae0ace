/*
 * blame.c
 *		Whose failure is a rollback?
 */
#include "pg/commit/blame.h"

#include "access/xact.h"
#include "miscadmin.h"
#include "storage/ipc.h"
#include "utils/memutils.h"

#include "core/format/effect.h"

/*
 * The SQLSTATE of the error that is being handled, 0 = there is none.  PostgreSQL does not say whether there is one: geterrcode()
 * raises an error of its own then, which is caught here.	That would end a process that exits, and resets the counts that keep
 * interrupts away, which the rollback needs.
 */
static int
current_sqlstate(void)
{
	MemoryContext caller = CurrentMemoryContext;
	uint32		interrupts = InterruptHoldoffCount;
	uint32		cancels = QueryCancelHoldoffCount;
	volatile int code = 0;

	Assert(!proc_exit_inprogress && CritSectionCount == 0);
	PG_TRY();
	{
		/* What would describe where the error arose has ended, or is in the middle of it. */
		error_context_stack = NULL;
		code = geterrcode();
	}
	PG_CATCH();
	{
		MemoryContextSwitchTo(caller);
		FlushErrorState();
		InterruptHoldoffCount = interrupts;
		QueryCancelHoldoffCount = cancels;
	}
	PG_END_TRY();
	return code;
}

/* Does the SQLSTATE begin with one of these, a NULL-terminated list? */
static bool
is_one_of(int code, const char *const *beginnings)
{
	const char *state = unpack_sql_state(code);

	while (*beginnings != NULL && strncmp(state, *beginnings, strlen(*beginnings)) != 0)
		beginnings++;
	return *beginnings != NULL;
}

uint8
qlog_blame(void)
{
	/*
	 * Conflicts with others, answers that came too late (pg/base/sqlstates.h), locks, and what the
	 * server lacks; what ends a statement or a session from outside.
	 */
	static const char *const conflicts[] = {"40", "53", "55P03", "QL", NULL};
	static const char *const breaks[] = {"57014", "57P01", "57P02", "57P03", "57P04", NULL};
	int			code;

	if (proc_exit_inprogress || ProcDiePending || ClientConnectionLost)
		return QC_RELEASE_BROKEN;

	/* The client has asked for it: no error is being handled, or none that has to do with it. */
	if (TransactionBlockStatusCode() == 'E')
		return QC_RELEASE_ABORT;
	code = current_sqlstate();
	return is_one_of(code, conflicts) ? QC_RELEASE_CONFLICT :
		is_one_of(code, breaks) ? QC_RELEASE_BROKEN : QC_RELEASE_ABORT;
}
