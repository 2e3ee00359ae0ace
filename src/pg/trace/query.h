/*
 * query.h
 *		Searching the traces.
 */
#ifndef QLOG_TRACE_QUERY_H
#define QLOG_TRACE_QUERY_H

#include "postgres.h"

#include "core/format/trace.h"

/* The conditions of a search. An event must meet all of them. */
typedef struct QlogTraceQuery
{
	uint64		queue;			/* 0 = any */
	const uint8 *message_id;	/* NULL = any */
	const uint8 *trace_id;		/* NULL = any */
	int64		since;			/* inclusive, in microseconds since the Unix epoch */
	int64		until;			/* exclusive */
	uint32		limit;
	bool		(*may_see) (void *context, uint64 queue);
	void	   *context;
} QlogTraceQuery;

/*
 * Return the newest query->limit matching events, and the answers to the deliveries among them, in
 * the order of time. Each answer is completed with the facts of its delivery. The result is
 * palloc'ed. No lock may be held. For errors, see qlog_archive_scan().
 */
extern QcTraceEvent *qlog_trace_query(const QlogTraceQuery *query, uint32 *n);

#endif							/* QLOG_TRACE_QUERY_H */
