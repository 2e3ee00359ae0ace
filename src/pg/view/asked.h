/*
 * asked.h
 *		The queues or leases that a query asks a view about.
 *
 * The scan leaves them in fn_extra of the view's function, which therefore must not use that field.
 */
#ifndef QLOG_VIEW_ASKED_H
#define QLOG_VIEW_ASKED_H

#include "postgres.h"

#include "fmgr.h"

/* The values may repeat, and none is NULL. */
typedef struct QlogAsked
{
	bool		is_by_lease;	/* the values are lease ids, and not names of queues */
	Datum	   *values;
	int			count;
} QlogAsked;

/* Return what the query asks for, or NULL if it wants all rows. */
static inline const QlogAsked *
qlog_asked(FunctionCallInfo fcinfo)
{
	return fcinfo->flinfo->fn_extra;
}

/* Like qlog_list_queues() for this database, but without the queues that the query does not want. */
extern uint64 *qlog_asked_queues(FunctionCallInfo fcinfo, uint32 *n);

/* Likewise for qlog_list_visible(). */
extern uint64 *qlog_asked_visible(FunctionCallInfo fcinfo, uint32 *n);

/* Does the query want the rows of the queue with this name? The queue need not exist. */
extern bool qlog_asked_has_name(FunctionCallInfo fcinfo, Datum name);

#endif							/* QLOG_VIEW_ASKED_H */
