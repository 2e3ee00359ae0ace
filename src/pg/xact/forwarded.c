/*
 * forwarded.c
 *		Judging a push by the statement that Citus has sent (forwarded.h).
 */
#include "pg/xact/forwarded.h"

#include "access/xact.h"

static QlogForwarded statement;
static bool is_in_block;		/* Citus has sent a BEGIN; a function's exception block is none */
static bool has_written;		/* in a statement that Citus does not take for a read */
static bool has_warned;

void
qlog_forwarded_begin(QlogForwarded kind)
{
	statement = kind;
	is_in_block = IsTransactionBlock();
}

QlogForwarded
qlog_forwarded_kind(void)
{
	return statement;
}

void
qlog_forwarded_note_write(void)
{
	has_written |= statement != QLOG_FORWARDED_READ;
}

void
qlog_forwarded_reset(void)
{
	statement = QLOG_FORWARDED_NOTHING;
	has_written = has_warned = false;
}

void
qlog_forwarded_check_push(void)
{
	if (statement != QLOG_FORWARDED_READ || has_written || has_warned)
		return;
	if (is_in_block)
		ereport(ERROR,
				(errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
				 errmsg("cannot push in a SELECT that Citus has sent to a worker as a read"),
				 errdetail("The transaction could commit even if this worker lost the messages."),
				 errhint(QLOG_HINT_LOOP " To push on a worker, call a delegated function.")));
	has_warned = true;
	ereport(WARNING,
			(errmsg("a push in a SELECT that Citus has sent to a worker commits there at once"),
			 errdetail("The messages stay even if another shard or a later statement fails."),
			 errhint(QLOG_HINT_LOOP " To push on a worker, call a delegated function.")));
}
