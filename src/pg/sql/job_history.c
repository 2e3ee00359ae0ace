/*
 * job_history.c
 *		queue_history and queue_history_gaps.
 */
#include "postgres.h"

#include "catalog/pg_type_d.h"
#include "utils/array.h"
#include "utils/hsearch.h"
#include "utils/memutils.h"
#include "utils/uuid.h"

#include "pg/answer/dead_letter.h"
#include "pg/catalog/longer_form.h"
#include "pg/catalog/lookup.h"
#include "pg/past/columns.h"
#include "pg/past/search.h"
#include "pg/scan/backlog.h"

#include "core/format/number.h"
#include "core/past/filter.h"

/* Arguments. */
enum
{
	ARG_QUEUE,
	ARG_MESSAGE_ID,
	ARG_DEDUP_ID,
	ARG_PARTITION,
	ARG_SINCE,
	ARG_UNTIL,
	ARG_OUTCOMES,
	ARG_BATCH,
	ARG_GAPS_SINCE = 1,
	ARG_GAPS_UNTIL,
	ARG_GAPS_MESSAGE_ID,
	ARG_GAPS_DEDUP_ID,
	ARG_GAPS_PARTITION
};

#define OUTCOME_WORD(NAME, name) " \"" name "\""

/* The ends of a delivery that leave its job unfinished. */
#define RETURNS (QC_PAST_BIT(QC_PAST_FAILED) | QC_PAST_BIT(QC_PAST_CONFLICT) | QC_PAST_BIT(QC_PAST_UNAVAILABLE) | \
	QC_PAST_BIT(QC_PAST_POSTPONED) | QC_PAST_BIT(QC_PAST_ROLLED_BACK) | QC_PAST_BIT(QC_PAST_ROLLED_BACK_IN_CONFLICT) | \
	QC_PAST_BIT(QC_PAST_LEASE_EXPIRED))

/* So many expiries share one search for the ends of deliveries. They take about 10 MB. */
#define EXPIRIES_MAX 50000

PG_FUNCTION_INFO_V1(queue_history);
PG_FUNCTION_INFO_V1(queue_history_gaps);

/* One call of either function. */
typedef struct HistoryCall
{
	QlogPastCall call;
	bool		needs_texts;
	bool		shows_errors;	/* no REVOKE has closed them to the role */
	uint64		nrows;
	int64		oldest;			/* of these */
	const QlogPastQuery *query; /* of queue_history, and what it searches */
	const QlogPastSnapshot *snapshot;
} HistoryCall;

/* A job of one consumer group. */
typedef struct JobKey
{
	uint8		id[QC_ID_SIZE];
	uint64		group;			/* a hash of its name */
} JobKey;

/* The expiry of a job that no pop has reached. */
typedef struct Expiry
{
	JobKey		key;
	QcPastRow	event;
} Expiry;

/* The expiries whose times have yet to be compared with the ends of deliveries. */
typedef struct Expiries
{
	MemoryContext memory;		/* of the table and of its events' strings */
	HTAB	   *jobs;			/* of Expiry; null if there is none */
	int64		since;			/* the earliest of them */
} Expiries;

/* Return the kinds of rows that have the outcome of this name. */
static uint32
history_kinds_of(const char *name)
{
	uint32		kinds = 0;

	for (QcPastKind kind = 0; kind < QC_PAST_KINDS; kind++)
	{
		if (qc_past_outcome(kind) != QC_OUTCOME_NONE && strcmp(qc_outcome_name(qc_past_outcome(kind)), name) == 0)
			kinds |= QC_PAST_BIT(kind);
	}
	if (kinds == 0)
		ereport(ERROR,
				(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
				 errmsg("invalid value for argument \"outcomes\""),
				 errdetail("There is no outcome \"%s\".", name),
				 errhint("Choose among these:%s.", QC_OUTCOME_LIST(OUTCOME_WORD))));
	return kinds;
}

static uint32
history_kinds_argument(NullableDatum outcomes)
{
	uint32		kinds = 0;
	Datum	   *names;
	int			n;

	if (outcomes.isnull)
		return PG_UINT32_MAX;
	deconstruct_array(DatumGetArrayTypeP(outcomes.value), TEXTOID, -1, false, TYPALIGN_INT, &names, NULL, &n);
	for (int i = 0; i < n; i++)
		kinds |= history_kinds_of(TextDatumGetCString(names[i]));
	return kinds;
}

static uint64
history_dedup_argument(const text *dedup_id)
{
	if (VARSIZE_ANY_EXHDR(dedup_id) == 0 || VARSIZE_ANY_EXHDR(dedup_id) > PG_UINT16_MAX)
		qlog_arg_invalid("dedup_id", "No message has a dedup id that is empty or so long.");
	return qc_past_dedup(&(QcMessage) {.dedup_id = (const uint8 *) VARDATA_ANY(dedup_id), .dedup_len = (uint16) VARSIZE_ANY_EXHDR(dedup_id)});
}

static bool
history_is_shown(void *context, const QcPastRow *row)
{
	HistoryCall *history = context;
	const QlogPastQueue *queue = qlog_past_queue(&history->call.scope, row->queue);

	return queue->is_shown && (queue->shows_texts || !history->needs_texts);
}

/* Begin a query with the conditions that both functions have. */
static QlogPastQuery
history_begin_query(HistoryCall *history, NullableDatum since, NullableDatum until)
{
	return (QlogPastQuery)
	{
		.queue = history->call.scope.only == NULL ? 0 : history->call.scope.only->past_id, .accepts = history_is_shown, .context = history,
			.since = qlog_past_time_argument(since, PG_INT64_MIN), .until = qlog_past_time_argument(until, PG_INT64_MAX)
	};
}

/* Let a query name the jobs of these arguments. */
static void
history_name_jobs(QlogPastQuery *query, NullableDatum message_id, NullableDatum dedup_id, NullableDatum partition)
{
	if (!message_id.isnull)
		query->id = DatumGetUUIDP(message_id.value)->data;
	if (!dedup_id.isnull)
		query->dedup = history_dedup_argument(DatumGetTextPP(dedup_id.value));
	if (!partition.isnull)
	{
		QlogName	name = qlog_partition_name(partition.value);

		query->partition = qlog_event_str(name.text, name.len);
	}
}

/* Return the time in an id, or 0. An imported id need not have one. */
static int64
history_time_in(const uint8 *id)
{
	return id[6] >> 4 == 7 || qc_id_is_numbered(id) ? qc_id_micros(id) : 0;
}

static JobKey
history_key_of(const QcPastRow *row)
{
	JobKey		key = {.group = row->group.len == 0 ? 0 : qc_past_key(row->group.bytes, row->group.len)};

	memcpy(key.id, row->id, QC_ID_SIZE);
	return key;
}

static QcStr
history_copy_name(QcStr name)
{
	if (name.bytes != nullptr)
		name.bytes = memcpy(palloc(name.len), name.bytes, name.len);
	return name;
}

/* The last condition of a search, which no row meets: move a job's expiry up to this end of its delivery. */
static bool
history_defer_expiry(void *context, const QcPastRow *row)
{
	JobKey		key = history_key_of(row);
	Expiry	   *expiry = hash_search(context, &key, HASH_FIND, nullptr);

	if (expiry != nullptr)
		expiry->event.at = Max(expiry->event.at, row->at);
	return false;
}

static void
history_hold_expiry(Expiries *held, QcPastRow event)
{
	MemoryContext caller = MemoryContextSwitchTo(held->memory);
	JobKey		key = history_key_of(&event);

	if (held->jobs == nullptr)
	{
		HASHCTL		sizes = {.keysize = sizeof(JobKey), .entrysize = sizeof(Expiry), .hcxt = held->memory};

		held->jobs = hash_create("qlog expired jobs", 16, &sizes, HASH_ELEM | HASH_BLOBS | HASH_CONTEXT);
		held->since = event.at;
	}
	event.group = history_copy_name(event.group);
	event.partition = history_copy_name(event.partition);
	((Expiry *) hash_search(held->jobs, &key, HASH_ENTER, nullptr))->event = event;
	held->since = Min(held->since, event.at);
	MemoryContextSwitchTo(caller);
}

/*
 * Pass the held expiries on, and forget them. A job whose delivery has outlasted its time to live expires at the end of that
 * delivery. Only the history has that time, perhaps in a row that the caller has not asked for.
 * The sort puts the expiry behind that row, because its kind is higher.
 */
static void
history_pass_expiries(const HistoryCall *history, Expiries *held, QcPastVisitor consider, void *search)
{
	const QlogPastQuery *asked = history->query;
	QlogPastQuery returns = {.kinds = RETURNS, .flags = QC_PAST_LISTED, .queue = asked->queue, .id = asked->id, .dedup = asked->dedup,
		.partition = asked->partition, .since = Max(held->since, asked->since), .until = PG_INT64_MAX,
		.accepts = history_defer_expiry, .context = held->jobs};
	HASH_SEQ_STATUS walk;

	if (held->jobs == nullptr)
		return;
	qlog_past_search(history->snapshot, &returns, nullptr);
	hash_seq_init(&walk, held->jobs);
	for (const Expiry *expiry; (expiry = hash_seq_search(&walk)) != nullptr;)
		consider(search, &expiry->event);
	MemoryContextReset(held->memory);
	held->jobs = nullptr;
}

/*
 * An expiry is recorded by the pop that reaches the message, which may take long, whereas qlog_messages hides the
 * message at once. So a search for certain jobs takes their rows from the backlog meanwhile. This runs after the
 * snapshot of the history was taken, so no row comes twice.
 */
static void
history_add_expired(void *context, QcPastVisitor consider, void *search)
{
	const HistoryCall *history = context;
	FunctionCallInfo fcinfo = history->call.fcinfo;
	QlogName	id = {0};
	QlogName	dedup_id = {0};
	QlogName	partition = {0};
	QlogBacklogFilter filter = {.states = QLOG_IN_PARTITIONS, .high = PG_INT64_MAX - 1, .listing = true, .expired = true,
		.ids = {!PG_ARGISNULL(ARG_MESSAGE_ID), 1, &id}, .dedup_ids = {!PG_ARGISNULL(ARG_DEDUP_ID), 1, &dedup_id},
		.partitions = {!PG_ARGISNULL(ARG_PARTITION), 1, &partition}};
	QlogQueue	queue;
	QlogListed	listed;
	QlogBacklog *scan;
	Expiries	held = {0};

	if (filter.ids.given)
		id = (QlogName) {(const char *) PG_GETARG_UUID_P(ARG_MESSAGE_ID)->data, QC_ID_SIZE};
	if (filter.dedup_ids.given)
	{
		const text *given = PG_GETARG_TEXT_PP(ARG_DEDUP_ID);

		dedup_id = (QlogName) {VARDATA_ANY(given), (uint16) VARSIZE_ANY_EXHDR(given)};
	}
	if (filter.partitions.given)
		partition = qlog_partition_name(PG_GETARG_DATUM(ARG_PARTITION));
	qlog_queue_require(qlog_queue_name(PG_GETARG_DATUM(ARG_QUEUE)), &queue);
	if (queue.options.value[QC_OPT_HISTORY] == 0 || !qlog_list_get(queue.id, &listed) || listed.damaged)
		return;
	held.memory = AllocSetContextCreate(CurrentMemoryContext, "qlog expired jobs", ALLOCSET_DEFAULT_SIZES);
	scan = qlog_backlog_begin(&listed, &filter);
	for (const QlogBacklogRow *row; (row = qlog_backlog_next(scan)) != nullptr;)
	{
		QcPastRow	event = {.kind = QC_PAST_EXPIRED, .flags = QC_PAST_LISTED, .queue = history->call.scope.only->past_id,
			.dedup = qc_past_dedup(&row->message), .group = {(const uint8 *) row->group.text, row->group.len},
			.partition = qlog_event_str(row->partition.text, row->partition.len), .at = row->message.expires_at};

		/* The push may have outlasted the time to live, and must come first. */
		if (row->attempt == 0)
			event.at = Max(event.at, row->visible_at);
		memcpy(event.id, row->message.id, QC_ID_SIZE);
		history_hold_expiry(&held, event);
		if (hash_get_num_entries(held.jobs) == EXPIRIES_MAX)
			history_pass_expiries(history, &held, consider, search);
	}
	history_pass_expiries(history, &held, consider, search);
	MemoryContextDelete(held.memory);
}

/* QcPastVisitor: return a row of queue_history. A death without an error gets the server's reason, which quotes nothing. */
static void
history_put_event(void *context, const QcPastRow *event)
{
	HistoryCall *history = context;
	const QlogPastQueue *queue = qlog_past_queue(&history->call.scope, event->queue);
	QlogRow		row = qlog_past_begin_row(&history->call);
	bool		had_text = (event->flags & QC_PAST_HAD_TEXT) != 0;

	if (history->nrows++ == 0)
		history->oldest = event->at;
	qlog_row_add(&row, queue->name);
	qlog_row_add(&row, PointerGetDatum(event->id));
	qlog_past_add_text(&row, true, event->partition);
	qlog_past_add_text(&row, true, event->group);
	qlog_row_add_if(&row, event->attempt != 0, Int32GetDatum((int32) event->attempt));
	qlog_past_add_time(&row, history_time_in(event->id));
	qlog_past_add_time(&row, event->popped_at);
	qlog_past_add_time(&row, event->at);
	qlog_past_add_text(&row, true, event->worker);
	qlog_row_add_if(&row, event->role != InvalidOid, ObjectIdGetDatum(event->role));
	qlog_row_add(&row, CStringGetTextDatum(qc_outcome_name(qc_past_outcome(event->kind))));
	qlog_past_add_text(&row, queue->shows_texts && history->shows_errors, event->cause != 0 && !had_text ? qlog_dead_reason(event->cause) : event->text);
	qlog_row_add(&row, BoolGetDatum(had_text && event->text.bytes == NULL));
	qlog_past_end_row(&history->call, &row);
}

/*
 * Return the time from which a gap could hide a wanted row. A job has none before its push, and a call that gives
 * no time asks for what the history keeps.
 */
static int64
history_concerned_since(const HistoryCall *history, const QlogPastQuery *query, bool has_since, int64 horizon)
{
	if (query->limit != 0 && history->nrows == query->limit)
		return history->oldest;
	if (query->id != NULL)
		return Max(query->since, history_time_in(query->id));
	return has_since ? query->since : horizon;
}

Datum
queue_history(PG_FUNCTION_ARGS)
{
	HistoryCall history = {.call = qlog_past_call(fcinfo, !PG_ARGISNULL(ARG_DEDUP_ID)), .needs_texts = !PG_ARGISNULL(ARG_DEDUP_ID)};
	QlogPastQuery query = history_begin_query(&history, fcinfo->args[ARG_SINCE], fcinfo->args[ARG_UNTIL]);
	QlogPastSnapshot snapshot;

	history.shows_errors = qlog_longer_form_opens_errors();
	query.flags = QC_PAST_LISTED;
	query.kinds = history_kinds_argument(fcinfo->args[ARG_OUTCOMES]);
	history_name_jobs(&query, fcinfo->args[ARG_MESSAGE_ID], fcinfo->args[ARG_DEDUP_ID], fcinfo->args[ARG_PARTITION]);
	if (!PG_ARGISNULL(ARG_BATCH) && PG_GETARG_INT32(ARG_BATCH) < 1)
		qlog_arg_invalid("batch", "It must be at least 1.");
	query.limit = PG_ARGISNULL(ARG_BATCH) ? 0 : (uint64) PG_GETARG_INT32(ARG_BATCH);
	if (query.kinds == 0)
		return (Datum) 0;
	if (query.queue != 0 && (query.kinds & QC_PAST_BIT(QC_PAST_EXPIRED)) != 0 &&
		(query.id != nullptr || query.dedup != 0 || query.partition.bytes != nullptr))
		query.add_rows = history_add_expired;
	snapshot = qlog_past_snapshot();
	history.query = &query;
	history.snapshot = &snapshot;
	qlog_past_search(&snapshot, &query, history_put_event);
	qlog_past_warn_of_gaps(&history.call.scope, &snapshot, history_concerned_since(&history, &query, !PG_ARGISNULL(ARG_SINCE), snapshot.horizon),
						   query.until, query.kinds);
	return (Datum) 0;
}

/* ---- gaps ---- */

/* QlogGapVisitor: return a period that lacks rows or totals. */
static bool
history_put_gap(void *context, const QcPastGap *gap, const QlogPastQueue *queue)
{
	QlogRow		row = qlog_past_begin_row(context);

	qlog_row_add_if(&row, queue != NULL, queue == NULL ? (Datum) 0 : queue->name);
	qlog_past_add_time(&row, gap->since);
	qlog_past_add_time(&row, gap->until);
	qlog_row_add(&row, CStringGetTextDatum(qc_gap_cause_name(gap->cause)));
	qlog_row_add_if(&row, false, (Datum) 0);
	qlog_row_add_if(&row, false, (Datum) 0);
	qlog_past_end_row(context, &row);
	return false;
}

/* QcPastVisitor: return a removal of jobs that have got no rows. */
static void
history_put_removal(void *context, const QcPastRow *removal)
{
	HistoryCall *history = context;
	const QlogPastQueue *queue = qlog_past_queue(&history->call.scope, removal->queue);
	QlogRow		row = qlog_past_begin_row(&history->call);

	qlog_row_add(&row, queue->name);
	qlog_past_add_time(&row, removal->at);
	qlog_past_add_time(&row, removal->at);
	qlog_row_add(&row, CStringGetTextDatum(qc_past_kind_name(removal->kind)));
	qlog_past_add_text(&row, true, removal->group);
	qlog_row_add_if(&row, removal->removed > 0, Int64GetDatum((int64) removal->removed));
	qlog_past_end_row(&history->call, &row);
}

/*
 * Damage shows only when a file is read, so the search reads all files of the period before the gaps are listed. If the call
 * names jobs, it reads only the files that may have their rows.
 */
Datum
queue_history_gaps(PG_FUNCTION_ARGS)
{
	HistoryCall history = {.call = qlog_past_call(fcinfo, !PG_ARGISNULL(ARG_GAPS_DEDUP_ID))};
	QlogPastQuery query = history_begin_query(&history, fcinfo->args[ARG_GAPS_SINCE], fcinfo->args[ARG_GAPS_UNTIL]);
	QlogPastQuery jobs = {0};
	QlogPastSnapshot snapshot = qlog_past_snapshot();

	history_name_jobs(&jobs, fcinfo->args[ARG_GAPS_MESSAGE_ID], fcinfo->args[ARG_GAPS_DEDUP_ID], fcinfo->args[ARG_GAPS_PARTITION]);
	query.checked_key = qlog_past_key_of_jobs(&jobs);
	query.kinds = QC_PAST_REMOVALS;
	query.checks_files = true;
	qlog_past_search(&snapshot, &query, history_put_removal);
	qlog_past_visit_gaps(&history.call.scope, &snapshot, query.since, query.until, history_put_gap, &history.call);
	return (Datum) 0;
}
