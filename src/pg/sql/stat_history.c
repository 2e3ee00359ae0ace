/*
 * stat_history.c
 *		The views of the history and of the latency histograms.
 *
 * Both know queues only by id. Names and privileges are those of the moment, so a renamed queue
 * keeps its history and a dropped queue loses it.
 */
#include "postgres.h"

#include "funcapi.h"
#include "miscadmin.h"
#include "utils/float.h"
#include "utils/hsearch.h"

#include "pg/base/row.h"
#include "pg/catalog/acl.h"
#include "pg/catalog/admin.h"
#include "pg/catalog/list.h"
#include "pg/shared/gate.h"
#include "pg/shared/history.h"
#include "pg/shared/latency.h"
#include "pg/view/asked.h"

#include "core/base/search.h"

PG_FUNCTION_INFO_V1(qlog_stat_history);
PG_FUNCTION_INFO_V1(qlog_stat_log_history);
PG_FUNCTION_INFO_V1(qlog_stat_latency);

/* An entry of the cache of history_queue_name(). */
typedef struct KnownName
{
	uint64		id;
	Datum		name;
} KnownName;

/* Return the name of a queue of this database if the role may see it, and otherwise 0. */
static Datum
history_queue_name(uint64 id)
{
	QlogListed	listed;

	if (!qlog_list_get(id, &listed) || !qlog_acl_sees(&listed.queue))
		return (Datum) 0;
	return qlog_text_datum(listed.name.text, listed.name.len);
}

static void
history_add_interval(QlogRow *row, int64 us)
{
	qlog_row_add_if(row, us >= 0, IntervalPGetDatum(qlog_interval_make(Max(us, 0))));
}

/* Emit one row of qlog_stat_history. */
static void
history_put_queue(FunctionCallInfo fcinfo, const QlogSample *sample, const QlogQueueSample *queue, Datum name)
{
	QlogRow		row = {0};

	qlog_row_add(&row, TimestampTzGetDatum(qlog_timestamptz(sample->at)));
	history_add_interval(&row, sample->period);
	qlog_row_add(&row, name);
	for (int i = 0; i < QLOG_TRAFFIC_COUNT; i++)
		qlog_row_add(&row, Int64GetDatum(queue->traffic[i]));
	qlog_row_add(&row, Int64GetDatum(queue->depth));
	qlog_row_add(&row, Int64GetDatum(queue->dead));
	qlog_row_add(&row, Int64GetDatum(queue->live_bytes));
	history_add_interval(&row, queue->oldest_age);
	history_add_interval(&row, queue->wait_p50);
	history_add_interval(&row, queue->wait_p99);
	qlog_row_put(fcinfo, &row);
}

/* List the samples of the queues that the role may see, oldest first. */
Datum
qlog_stat_history(PG_FUNCTION_ARGS)
{
	HASHCTL		control = {.keysize = sizeof(uint64), .entrysize = sizeof(KnownName), .hcxt = CurrentMemoryContext};
	HTAB	   *names = hash_create("qlog queue names", 128, &control, HASH_ELEM | HASH_BLOBS | HASH_CONTEXT);
	QlogSample	sample;
	uint64	   *asked = NULL;
	uint32		nasked = 0;

	qlog_enter_read();
	InitMaterializedSRF(fcinfo, 0);
	if (qlog_asked(fcinfo) != NULL)
		asked = qlog_asked_queues(fcinfo, &nasked);
	for (uint64 next = 0, end = qlog_history_count(); qlog_history_next(&next, end, &sample);)
	{
		CHECK_FOR_INTERRUPTS();
		for (uint32 i = 0; i < qlog_sample_nqueues(&sample); i++)
		{
			bool		found;
			KnownName  *known;

			if (asked != NULL && bsearch(&sample.queues[i].id, asked, nasked, sizeof(uint64), qc_compare_u64) == NULL)
				continue;
			known = hash_search(names, &sample.queues[i].id, HASH_ENTER, &found);
			if (!found)
				known->name = history_queue_name(known->id);
			if (known->name != (Datum) 0)
				history_put_queue(fcinfo, &sample, &sample.queues[i], known->name);
		}
	}
	return (Datum) 0;
}

/* List the samples of the server, oldest first. */
Datum
qlog_stat_log_history(PG_FUNCTION_ARGS)
{
	QlogSample	sample;

	qlog_admin_check(fcinfo, ROLE_PG_MONITOR);
	qlog_enter_read();
	InitMaterializedSRF(fcinfo, 0);
	for (uint64 next = 0, end = qlog_history_count(); qlog_history_next(&next, end, &sample);)
	{
		QlogRow		row = {0};

		qlog_row_add(&row, TimestampTzGetDatum(qlog_timestamptz(sample.at)));
		history_add_interval(&row, sample.period);
		qlog_row_add(&row, Int64GetDatum(sample.entries));
		qlog_row_add(&row, Int64GetDatum(sample.bytes));
		qlog_row_add(&row, Int64GetDatum(sample.fsyncs));
		qlog_row_add_if(&row, sample.groups > 0, Float8GetDatum((double) sample.grouped / Max(sample.groups, 1)));
		history_add_interval(&row, sample.sync_p50);
		history_add_interval(&row, sample.sync_p99);
		qlog_row_add(&row, Int64GetDatum(sample.state_memory_used));
		qlog_row_add_if(&row, sample.disk_free >= 0, Int64GetDatum(sample.disk_free));
		qlog_row_add(&row, Int64GetDatum(sample.active_queues));
		qlog_row_put(fcinfo, &row);
	}
	return (Datum) 0;
}

/* Emit the cumulative buckets of a queue's histogram, or of the syncs' if the name is 0. */
static void
stat_put_histogram(FunctionCallInfo fcinfo, Datum name, const QlogHistogram *histogram)
{
	Datum		kind = CStringGetTextDatum(name == (Datum) 0 ? "sync" : "wait");
	uint64		count = 0;

	for (int i = 0; i < QLOG_LATENCY_BUCKETS; i++)
	{
		bool		last = i == QLOG_LATENCY_BUCKETS - 1;
		QlogRow		row = {0};

		count += histogram->counts[i];
		qlog_row_add(&row, kind);
		qlog_row_add_if(&row, name != (Datum) 0, name);
		qlog_row_add(&row, Float8GetDatum(last ? get_float8_infinity() : qlog_latency_bounds[i] / 1e6));
		qlog_row_add(&row, Int64GetDatum((int64) count));
		qlog_row_add_if(&row, last, Float8GetDatum(histogram->sum_us / 1e6));
		qlog_row_put(fcinfo, &row);
	}
}

/* List the histograms of the queues that the role may see and, for monitoring roles, of the syncs. */
Datum
qlog_stat_latency(PG_FUNCTION_ARGS)
{
	QlogHistogram histogram;
	uint64	   *ids;
	uint32		n;

	qlog_enter_read();
	InitMaterializedSRF(fcinfo, 0);
	qlog_latency_of_syncs(false, &histogram);
	if (qlog_acl_monitors())
		stat_put_histogram(fcinfo, (Datum) 0, &histogram);
	ids = qlog_asked_queues(fcinfo, &n);
	for (uint32 i = 0; i < n; i++)
	{
		Datum		name = qlog_latency_of_queue(ids[i], false, &histogram) ? history_queue_name(ids[i]) : (Datum) 0;

		CHECK_FOR_INTERRUPTS();
		if (name != (Datum) 0)
			stat_put_histogram(fcinfo, name, &histogram);
	}
	return (Datum) 0;
}
