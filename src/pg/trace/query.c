/*
 * query.c
 *		Searching the traces in two passes (query.h).
 *
 * The first pass goes from the newest file to the oldest and collects events about messages. The
 * second goes forward from the oldest delivery found and looks for the answers. Memory depends
 * only on the limit, never on the size of the files.
 */
#include "pg/trace/query.h"

#include "pg/base/report.h"
#include "pg/trace/archive.h"

#define FILTERED_MAX 256		/* with more deliveries, nearly every filter would match */

/* A matching event. The strings of `event` and `answer` point into the two palloc'ed copies. */
typedef struct Hit
{
	QcTraceEvent event;
	QcTraceEvent answer;
	uint8	   *event_bytes;
	uint8	   *answer_bytes;	/* NULL until an answer is found */
	uint32		source;			/* index of its file; the ring comes after the last file */
} Hit;

/* One search. */
typedef struct TraceSearch
{
	QlogTraceQuery query;		/* `since` rises as soon as enough newer events are known */
	QlogTraceFiles list;
	uint8	   *buffered;		/* the copy of the ring */
	Size		buffered_len;
	uint32		source;			/* being scanned */
	Hit		   *hits;			/* room for twice the limit */
	uint32		nhits;
	uint32		unanswered;
} TraceSearch;

#define COMPARE(a, b) (((a) > (b)) - ((a) < (b)))

static int
query_oldest_first(const void *a, const void *b)
{
	const QcTraceEvent *x = a;
	const QcTraceEvent *y = b;

	return x->at != y->at ? COMPARE(x->at, y->at) : memcmp(x->message_id, y->message_id, QC_ID_SIZE);
}

static int
query_newest_first(const void *a, const void *b)
{
	return query_oldest_first(b, a);
}

/* Order events by lease, partition and position, so that an answer covers neighbours. */
static int
query_by_lease(const void *a, const void *b)
{
	const QcTraceEvent *x = a;
	const QcTraceEvent *y = b;

	if (x->lease != y->lease)
		return COMPARE(x->lease, y->lease);
	return x->partition != y->partition ? COMPARE(x->partition, y->partition) : COMPARE(x->position, y->position);
}

/* Copy the ring, and list the files as far as they hold events that are not in that copy. */
static void
query_open_sources(TraceSearch *search)
{
	QlogTraceFiles *list = &search->list;
	QlogTraceMark mark;
	QcError		err;
	QcStatus	status = qlog_archive_list(list, &err);

	search->buffered = qlog_trace_buffer_copy(&search->buffered_len, &mark);

	/* With a mark, events may have moved from the ring to the files since the first listing. */
	if (mark.file != 0)
		status = qlog_archive_list(list, &err);
	if (status != QC_OK)
		qlog_report(ERROR, &err, "could not read traces");
	while (mark.file != 0 && list->n > 0 && list->files[list->n - 1].number > mark.file)
		list->n--;
	if (list->n > 0 && list->files[list->n - 1].number == mark.file)
		list->files[list->n - 1].bytes = Min(list->files[list->n - 1].bytes, mark.bytes);
}

static void
query_scan_source(TraceSearch *search, uint32 source, const QlogTraceScan *scan)
{
	search->source = source;
	if (source == search->list.n)
		scan->visit(search, search->buffered, search->buffered_len);
	else
		qlog_archive_scan(&search->list.files[source], scan);
}

/* Decode the event in [from, to) from a palloc'ed copy, and return that copy. */
static uint8 *
query_keep_event(const uint8 *from, const uint8 *to, QcTraceEvent *event)
{
	uint8	   *copy = memcpy(palloc(to - from), from, to - from);
	QcReader	r;

	qc_reader_init(&r, copy, to - from);
	(void) qc_trace_get(&r, event);
	return copy;
}

/* If the limit is reached, keep only the newest hits and stop looking for older ones. */
static void
query_trim(TraceSearch *search)
{
	if (search->nhits < search->query.limit)
		return;
	qsort(search->hits, search->nhits, sizeof(Hit), query_newest_first);
	while (search->nhits > search->query.limit)
		pfree(search->hits[--search->nhits].event_bytes);
	search->query.since = search->hits[search->nhits - 1].event.at;
}

/* First pass: may this block hold a matching event? */
static bool
query_wants_events(void *context, const QcTraceBlock *block, const uint8 *filter)
{
	const QlogTraceQuery *query = &((TraceSearch *) context)->query;
	uint32		len = block->filter_len;

	return block->newest >= query->since && block->oldest < query->until &&
		(query->queue == 0 || qc_trace_filter_has(filter, len, qc_trace_number_key(query->queue))) &&
		(query->message_id == NULL || qc_trace_filter_has(filter, len, qc_trace_key(query->message_id))) &&
		(query->trace_id == NULL || qc_trace_filter_has(filter, len, qc_trace_key(query->trace_id)));
}

static bool
query_matches(const QlogTraceQuery *query, const QcTraceEvent *event)
{
	return !qc_trace_is_answer(event->kind) && event->at >= query->since && event->at < query->until &&
		(query->queue == 0 || event->queue == query->queue) &&
		(query->message_id == NULL || memcmp(event->message_id, query->message_id, QC_ID_SIZE) == 0) &&
		(query->trace_id == NULL || memcmp(event->context.trace_id, query->trace_id, QC_ID_SIZE) == 0) &&
		query->may_see(query->context, event->queue);
}

/* First pass: collect the matching events of a block. */
static void
query_visit_events(void *context, const uint8 *events, Size len)
{
	TraceSearch *search = context;
	QcTraceEvent event;
	QcReader	r;

	qc_reader_init(&r, events, len);
	for (const uint8 *from = r.at; qc_trace_get(&r, &event); from = r.at)
	{
		Hit		   *hit = &search->hits[search->nhits];

		if (!query_matches(&search->query, &event))
			continue;
		hit->event_bytes = query_keep_event(from, r.at, &hit->event);
		hit->answer_bytes = NULL;
		hit->source = search->source;
		if (++search->nhits == 2 * search->query.limit)
			query_trim(search);
	}
}

/* Second pass: may this block hold an answer to one of the deliveries? */
static bool
query_wants_answers(void *context, const QcTraceBlock *block, const uint8 *filter)
{
	const TraceSearch *search = context;

	if (search->unanswered > FILTERED_MAX)
		return true;
	for (const Hit *hit = search->hits; hit < search->hits + search->nhits; hit++)
	{
		if (hit->event.kind == QC_TRACE_DELIVERED &&
			(hit->answer_bytes == NULL || hit->answer.at > block->oldest) &&
			qc_trace_filter_has(filter, block->filter_len, qc_trace_number_key(hit->event.lease)))
			return true;
	}
	return false;
}

/* Return the first hit that does not come before the answer, in the order of query_by_lease(). */
static Hit *
query_first_covered(const TraceSearch *search, const QcTraceEvent *answer)
{
	uint32		low = 0;
	uint32		high = search->nhits;

	while (low < high)
	{
		uint32		middle = (low + high) / 2;

		if (query_by_lease(&search->hits[middle].event, answer) < 0)
			low = middle + 1;
		else
			high = middle;
	}
	return &search->hits[low];
}

static bool
query_covers(const QcTraceEvent *answer, const QcTraceEvent *delivery)
{
	return answer->lease == delivery->lease &&
		(answer->partition == 0 ||
		 (answer->partition == delivery->partition && delivery->position - answer->position < answer->count));
}

/*
 * Second pass: give each delivery the earliest answer that covers it. A later one, such as the
 * expiry of the whole lease, concerns only the messages that the lease still held.
 */
static void
query_visit_answers(void *context, const uint8 *events, Size len)
{
	TraceSearch *search = context;
	QcTraceEvent answer;
	QcReader	r;

	qc_reader_init(&r, events, len);
	for (const uint8 *from = r.at; qc_trace_get(&r, &answer); from = r.at)
	{
		if (!qc_trace_is_answer(answer.kind))
			continue;
		for (Hit *hit = query_first_covered(search, &answer);
			 hit < search->hits + search->nhits && query_covers(&answer, &hit->event); hit++)
		{
			if (hit->answer_bytes == NULL)
				search->unanswered--;
			else if (hit->answer.at <= answer.at)
				continue;
			else
				pfree(hit->answer_bytes);
			hit->answer_bytes = query_keep_event(from, r.at, &hit->answer);
		}
	}
}

/* Run the second pass. It includes one source more than needed, for an ack that was overtaken. */
static void
query_find_answers(TraceSearch *search)
{
	QlogTraceScan scan = {query_wants_answers, query_visit_answers, search, .backward = false};
	uint32		source = PG_UINT32_MAX;

	qsort(search->hits, search->nhits, sizeof(Hit), query_by_lease);
	for (const Hit *hit = search->hits; hit < search->hits + search->nhits; hit++)
	{
		if (hit->event.kind != QC_TRACE_DELIVERED)
			continue;
		search->unanswered++;
		source = Min(source, hit->source);
	}
	for (bool last = false; source <= search->list.n && !last; source++)
	{
		last = search->unanswered == 0;
		query_scan_source(search, source, &scan);
	}
}

/* Combine the message of a delivery with the time, the kind and the author of its answer. */
static QcTraceEvent
query_complete_answer(const Hit *hit)
{
	QcTraceEvent event = hit->event;

	event.kind = hit->answer.kind;
	event.at = hit->answer.at;
	event.role = hit->answer.role;
	event.pid = hit->answer.pid;
	event.application = hit->answer.application;
	event.client = hit->answer.client;
	event.detail = hit->answer.detail;
	return event;
}

QcTraceEvent *
qlog_trace_query(const QlogTraceQuery *query, uint32 *n)
{
	TraceSearch search = {.query = *query, .hits = palloc(2 * query->limit * sizeof(Hit))};
	QlogTraceScan scan = {query_wants_events, query_visit_events, &search, .backward = true};
	QcTraceEvent *events;

	Assert(query->limit > 0);
	query_open_sources(&search);
	for (uint32 source = search.list.n + 1; source-- > 0;)
	{
		query_scan_source(&search, source, &scan);
		query_trim(&search);
	}
	query_find_answers(&search);
	events = palloc(2 * search.nhits * sizeof(QcTraceEvent));
	*n = 0;
	for (const Hit *hit = search.hits; hit < search.hits + search.nhits; hit++)
	{
		events[(*n)++] = hit->event;
		if (hit->answer_bytes != NULL)
			events[(*n)++] = query_complete_answer(hit);
	}
	qsort(events, *n, sizeof(QcTraceEvent), query_oldest_first);
	pfree(search.hits);
	pfree(search.buffered);
	return events;
}
