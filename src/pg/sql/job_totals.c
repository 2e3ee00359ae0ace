/*
 * job_totals.c
 *		queue_history_totals.
 */
#include "postgres.h"

#include "miscadmin.h"

#include "pg/past/columns.h"
#include "pg/past/totals.h"

/* Arguments. */
enum
{
	ARG_QUEUE,
	ARG_SINCE,
	ARG_UNTIL,
	ARG_STEP
};

#define LAST_HOUR PG_INT32_MAX

PG_FUNCTION_INFO_V1(queue_history_totals);

/* Return the number of the hour that begins at a time or before it, or else after it. */
static int64
job_totals_hour_of(int64 time, bool rounds_up)
{
	return time <= 0 ? 0 : Min(time / USECS_PER_HOUR + (rounds_up && time % USECS_PER_HOUR != 0), LAST_HOUR);
}

static int64
job_totals_time_of(int64 hour)
{
	return hour == 0 ? PG_INT64_MIN : hour == LAST_HOUR ? PG_INT64_MAX : hour * USECS_PER_HOUR;
}

/* Without `since`, the period begins with the first hour that the history still has whole. */
static QlogTotals
job_totals_arguments(FunctionCallInfo fcinfo, const QlogPastScope *scope)
{
	int64		now = qlog_now();
	int64		oldest = Min(job_totals_hour_of(qlog_past_horizon(), true), job_totals_hour_of(now, false));
	QlogTotals	totals = {.queue = scope->only == NULL ? 0 : scope->only->past_id, .step = LAST_HOUR};
	int64		step_us;

	totals.first_hour = job_totals_hour_of(qlog_past_time_argument(fcinfo->args[ARG_SINCE], oldest * USECS_PER_HOUR), false);
	totals.end_hour = job_totals_hour_of(qlog_past_time_argument(fcinfo->args[ARG_UNTIL], now + 1), true);
	if (PG_ARGISNULL(ARG_STEP))
		return totals;
	step_us = qlog_interval_us(PG_GETARG_INTERVAL_P(ARG_STEP), "step", USECS_PER_HOUR, 366 * USECS_PER_DAY);
	if (step_us % USECS_PER_HOUR != 0 || PG_GETARG_INTERVAL_P(ARG_STEP)->month != 0)
		qlog_arg_invalid("step", "It must be a whole number of hours or days.");
	totals.step = step_us / USECS_PER_HOUR;
	return totals;
}

static void
job_totals_add_quantile(QlogRow *row, const QcTally *tally, double share)
{
	int64		held_us = qc_tally_quantile(tally, share);

	qlog_row_add_if(row, held_us >= 0, IntervalPGetDatum(qlog_interval_make(held_us)));
}

static void
job_totals_put(QlogPastCall *call, const QlogPastSnapshot *snapshot, const QcTally *tally, int64 end_hour)
{
	const QlogPastQueue *queue = qlog_past_queue(&call->scope, tally->queue);
	int64		since = job_totals_time_of(tally->hour);
	int64		until = job_totals_time_of(end_hour);
	uint64		counts[QC_OUTCOME_NONE] = {0};
	QlogRow		row;

	if (!queue->is_shown)
		return;
	for (const QcTallyCount *count = tally->counts; count < tally->counts + tally->ncounts; count++)
	{
		if (count->slot < QC_OUTCOME_NONE)
			counts[count->slot] = count->count;
	}
	row = qlog_past_begin_row(call);
	qlog_row_add(&row, queue->name);
	qlog_past_add_text(&row, true, tally->group);
	qlog_past_add_time(&row, since);
	qlog_past_add_time(&row, until);
	for (int outcome = 0; outcome < QC_OUTCOME_NONE; outcome++)
		qlog_row_add(&row, Int64GetDatum((int64) counts[outcome]));
	job_totals_add_quantile(&row, tally, 0.5);
	job_totals_add_quantile(&row, tally, 0.95);
	qlog_row_add(&row, BoolGetDatum(qlog_past_is_complete(snapshot, queue, since, until)));
	qlog_past_end_row(call, &row);
}

/* A step without any event has no row that could say that it is incomplete, so the call warns as well. */
Datum
queue_history_totals(PG_FUNCTION_ARGS)
{
	QlogPastCall call = qlog_past_call(fcinfo, false);
	QlogTotals	totals = job_totals_arguments(fcinfo, &call.scope);
	QlogPastSnapshot snapshot = qlog_totals_add_all(&totals);
	Size		n;
	const QcTally **tallies = qlog_totals_sorted(&totals, &n);

	for (Size i = 0; i < n; i++)
	{
		CHECK_FOR_INTERRUPTS();
		job_totals_put(&call, &snapshot, tallies[i], Min(tallies[i]->hour + totals.step, totals.end_hour));
	}
	qlog_past_warn_of_gaps(&call.scope, &snapshot, job_totals_time_of(totals.first_hour), job_totals_time_of(totals.end_hour), 0);
	return (Datum) 0;
}
