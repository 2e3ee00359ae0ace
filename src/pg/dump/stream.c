/*
 * stream.c
 *		Streaming the unfinished work of the database (stream.h).
 *
 * The first call makes the rows of the queues. Each log with unfinished messages is then read once, one record at a time.
 * The shared state serves for as long as this database's queues are what the snapshot sees. Otherwise a private state is
 * replayed. It yields the same messages, so a stream that changes over skips those which it has returned.
 */
#include "postgres.h"

#include "miscadmin.h"
#include "utils/memutils.h"
#include "utils/snapmgr.h"

#include "pg/base/stop.h"
#include "pg/catalog/acl.h"
#include "pg/catalog/group_definition.h"
#include "pg/dump/gaps.h"
#include "pg/dump/private_state.h"
#include "pg/dump/scope.h"
#include "pg/dump/stream.h"
#include "pg/dump/unfinished.h"
#include "pg/shared/shmem.h"

#include "core/state/travel.h"

/* Enough for the rows of a usual record, so that resetting their memory frees nothing. */
#define ROWS_BYTES ((Size) 1024 * 1024)

/* One reading of the messages. */
struct QlogStream
{
	QlogPrivateState copy;
	QlogDumpRange range;
	QcState    *st;				/* the shared state or the copy */
	QlogUnfinished *searches;	/* of the queues with messages or dedup ids, by log and id */
	uint32		nsearches;
	uint32		ncompleted;		/* the next search is the first of the current log */
	bool		is_for_pgmq;	/* it has pgmq's queues, and not the others */
	bool		has_definitions;	/* the snapshot sees rows of its queues in qlog_dumped_queues */
	bool		is_scanning;
	bool		has_ended;
	int64		nmessages;

	MemoryContext memory;		/* for one record */
	QlogUnfinished *search;		/* of the record whose rows are being written */
	QlogRecordFacts *facts;		/* about that record, or NULL */
	QlogDumpRows rows;
};

/* What the rows need of a queue. */
typedef struct Described
{
	QlogQueue	queue;
	List	   *groups;
	List	   *definitions;	/* of these groups */
	uint64		last_number;
	QlogUnfinished search;
} Described;

/* Fail for one queue, or for all given NULL. */
static void
stream_fail(const char *queue, QcStatus status, const QcError *err)
{
	QlogGap		gap = status == QC_FULL ? QLOG_GAP_MEMORY : status == QC_NOSPACE ? QLOG_GAP_DISK_SPACE : QLOG_GAP_DAMAGE;
	const char *detail = qlog_gap_text(gap)->detail;
	char		cause[2 * sizeof(QcError)];

	if (gap == QLOG_GAP_DAMAGE && status != QC_END)
	{
		qc_error_format(err, cause, sizeof(cause));
		detail = psprintf("%s The error was: %s.", detail, cause);
	}
	qlog_gap_raise(queue, gap, detail);
}

/* Lock the stream's state. Returns false, without a lock, if that is the shared one and no longer serves. */
static bool
stream_lock(QlogStream *stream)
{
	if (stream->st != qlog_state)
		return true;
	qlog_lock_state_shared();
	if (stream->range.empty_below != 0 || qlog_dump_is_unchanged(&stream->range))
		return true;
	qlog_unlock_state();
	return false;
}

static void
stream_unlock(QlogStream *stream)
{
	if (stream->st == qlog_state)
		qlog_unlock_state();
}

/* ---- the queues ---- */

/* Return the definition of a queue of the private state. */
static QlogQueue
stream_describe_queue(const QcState *st, const QcQueue *queue)
{
	QlogQueue	described = {.owner = queue->owner, .flags = queue->flags, .options = queue->options};
	QcQueueAlterItem *grants = palloc(queue->ngrants * sizeof(QcQueueAlterItem));
	uint32		n = 0;

	for (const QcGrant *grant = QC_AT(st, QcGrant, queue->grants); grant != NULL; grant = QC_AT(st, QcGrant, grant->next))
		grants[n++] = (QcQueueAlterItem) {.grantee = grant->grantee, .grantor = grant->grantor, .privileges = grant->privileges};
	if (queue->flags & QC_QUEUE_HAS_ACL)
		described.acl = qlog_acl_make(grants, n);
	return described;
}

static int
stream_compare_groups(const ListCell *a, const ListCell *b)
{
	const QcGroup *x = lfirst(a);
	const QcGroup *y = lfirst(b);

	return (x->id > y->id) - (x->id < y->id);
}

/* Return the names of such a queue's groups, as Strings in the order of their creation. */
static List *
stream_name_groups(const QcState *st, const QcQueue *queue)
{
	List	   *groups = NIL;
	List	   *names = NIL;

	for (QcGroup *group = QC_AT(st, QcGroup, queue->groups); group != NULL; group = QC_AT(st, QcGroup, group->next))
	{
		if (group->state == QC_GROUP_LIVE)
			groups = lappend(groups, group);
	}
	list_sort(groups, stream_compare_groups);
	for (int i = 0; i < list_length(groups); i++)
	{
		QlogName	name = QLOG_NAME_IN(st, (const QcGroup *) list_nth(groups, i));

		names = lappend(names, makeString(pnstrdup(name.text, name.len)));
	}
	return names;
}

/* Describe the queues that this database has at the cut. The state is locked. */
static List *
stream_describe_queues(QlogStream *stream)
{
	QcState    *st = stream->st;
	List	   *queues = NIL;

	for (const QcQueue *queue = QC_AT(st, QcQueue, st->queues.head); queue != NULL; queue = QC_AT(st, QcQueue, queue->all.next))
	{
		bool		was_empty = stream->range.empty_below != 0;
		Described  *described;

		if (queue->database != MyDatabaseId || queue->state != QC_QUEUE_LIVE)
			continue;

		/* The table of definitions has such a queue as it was. */
		if (was_empty && (queue->id >= stream->range.empty_below || queue->altered_seq > stream->range.cut))
			continue;
		described = palloc(sizeof(Described));
		described->queue = stream_describe_queue(st, queue);
		described->groups = stream_name_groups(st, queue);
		described->definitions = qlog_group_definitions_in(st, queue);
		described->last_number = queue->last_number;
		described->search = qlog_unfinished_begin(st, &stream->range, queue);
		described->search.name = (QlogName) {pnstrdup(qc_name_at(st, queue->name), queue->name_len), queue->name_len};

		/*
		 * A follower empties the queues that do not travel without logging that, so a private
		 * state may still have their messages.
		 */
		if (was_empty || (GetActiveSnapshot()->takenDuringRecovery && !qc_queue_travels(st, queue)))
		{
			described->search.missing = described->search.dedup_since = 0;
			described->search.is_damaged = false;
		}
		queues = lappend(queues, described);
	}
	return queues;
}

static int
stream_compare_searches(const void *a, const void *b)
{
	const QlogUnfinished *x = a;
	const QlogUnfinished *y = b;

	if (x->log != y->log)
		return x->log < y->log ? -1 : 1;
	return (x->id > y->id) - (x->id < y->id);
}

static int
stream_compare_described(const ListCell *a, const ListCell *b)
{
	return stream_compare_searches(&((Described *) lfirst(a))->search, &((Described *) lfirst(b))->search);
}

/* Write the first rows, and begin the searches. Returns false if the shared state does not serve. */
static bool
stream_add_queues(QlogStream *stream)
{
	List	   *queues;

	if (!stream_lock(stream))
		return false;
	queues = stream_describe_queues(stream);
	stream_unlock(stream);

	/* The snapshot has definitions, so the queues were left behind, as after a failed upgrade. */
	if (queues == NIL && stream->has_definitions && stream->range.empty_below == 0)
		qlog_gap_raise(NULL, QLOG_GAP_OUT_OF_SERVICE, qlog_gap_text(QLOG_GAP_OUT_OF_SERVICE)->detail);
	list_sort(queues, stream_compare_described);
	stream->searches = MemoryContextAlloc(GetMemoryChunkContext(stream), list_length(queues) * sizeof(QlogUnfinished));
	qlog_write_begin_row(&stream->rows, psprintf(UINT64_FORMAT "-%u-" UINT64_FORMAT, (uint64) qlog_state->directory_id,
												 MyDatabaseId, stream->range.cut));
	for (int i = 0; i < list_length(queues); i++)
	{
		Described  *described = list_nth(queues, i);
		QlogUnfinished *search = &described->search;
		QlogName	name = search->name;

		CHECK_FOR_INTERRUPTS();
		if (qlog_scope_leaves_to_pgmq(&described->queue, name) != stream->is_for_pgmq)
			continue;

		/* The definition is no secret: everybody may read qlog_dumped_queues. */
		qlog_write_queue_row(&stream->rows, name, &described->queue, described->groups, described->definitions, described->last_number);
		if (search->missing == 0 && !search->is_damaged && search->dedup_since == 0)
			continue;

		/* Only the log shows whether a dedup id still counts, so that is searched in any case. */
		search->is_forbidden = !qlog_scope_may_read(&described->queue, name);
		if (search->is_forbidden && (search->missing != 0 || search->is_damaged))
			qlog_gap_raise(name.text, QLOG_GAP_PRIVILEGE, qlog_gap_text(QLOG_GAP_PRIVILEGE)->detail);
		search->name.text = MemoryContextStrdup(GetMemoryChunkContext(stream), name.text);
		search->keeps_leases = stream->is_for_pgmq;
		stream->searches[stream->nsearches++] = *search;
	}
	qlog_batch_close(&stream->rows);
	return true;
}

/* Go over to a private state, and begin again. */
static void
stream_replay(QlogStream *stream)
{
	QcError		err;
	QcStatus	status;

	if (stream->range.gap != QLOG_GAP_NONE)
		qlog_gap_raise(NULL, stream->range.gap, qlog_gap_text(stream->range.gap)->detail);
	QLOG_STOP("dump-before-replay");
	MemoryContextSwitchTo(GetMemoryChunkContext(stream));
	status = qlog_private_replay(&stream->copy, stream->range, &err);
	MemoryContextSwitchTo(stream->memory);
	if (status != QC_OK)
		stream_fail(NULL, status, &err);
	stream->st = stream->copy.st;
	stream->nsearches = stream->ncompleted = 0;
	stream->nmessages = 0;
	stream->is_scanning = false;
	stream->rows.nskipped = stream->rows.count;
	(void) stream_add_queues(stream);
}

/* Find the range, and write the first rows. The current memory context is that of the stream. */
static void
stream_begin(QlogStream *stream)
{
	QlogGap		gap;

	/*
	 * A subscriber would never learn that a copied job is done. And a database without queues
	 * lacks nothing.
	 */
	stream->has_definitions = qlog_scope_has_queues(stream->is_for_pgmq);
	stream->has_ended = qlog_dump_is_of_slot() || (!stream->has_definitions && !qlog_scope_has_live_queues(stream->is_for_pgmq));
	if (stream->has_ended)
		return;
	gap = qlog_scope_await_service() ? qlog_dump_begin_read(&stream->range) : QLOG_GAP_OUT_OF_SERVICE;
	if (gap != QLOG_GAP_NONE)
		qlog_gap_raise(NULL, gap, qlog_gap_text(gap)->detail);
	qlog_private_init(&stream->copy);
	stream->st = qlog_state;
	MemoryContextSwitchTo(stream->memory);
	if (!stream_add_queues(stream))
		stream_replay(stream);
}

/* ---- the logs ---- */

/* Read the next record up to the cut. Damage is passed over, because it may concern only finished messages. */
static QcStatus
stream_read_record(QlogStream *stream, QcError *err)
{
	QcScan	   *scan = &stream->copy.scan;
	QcStatus	status = qc_scan_next(scan, err);

	while (status == QC_END && scan->end == QC_SCAN_DAMAGE)
		status = qc_scan_resync(scan, err);
	return status == QC_OK && scan->record.seq > stream->range.cut ? QC_END : status;
}

/* Return the search that the record just read may concern, or NULL. The state is locked. */
static QlogUnfinished *
stream_find_search(QlogStream *stream)
{
	const QcRecord *record = &stream->copy.scan.record;
	bool		has_messages = record->kind == QC_KIND_MESSAGES || record->kind == QC_KIND_SOLO;
	const QcQueue *queue = has_messages ? qc_partition_queue(stream->st, record->partition) : NULL;
	QlogUnfinished key = {0};

	if (queue == NULL)
		return NULL;
	key.id = queue->id;
	key.log = queue->log_id;
	return bsearch(&key, stream->searches, stream->nsearches, sizeof(QlogUnfinished), stream_compare_searches);
}

/* Does the state still serve? If not, files may have gone whose messages are finished by now. */
static bool
stream_serves(QlogStream *stream)
{
	if (!stream_lock(stream))
		return false;
	stream_unlock(stream);
	return true;
}

/* Copy the facts about the record that was just read. Returns false if the shared state does not serve. */
static bool
stream_judge_record(QlogStream *stream)
{
	QlogRecordFacts *facts = NULL;
	bool		has_reasons = false;
	QcStatus	status = QC_OK;
	QcError		err;

	if (!stream_lock(stream))
		return false;
	stream->search = stream_find_search(stream);
	if (stream->search != NULL)
		status = qlog_unfinished_judge(stream->search, &stream->copy.scan.record, &facts, &err);
	stream_unlock(stream);
	if (status == QC_OK && facts != NULL)
		status = qlog_unfinished_read_reasons(stream->search, &stream->copy.scan.record, facts, &has_reasons, &err);
	if (status == QC_RETRY || (has_reasons && !stream_serves(stream)))
		return false;
	if (status != QC_OK)
		stream_fail(stream->search->name.text, status, &err);
	stream->facts = facts;
	return true;
}

/* Write the rows of that record, as far as the batch has room. */
static void
stream_write_record(QlogStream *stream)
{
	int			nwaiting = stream->rows.nwaiting;
	QcError		err;
	QcStatus	status = qlog_unfinished_write(stream->search, &stream->copy.scan.record, stream->facts, &stream->rows, &err);

	/* Nothing of the batch is returned after an error. */
	if (stream->search->is_forbidden && stream->rows.nwaiting > nwaiting)
		qlog_gap_raise(stream->search->name.text, QLOG_GAP_PRIVILEGE, "The dumping role may not read the dedup ids of its finished messages.");
	if (status == QC_OK)
		stream->facts = NULL;
	else if (status != QC_RETRY)
		stream_fail(stream->search->name.text, status, &err);
}

/* The scan of a log has ended with this status. Fail unless all messages of its queues were found. */
static void
stream_complete_log(QlogStream *stream, uint64 log, QcStatus status, const QcError *err)
{
	qlog_private_end_scan(&stream->copy);
	while (stream->ncompleted < stream->nsearches && stream->searches[stream->ncompleted].log == log)
	{
		const QlogUnfinished *search = &stream->searches[stream->ncompleted++];

		stream->nmessages += search->nrows;
		if (search->missing != 0 || search->is_damaged)
			stream_fail(search->name.text, status, err);
	}
}

/* Go one record further in the current log. */
static void
stream_step(QlogStream *stream)
{
	uint64		log = stream->searches[stream->ncompleted].log;
	QcError		err;
	QcStatus	status = stream->is_scanning ? QC_OK : qlog_private_begin_scan(&stream->copy, log, &err);

	if (status == QC_OK)
		status = stream_read_record(stream, &err);
	stream->is_scanning = status == QC_OK;
	if (stream->is_scanning ? !stream_judge_record(stream) : !stream_serves(stream))
		stream_replay(stream);
	else if (!stream->is_scanning)
		stream_complete_log(stream, log, status, &err);
}

QlogStream *
qlog_stream_begin(MemoryContext memory, bool is_for_pgmq)
{
	MemoryContext caller = MemoryContextSwitchTo(memory);
	QlogStream *stream = palloc0(sizeof(QlogStream));

	qlog_batch_init(&stream->rows);
	stream->is_for_pgmq = is_for_pgmq;
	stream->memory = AllocSetContextCreate(memory, "qlog dumped rows", ROWS_BYTES, ROWS_BYTES, ROWS_BYTES);
	stream_begin(stream);
	MemoryContextSwitchTo(caller);
	return stream;
}

char *
qlog_stream_next(QlogStream *stream)
{
	MemoryContext caller = MemoryContextSwitchTo(stream->memory);

	while (!stream->has_ended && !qlog_batch_is_full(&stream->rows))
	{
		CHECK_FOR_INTERRUPTS();
		if (stream->facts != NULL)
		{
			stream_write_record(stream);
			continue;
		}
		MemoryContextReset(stream->memory);
		stream->has_ended = stream->ncompleted == stream->nsearches;
		if (stream->has_ended)
			qlog_write_end_row(&stream->rows, stream->nmessages);
		else
			stream_step(stream);
	}
	MemoryContextSwitchTo(caller);
	return qlog_batch_take(&stream->rows);
}

bool
qlog_stream_has_ended(const QlogStream *stream)
{
	return stream->has_ended;
}
