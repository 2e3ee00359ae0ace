/*
 * capture.c
 *		Making records of events, and holding them until their transaction ends (capture.h).
 */
#include "pg/capture/capture.h"

#include "libpq/libpq-be.h"
#include "miscadmin.h"
#include "utils/guc.h"
#include "utils/memutils.h"

#include "pg/base/times.h"
#include "pg/capture/buffer.h"
#include "pg/shared/shmem.h"

#define HEAD_MAX		(sizeof(QlogRecord) + 4 * (Size) (QC_PAST_NAME_MAX + 1) + QC_PAST_TEXT_MAX)
#define JOB_MAX			(sizeof(QlogRecordRun) + QC_PAST_NAME_MAX + 1 + sizeof(QlogRecordJob) + sizeof(QcTraceContext))
#define RECORD_FULL		((Size) 32 * 1024)	/* a larger event goes on in another record */
#define USUAL_ROOM		((Size) 256 * 1024) /* enough for all that one hold of the state lock ends */
#define COMPARED_FROM	offsetof(QlogRecord, queue)

StaticAssertDecl(sizeof(QlogRecord) == offsetof(QlogRecord, runs_at) + sizeof(uint16), "a record has no padding");

/* Records in the order of their calls. */
typedef struct Pile
{
	uint8	   *bytes;
	Size		len;
	Size		room;
	Size		last;			/* the offset of the last record, unless len is 0 */
	Size		last_run;		/* that of its last run, or 0 if none may be continued */
	uint64		dropped;		/* rows that had no room, and their queues */
	uint64		dropped_queues;
	bool		(*make_room) (Size len);	/* called only without the state lock */
} Pile;

static bool capture_grow_held(Size len);
static bool capture_empty_instant(Size len);

alignas(8) static uint8 usual_rooms[2][USUAL_ROOM];
static Pile held = {.bytes = usual_rooms[0], .room = USUAL_ROOM, .make_room = capture_grow_held};
static Pile instant = {.bytes = usual_rooms[1], .room = USUAL_ROOM, .make_room = capture_empty_instant};
static Size retracted_at;		/* the held record in which a reject was last taken back, or 0 */

/* The event that has begun last: its pile, and the head and the strings of each of its records. */
static Pile *pile;
static union
{
	QlogRecord	head;
	uint8		bytes[HEAD_MAX];
}			begun;
static bool is_in_record;		/* the last record of its pile is one of them */

/* Return the time for a record. It is later than all earlier ones of this process, unless the clock was set back. */
static int64
capture_time(int64 now)
{
	static int64 last;

	last = now > last || last - now > USECS_PER_SEC ? now : last + 1;
	return last;
}

static QlogRecord *
capture_record_at(const Pile *in, Size at)
{
	return (QlogRecord *) (in->bytes + at);
}

/* ---- the piles ---- */

static void
capture_publish_pile(Pile *from, bool is_durable)
{
	qlog_buffer_append(from->bytes, from->len, is_durable);
	if (from->dropped > 0)
	{
		int64		now = qlog_now();

		/* The rows would have had a time since the commit began. */
		qlog_buffer_drop(from->dropped, (QcPastGap) {QC_GAP_DROPPED, from->dropped_queues, from->len > 0 ? capture_record_at(from, 0)->at : now, now});
	}
	from->len = from->dropped = from->dropped_queues = 0;
	is_in_record = false;
}

static bool
capture_empty_instant(Size len)
{
	(void) len;
	capture_publish_pile(&instant, true);
	return true;
}

static void
capture_move_held(uint8 *bytes, Size room)
{
	memcpy(bytes, held.bytes, held.len);
	if (held.bytes != usual_rooms[0])
		pfree(held.bytes);
	held.bytes = bytes;
	held.room = room;
}

/* More than fits into the shared buffer is not worth holding. */
static bool
capture_grow_held(Size len)
{
	uint8	   *bytes = held.room < QLOG_BUFFER_SIZE ? MemoryContextAllocExtended(TopMemoryContext, 2 * held.room, MCXT_ALLOC_NO_OOM) : NULL;

	Assert(len <= held.room);
	(void) len;
	if (bytes != NULL)
		capture_move_held(bytes, 2 * held.room);
	return bytes != NULL;
}

static bool
capture_has_room(Pile *in, Size len)
{
	return in->len + len <= in->room || (!qlog_holds_state() && in->make_room(len));
}

void
qlog_capture_reserve(void)
{
	(void) capture_has_room(&held, QC_GROUPS_MAX * (HEAD_MAX + JOB_MAX));
}

/* ---- events and their jobs ---- */

static uint8 *
capture_put_string(uint8 *at, int which, QcStr value, uint16 max)
{
	uint16		len = Min(value.len, max);

	begun.head.lengths[which] = (int16) (value.bytes == NULL ? QLOG_NO_STRING : len);
	if (value.bytes == NULL || len == 0)
		return at;
	memcpy(at, value.bytes, len);
	return at + len;
}

static QcStr
capture_c_string(const char *value)
{
	return (QcStr) {(const uint8 *) value, value == NULL ? 0 : (uint16) strnlen(value, NAMEDATALEN)};
}

/* Describe an event in `begun`. */
static void
capture_describe(const QlogEvent *event, bool is_listed, bool has_contexts)
{
	QlogRecord *head = &begun.head;
	uint8	   *at = begun.bytes + sizeof(QlogRecord);
	bool		is_traced = event->queue.trace_every != 0;

	*head = (QlogRecord)
	{
		.subxact = event->is_at_commit ? GetCurrentSubTransactionId() : InvalidSubTransactionId,
		.queue = event->queue.past_id, .log = event->queue.log, .lease = event->lease, .popped_at = event->popped_at,
		.removed = event->removed, .trace_every = event->queue.trace_every, .role = event->is_by_session ? GetSessionUserId() : event->role,
		.kind = (uint8) event->kind, .cause = event->cause, .is_listed = is_listed, .has_contexts = has_contexts
	};
	head->lengths[QLOG_RECORD_APPLICATION] = head->lengths[QLOG_RECORD_CLIENT] = QLOG_NO_STRING;
	at = capture_put_string(at, QLOG_RECORD_WORKER, event->is_by_session ? capture_c_string(application_name) : event->worker, QC_PAST_NAME_MAX);
	at = capture_put_string(at, QLOG_RECORD_GROUP, event->group, QC_PAST_NAME_MAX);
	at = capture_put_string(at, QLOG_RECORD_TEXT, event->text.len == 0 ? (QcStr) {0} : event->text, QC_PAST_TEXT_MAX);
	if (is_traced)
	{
		head->acting_role = OidIsValid(MyDatabaseId) ? GetUserId() : InvalidOid;
		head->pid = (uint32) MyProcPid;
		at = capture_put_string(at, QLOG_RECORD_APPLICATION, capture_c_string(application_name), QC_PAST_NAME_MAX);
		at = capture_put_string(at, QLOG_RECORD_CLIENT, capture_c_string(MyProcPort == NULL ? NULL : MyProcPort->remote_host), QC_PAST_NAME_MAX);
	}
	head->size = head->runs_at = (uint16) TYPEALIGN(8, at - begun.bytes);
	memset(at, 0, begun.bytes + head->size - at);
}

/* An event that equals the last one of its pile goes on in that record, so a loop of single calls makes no more than a batch. */
static bool
capture_begin_event(const QlogEvent *event, bool has_contexts)
{
	bool		is_listed = event->queue.has_history && !event->is_only_traced;
	const QlogRecord *last;

	if (!is_listed && event->queue.trace_every == 0)
		return false;
	qlog_buffer_join();
	capture_describe(event, is_listed && qc_past_outcome(event->kind) != QC_OUTCOME_NONE, has_contexts);
	pile = event->is_at_commit ? &held : &instant;
	last = capture_record_at(pile, pile->last);
	is_in_record = pile->len > 0 && last->subxact == begun.head.subxact && last->runs_at == begun.head.runs_at &&
		memcmp((const uint8 *) last + COMPARED_FROM, begun.bytes + COMPARED_FROM, last->runs_at - COMPARED_FROM) == 0;
	return true;
}

bool
qlog_capture_begin(const QlogEvent *event)
{
	return capture_begin_event(event, false);
}

static void
capture_add_record(void)
{
	begun.head.previous_size = pile->len == 0 ? 0 : (uint32) (pile->len - pile->last);
	if (pile == &instant)
		begun.head.at = capture_time(qlog_now());
	memcpy(pile->bytes + pile->len, begun.bytes, begun.head.size);
	pile->last = pile->len;
	pile->last_run = 0;
	pile->len += begun.head.size;
	is_in_record = true;
}

static bool
capture_continues_run(const QlogRecordRun *run, const QlogEventJob *job)
{
	if (run->partition != job->partition || run->attempt != job->attempt)
		return false;
	if (job->position != QLOG_NO_PLACE)
		return run->first != QLOG_NO_PLACE && job->position == run->first + run->njobs;
	if (run->first != QLOG_NO_PLACE || job->name.bytes == NULL)
		return run->first == QLOG_NO_PLACE && run->name_len == QLOG_NO_STRING;
	return run->name_len == job->name.len && memcmp(run + 1, job->name.bytes, job->name.len) == 0;
}

static void
capture_add_run(const QlogEventJob *job)
{
	QlogRecordRun *run = (QlogRecordRun *) (pile->bytes + pile->len);

	Assert(job->name.len <= QC_PAST_NAME_MAX);
	*run = (QlogRecordRun) {job->partition, job->position, job->attempt, 0, (int16) (job->name.bytes == NULL ? QLOG_NO_STRING : job->name.len)};
	if (run->name_len > 0)
		memcpy(run + 1, job->name.bytes, job->name.len);
	pile->last_run = pile->len;
	pile->len += qlog_record_jobs_at(run);
}

/* Add a job to the event that has begun. Returns its place, or NULL if it gets none. */
static QlogRecordJob *
capture_add_job(const QlogEventJob *job)
{
	QlogRecordJob *added;
	QlogRecord *record;

	/* The traces have no use for a message that they do not sample. A removal has no message. */
	if (!begun.head.is_listed && job->id != NULL && !qlog_trace_samples(begun.head.trace_every, job->id))
		return NULL;
	if (!capture_has_room(pile, HEAD_MAX + JOB_MAX))
	{
		pile->dropped++;
		pile->dropped_queues |= qc_past_queue_bit(begun.head.queue);
		return NULL;
	}
	if (!is_in_record || pile->len - pile->last >= RECORD_FULL)
		capture_add_record();
	if (pile->last_run == 0 || !capture_continues_run((const QlogRecordRun *) (pile->bytes + pile->last_run), job))
		capture_add_run(job);
	((QlogRecordRun *) (pile->bytes + pile->last_run))->njobs++;

	added = (QlogRecordJob *) (pile->bytes + pile->len);
	*added = (QlogRecordJob) {.dedup = job->dedup};
	if (job->id != NULL)
		memcpy(added->id, job->id, QC_ID_SIZE);
	pile->len += qlog_record_job_size(&begun.head);
	record = capture_record_at(pile, pile->last);
	record->njobs++;
	record->size = (uint32) (pile->len - pile->last);
	return added;
}

void
qlog_capture_job(const QlogEventJob *job)
{
	(void) capture_add_job(job);
}

void
qlog_capture_message(const QlogEvent *event, const QlogEventJob *job, const QcMessage *message)
{
	bool		is_traced = event->queue.trace_every != 0;
	QlogRecordJob *added = capture_begin_event(event, is_traced) ? capture_add_job(job) : NULL;

	if (added != NULL && is_traced)
		*(QcTraceContext *) (added + 1) = qc_trace_context(message->headers, message->headers_len);
}

void
qlog_capture_own_push(QcPastKind kind, QlogRecording queue, const uint8 *id, uint64 dedup)
{
	if (qlog_capture_begin(&(QlogEvent) {.kind = kind, .queue = queue, .is_at_commit = true}))
		qlog_capture_job(&(QlogEventJob) {.position = QLOG_NO_PLACE, .id = id, .dedup = dedup});
}

void
qlog_capture_removal(QcPastKind kind, QlogRecording queue, QcStr group, uint64 jobs)
{
	queue.trace_every = 0;
	if (!qlog_capture_begin(&(QlogEvent) {.kind = kind, .queue = queue, .group = group, .removed = jobs}))
		return;

	/* Two equal removals must not become one event. */
	is_in_record = false;
	qlog_capture_job(&(QlogEventJob) {.position = QLOG_NO_PLACE});
	qlog_capture_publish();
}

/* Take back a job of a record of rejects. Returns false if the record does not have it. */
static bool
capture_retract_in(QlogRecord *record, uint64 partition, uint64 position)
{
	Assert(!record->has_contexts);
	for (Size run_at = record->runs_at; run_at < record->size;)
	{
		QlogRecordRun *run = (QlogRecordRun *) ((uint8 *) record + run_at);
		QlogRecordJob *jobs = (QlogRecordJob *) ((uint8 *) run + qlog_record_jobs_at(run));

		if (run->partition == partition && position - run->first < run->njobs)
		{
			jobs[position - run->first].dedup = QLOG_RETRACTED;
			return true;
		}
		run_at += qlog_record_run_size(record, run);
	}
	return false;
}

/* Rejects are taken back in the order of their calls, so the search begins at the previous one, and goes round. */
void
qlog_capture_retract(uint64 lease, uint64 partition, uint64 position)
{
	for (Size passed = 0; passed < held.len;)
	{
		QlogRecord *record = capture_record_at(&held, retracted_at);

		if (record->kind == QC_PAST_REJECTED && record->lease == lease && capture_retract_in(record, partition, position))
			return;
		passed += record->size;
		retracted_at = (retracted_at + record->size) % held.len;
	}
}

/* ---- the end of the work ---- */

void
qlog_capture_publish(void)
{
	Assert(!qlog_holds_state());
	if (instant.len > 0 || instant.dropped > 0)
		capture_publish_pile(&instant, true);
}

/* The work of an open subtransaction is the tail of the pile, and subtransactions are numbered as they begin. */
void
qlog_capture_roll_back(SubTransactionId subxact)
{
	while (held.len > 0 && capture_record_at(&held, held.last)->subxact >= subxact)
	{
		held.len = held.last;
		held.last -= capture_record_at(&held, held.last)->previous_size;
		held.last_run = retracted_at = 0;
	}
}

void
qlog_capture_before_event(XactEvent event)
{
	int64		now = event == XACT_EVENT_COMMIT && held.len > 0 ? qlog_now() : 0;

	for (Size at = 0; now != 0 && at < held.len; at += capture_record_at(&held, at)->size)
		capture_record_at(&held, at)->at = capture_time(now);
}

void
qlog_capture_after_event(XactEvent event)
{
	if (event != XACT_EVENT_COMMIT && event != XACT_EVENT_ABORT && event != XACT_EVENT_PREPARE)
		return;
	qlog_capture_publish();
	if (event == XACT_EVENT_COMMIT && held.len > 0)
		capture_publish_pile(&held, synchronous_commit != SYNCHRONOUS_COMMIT_OFF);
	held.len = held.dropped = held.dropped_queues = retracted_at = 0;
	if (held.bytes != usual_rooms[0])
		capture_move_held(usual_rooms[0], USUAL_ROOM);
}
