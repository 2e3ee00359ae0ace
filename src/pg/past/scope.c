/*
 * scope.c
 *		Finding the queues that rows name, and judging which gaps concern them (scope.h).
 */
#include "pg/past/scope.h"

#include "miscadmin.h"

#include "pg/base/row.h"
#include "pg/catalog/list.h"
#include "pg/catalog/lookup.h"

/* The search for the first gap that a warning names. */
typedef struct Warning
{
	uint32		kinds;
	bool		is_due;
	QcPastGap	gap;
	const QlogPastQueue *queue;
} Warning;

/* ---- queues ---- */

/* Enter a queue of this database under the id that its rows have. Returns NULL if it is gone. */
static const QlogPastQueue *
past_enter_queue(QlogPastScope *scope, uint64 id)
{
	QlogListed	listed;
	const QcOptions *options = &listed.queue.options;
	QlogPastQueue *queue;
	uint64		past_id;
	bool		is_known;

	if (!qlog_list_get(id, &listed))
		return NULL;
	past_id = qc_options_past_id(options, id);
	queue = hash_search(scope->queues, &past_id, HASH_ENTER, &is_known);
	if (is_known)
		return queue;
	*queue = (QlogPastQueue) {.past_id = past_id, .is_shown = qlog_queue_shows_ids(id, listed.queue.owner, listed.queue.flags)};
	if (!queue->is_shown)
		return queue;
	queue->shows_texts = qlog_acl_reads(&listed.queue);
	queue->name = qlog_text_datum(listed.name.text, listed.name.len);

	/*
	 * A successor does not know when the first queue was created, and an uncommitted queue has no
	 * past.
	 */
	queue->born_at = past_id != id ? PG_INT64_MIN : listed.created_at == 0 ? PG_INT64_MAX : listed.created_at;
	queue->off_until = options->value[QC_OPT_HISTORY] == 0 ? PG_INT64_MAX : options->value[QC_OPT_HISTORY_SINCE];
	return queue;
}

/* QlogQueueFilter: is it a queue of this database whose rows have the id of an earlier one? */
static bool
past_is_successor(const QcQueue *queue, const void *context)
{
	(void) context;
	return queue->database == MyDatabaseId && queue->options.value[QC_OPT_HISTORY_OF] != 0;
}

static void
past_enter_successors(QlogPastScope *scope)
{
	uint32		n;
	uint64	   *ids = qlog_list_where(past_is_successor, NULL, &n);

	for (uint32 i = 0; i < n; i++)
		(void) past_enter_queue(scope, ids[i]);
	pfree(ids);
	scope->knows_successors = true;
}

const QlogPastQueue *
qlog_past_queue(QlogPastScope *scope, uint64 past_id)
{
	QlogPastQueue *queue;
	bool		is_known;

	if (scope->last != NULL && scope->last->past_id == past_id)
		return scope->last;
	if (hash_search(scope->queues, &past_id, HASH_FIND, NULL) == NULL && past_enter_queue(scope, past_id) == NULL && !scope->knows_successors)
		past_enter_successors(scope);
	queue = hash_search(scope->queues, &past_id, HASH_ENTER, &is_known);
	if (!is_known)
		*queue = (QlogPastQueue) {.past_id = past_id};
	return scope->last = queue;
}

QlogPastScope
qlog_past_scope(NullableDatum queue_name, bool needs_texts)
{
	HASHCTL		control = {.keysize = sizeof(uint64), .entrysize = sizeof(QlogPastQueue), .hcxt = CurrentMemoryContext};
	QlogPastScope scope = {.queues = hash_create("qlog queues of the history", 16, &control, HASH_ELEM | HASH_BLOBS | HASH_CONTEXT)};
	QlogName	name;
	QlogQueue	queue;

	if (queue_name.isnull)
		return scope;
	name = qlog_queue_name(queue_name.value);
	qlog_queue_require(name, &queue);
	(void) past_enter_queue(&scope, queue.id);
	scope.only = qlog_past_queue(&scope, qc_options_past_id(&queue.options, queue.id));
	if (!scope.only->is_shown || (needs_texts && !scope.only->shows_texts))
		qlog_acl_check(&queue, QLOG_POP, name);
	return scope;
}

/* ---- gaps ---- */

static bool
past_gap_reaches(const QcPastGap *gap, int64 since, int64 until)
{
	return gap->until >= since && gap->since < until && since < until;
}

static bool
past_gap_concerns(const QcPastGap *gap, const QlogPastQueue *queue)
{
	return queue != NULL && queue->is_shown && (gap->queues & qc_past_queue_bit(queue->past_id)) != 0 && queue->born_at <= gap->until;
}

/* Return a gap of the snapshot. The one behind those of the inventory is the time before the oldest rows. */
static QcPastGap
past_gap_at(const QlogPastSnapshot *snapshot, uint32 number)
{
	if (number < snapshot->inventory->ngaps)
		return snapshot->inventory->gaps[number];
	return (QcPastGap) {QC_GAP_AGED_OUT, QC_PAST_ALL_QUEUES, PG_INT64_MIN, Max(snapshot->horizon - 1, snapshot->inventory->forgotten)};
}

/* The option took effect with the commit, a moment after the time that it has noted. */
static QcPastGap
past_gap_while_off(const QlogPastQueue *queue)
{
	int64		until = queue->off_until == PG_INT64_MAX ? PG_INT64_MAX : queue->off_until + USECS_PER_SEC;

	return (QcPastGap) {QC_GAP_SWITCHED_OFF, queue->off_until == 0 ? 0 : QC_PAST_ALL_QUEUES, PG_INT64_MIN, until};
}

/* QlogQueueFilter: could the gap at context concern this queue? With the cause QC_GAP_SWITCHED_OFF, could it have such a gap? */
static bool
past_may_have_gap(const QcQueue *queue, const void *context)
{
	const QcPastGap *gap = context;
	uint64		past_id = qc_options_past_id(&queue->options, queue->id);

	if (queue->database != MyDatabaseId)
		return false;
	if (gap->cause == QC_GAP_SWITCHED_OFF)
		return queue->options.value[QC_OPT_HISTORY] == 0 || queue->options.value[QC_OPT_HISTORY_SINCE] != 0;
	return (gap->queues & qc_past_queue_bit(past_id)) != 0 && (past_id != queue->id || queue->created_at <= gap->until);
}

static bool
past_gap_is_seen(QlogPastScope *scope, const QcPastGap *gap)
{
	bool		is_seen = false;
	uint64	   *ids;
	uint32		n;

	if (scope->only != NULL)
		return past_gap_concerns(gap, scope->only);
	ids = qlog_list_where(past_may_have_gap, gap, &n);
	for (uint32 i = 0; i < n && !is_seen; i++)
		is_seen = past_gap_concerns(gap, past_enter_queue(scope, ids[i]));
	pfree(ids);
	return is_seen;
}

void
qlog_past_visit_gaps(QlogPastScope *scope, const QlogPastSnapshot *snapshot, int64 since, int64 until, QlogGapVisitor visit, void *context)
{
	uint32		n = 1;
	uint64	   *ids = scope->only != NULL ? NULL : qlog_list_where(past_may_have_gap, &(QcPastGap) {.cause = QC_GAP_SWITCHED_OFF}, &n);

	for (uint32 i = 0; i < n; i++)
	{
		const QlogPastQueue *queue = ids == NULL ? scope->only : past_enter_queue(scope, ids[i]);
		QcPastGap	gap = queue == NULL ? (QcPastGap) {0} : past_gap_while_off(queue);

		if (past_gap_reaches(&gap, since, until) && past_gap_concerns(&gap, queue) && visit(context, &gap, queue))
			return;
	}
	for (uint32 i = 0; i <= snapshot->inventory->ngaps; i++)
	{
		QcPastGap	gap = past_gap_at(snapshot, i);

		if (past_gap_reaches(&gap, since, until) && past_gap_is_seen(scope, &gap) && visit(context, &gap, scope->only))
			return;
	}
}

/* QlogGapVisitor: keep the gap for the Warning at context if it counts. */
static bool
past_note_warning(void *context, const QcPastGap *gap, const QlogPastQueue *queue)
{
	Warning    *warning = context;

	if (gap->cause == QC_GAP_EVICTED_BUSY && (warning->kinds & QC_PAST_EVERYDAY) == 0)
		return false;
	*warning = (Warning) {warning->kinds, qc_gap_lacks(gap->cause, warning->kinds == 0), *gap, queue};
	return warning->is_due;
}

void
qlog_past_warn_of_gaps(QlogPastScope *scope, const QlogPastSnapshot *snapshot, int64 since, int64 until, uint32 kinds)
{
	Warning		warning = {.kinds = kinds};

	qlog_past_visit_gaps(scope, snapshot, since, until, past_note_warning, &warning);
	if (warning.is_due)
		ereport(WARNING,
				(errmsg("the history of this period may be incomplete"),
				 warning.queue == NULL ? errdetail("It has a gap with the cause \"%s\".", qc_gap_cause_name(warning.gap.cause)) :
				 errdetail("Queue \"%s\" has a gap with the cause \"%s\".", TextDatumGetCString(warning.queue->name), qc_gap_cause_name(warning.gap.cause)),
				 errhint("queue_history_gaps() lists the gaps. The argument \"since\" can leave out those that are over.")));
}

bool
qlog_past_is_complete(const QlogPastSnapshot *snapshot, const QlogPastQueue *queue, int64 since, int64 until)
{
	for (uint32 i = 0; i <= snapshot->inventory->ngaps + 1; i++)
	{
		QcPastGap	gap = i <= snapshot->inventory->ngaps ? past_gap_at(snapshot, i) : past_gap_while_off(queue);

		if (qc_gap_lacks(gap.cause, true) && past_gap_reaches(&gap, since, until) && past_gap_concerns(&gap, queue))
			return false;
	}
	return true;
}

int64
qlog_past_time_argument(NullableDatum time, int64 fallback)
{
	if (time.isnull)
		return fallback;
	return TIMESTAMP_IS_NOBEGIN(DatumGetTimestampTz(time.value)) ? PG_INT64_MIN : qlog_unix_us(DatumGetTimestampTz(time.value));
}
