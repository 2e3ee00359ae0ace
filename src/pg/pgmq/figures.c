/*
 * figures.c
 *		pgmq._figures, which counts the messages of a queue for pgmq.metrics.
 */
#include "postgres.h"

#include "access/htup_details.h"
#include "access/xact.h"
#include "funcapi.h"
#include "utils/snapmgr.h"

#include "pg/base/stop.h"
#include "pg/base/times.h"
#include "pg/pgmq/record.h"
#include "pg/shared/gate.h"

PG_FUNCTION_INFO_V1(pgmq_figures);

/* The columns of the result. */
enum
{
	FIGURE_LENGTH,
	FIGURE_VISIBLE,
	FIGURE_OLDEST,
	FIGURE_NEWEST,
	FIGURES
};

/* As in pgmq, a message is visible if it was so when the transaction began. */
Datum
pgmq_figures(PG_FUNCTION_ARGS)
{
	int64		now = qlog_unix_us(GetCurrentTransactionStartTimestamp());
	int64		length = 0;
	int64		visible = 0;
	int64		oldest = PG_INT64_MAX;
	int64		newest = 0;
	PgmqQueue	queue;
	QlogMvcc   *snapshot;
	QlogBacklog *scan;
	Datum		values[FIGURES] = {0};
	bool		nulls[FIGURES] = {0};
	TupleDesc	columns;
	const QlogBacklogRow *row;

	qlog_enter_read();
	qlog_pgmq_open_for_figures(fcinfo, &queue);
	if (get_call_result_type(fcinfo, NULL, &columns) != TYPEFUNC_COMPOSITE || columns->natts != FIGURES)
		elog(ERROR, "pgmq._figures() is declared with other columns");
	snapshot = qlog_mvcc_begin(GetActiveSnapshot());
	scan = qlog_pgmq_scan(&queue, qlog_stage_horizon(InvalidCommandId), snapshot, PGMQ_STATES, NULL);
	while (scan != NULL && (row = qlog_backlog_next(scan)) != NULL)
	{
		int64		sent_at = qc_id_micros(row->message.id);

		length++;
		visible += qlog_pgmq_standing(row).visible_at <= now;
		oldest = Min(oldest, sent_at);
		newest = Max(newest, sent_at);
		if (length == 1)
			QLOG_STOP("figures-after-first-row");
	}
	values[FIGURE_LENGTH] = Int64GetDatum(length);
	values[FIGURE_VISIBLE] = Int64GetDatum(visible);
	values[FIGURE_OLDEST] = TimestampTzGetDatum(qlog_timestamptz(Min(oldest, newest)));
	values[FIGURE_NEWEST] = TimestampTzGetDatum(qlog_timestamptz(newest));
	nulls[FIGURE_OLDEST] = nulls[FIGURE_NEWEST] = length == 0;
	return HeapTupleGetDatum(heap_form_tuple(BlessTupleDesc(columns), values, nulls));
}
