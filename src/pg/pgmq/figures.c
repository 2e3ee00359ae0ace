/*
 * figures.c
 *		pgmq._figures, which counts the messages of a queue for pgmq.metrics.
 */
#include "postgres.h"

#include "access/htup_details.h"
#include "access/xact.h"
#include "funcapi.h"
#include "utils/snapmgr.h"

#include "pg/base/times.h"
#include "pg/log/flush.h"
#include "pg/pgmq/sweep.h"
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

/* One call. Times are microseconds since the Unix epoch. */
typedef struct Figures
{
	QlogBacklog *scan;
	QlogMvcc   *snapshot;		/* or NULL */
	uint64		settled;		/* so were all entries up to this seq before the scan began */
	uint64		seen;			/* the entry that the snapshot was last found to see */
	int64		now;
	int64		length;
	int64		visible;
	int64		oldest;
	int64		newest;
} Figures;

static void
figures_add(Figures *figures, const QcMessage *message, int64 visible_at)
{
	int64		sent_at = qc_id_micros(message->id);

	figures->length++;
	figures->visible += visible_at <= figures->now;
	figures->oldest = Min(figures->oldest, sent_at);
	figures->newest = Max(figures->newest, sent_at);
}

/* PgmqVisit: count a message for the Figures at context, unless only the scan can tell whether it counts. */
static bool
figures_visit(void *context, const QcMessage *message, int64 created_at)
{
	Figures    *figures = context;
	uint64		seq = qlog_fetch_seq();

	if ((message->flags & (QC_FRAME_EXPIRES | QC_FRAME_ROUTE)) != 0)
		return false;
	if (seq != figures->seen)
	{
		QlogSight	sight;

		/* A younger entry may have moved a message that the scan has counted in its old place. */
		if (seq > figures->settled)
			return false;
		sight = figures->snapshot == NULL ? QLOG_SEEN : qlog_mvcc_sight(figures->snapshot, seq);
		if (sight != QLOG_SEEN && sight != QLOG_MAYBE_SEEN)
			return false;
		figures->seen = seq;
	}
	figures_add(figures, message, created_at);
	qlog_backlog_count_returned(figures->scan, message->id);
	return true;
}

/* As in pgmq, a message is visible if it was so when the transaction began. */
Datum
pgmq_figures(PG_FUNCTION_ARGS)
{
	Figures		figures = {.now = qlog_unix_us(GetCurrentTransactionStartTimestamp()), .oldest = PG_INT64_MAX};
	PgmqQueue	queue;
	PgmqSweep	sweep = {.queue = &queue, .visit = figures_visit, .context = &figures};
	Datum		values[FIGURES] = {0};
	bool		nulls[FIGURES] = {0};
	TupleDesc	columns;
	const QlogBacklogRow *row;

	qlog_enter_read();
	qlog_pgmq_open_for_figures(fcinfo, &queue);
	if (get_call_result_type(fcinfo, NULL, &columns) != TYPEFUNC_COMPOSITE || columns->natts != FIGURES)
		elog(ERROR, "pgmq._figures() is declared with other columns");
	figures.snapshot = qlog_mvcc_begin(GetActiveSnapshot());
	figures.settled = qlog_settled_seq();
	figures.scan = qlog_pgmq_scan(&queue, qlog_stage_horizon(InvalidCommandId), figures.snapshot, PGMQ_STATES, NULL);
	while (figures.scan != NULL && (row = qlog_backlog_next(figures.scan)) != NULL)
	{
		figures_add(&figures, &row->message, qlog_pgmq_standing(row).visible_at);
		if (qlog_stage_finishes() == 0)
			qlog_pgmq_sweep(&sweep, figures.scan, row);
	}
	values[FIGURE_LENGTH] = Int64GetDatum(figures.length);
	values[FIGURE_VISIBLE] = Int64GetDatum(figures.visible);
	values[FIGURE_OLDEST] = TimestampTzGetDatum(qlog_timestamptz(Min(figures.oldest, figures.newest)));
	values[FIGURE_NEWEST] = TimestampTzGetDatum(qlog_timestamptz(figures.newest));
	nulls[FIGURE_OLDEST] = nulls[FIGURE_NEWEST] = figures.length == 0;
	return HeapTupleGetDatum(heap_form_tuple(BlessTupleDesc(columns), values, nulls));
}
