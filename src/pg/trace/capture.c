/*
 * capture.c
 *		Recording trace events, and holding them until their transaction ends (capture.h).
 */
#include "pg/trace/capture.h"

#include "access/xact.h"
#include "lib/ilist.h"
#include "libpq/libpq-be.h"
#include "miscadmin.h"
#include "utils/guc.h"
#include "utils/memutils.h"

#include "pg/base/times.h"
#include "pg/trace/buffer.h"

/* An event that waits for COMMIT, or a traced lease that a rollback would give back. */
typedef struct Held
{
	dlist_node	node;
	SubTransactionId subxact;
	uint64		queue;
	uint64		lease;			/* 0 for an event */
	Size		len;
	uint8		bytes[FLEXIBLE_ARRAY_MEMBER];
} Held;

/* The list is in the order of the calls, so the items of an open subtransaction are its tail. */
static dlist_head held = DLIST_STATIC_INIT(held);
static Size held_bytes;
static uint64 sampled_lease;	/* of the last delivery that was recorded */

int64
qlog_trace_now(QcTraceKind kind)
{
	static QcTraceKind last_kind;
	static int64 last = 0;
	int64		now = qlog_now();

	/* A clock that was set back is followed. */
	last = now > last || last - now > USECS_PER_SEC ? now : last + (kind != last_kind);
	last_kind = kind;
	return last;
}

static QcStr
capture_text(const char *value)
{
	QcStr		str = {(const uint8 *) value, value == NULL ? 0 : strnlen(value, NAMEDATALEN)};

	return str;
}

/* Add the time and the identity of this process to an event, and return its encoded length. */
static Size
capture_encode(QcTraceEvent *event, uint8 bytes[QC_TRACE_EVENT_MAX])
{
	QcWriter	w;

	if (event->at == 0)
		event->at = qlog_trace_now(event->kind);
	event->pid = (uint32) MyProcPid;
	event->role = OidIsValid(MyDatabaseId) ? GetUserId() : InvalidOid;
	event->application = capture_text(application_name);
	event->client = capture_text(MyProcPort == NULL ? NULL : MyProcPort->remote_host);

	/* Two names, two session strings and a reason of 1,024 bytes always fit. */
	event->detail.len = Min(event->detail.len, 1024);
	qc_writer_init(&w, bytes, QC_TRACE_EVENT_MAX);
	qc_trace_put(&w, event);
	Assert(!w.full);
	return w.len;
}

static void
capture_forget(Held *item)
{
	dlist_delete(&item->node);
	held_bytes -= sizeof(Held) + item->len;
	pfree(item);
}

void
qlog_trace_roll_back(SubTransactionId subxact)
{
	while (!dlist_is_empty(&held) && (dlist_tail_element(Held, node, &held))->subxact >= subxact)
	{
		Held	   *item = dlist_tail_element(Held, node, &held);
		QcTraceEvent event = {.kind = QC_TRACE_ROLLED_BACK, .queue = item->queue, .lease = item->lease};
		uint8		bytes[QC_TRACE_EVENT_MAX];

		if (item->lease != 0)
			qlog_trace_buffer_append(bytes, capture_encode(&event, bytes));
		capture_forget(item);
	}
}

void
qlog_trace_before_event(XactEvent event)
{
	if (event == XACT_EVENT_ABORT || event == XACT_EVENT_PREPARE)
		qlog_trace_roll_back(InvalidSubTransactionId);
}

/* At COMMIT, publish the remaining events. */
static void
capture_on_commit(void)
{
	while (!dlist_is_empty(&held))
	{
		Held	   *item = dlist_head_element(Held, node, &held);

		if (item->lease == 0)
			qlog_trace_buffer_append(item->bytes, item->len);
		capture_forget(item);
	}
}

void
qlog_trace_after_event(XactEvent event)
{
	if (event == XACT_EVENT_COMMIT)
		capture_on_commit();
}

/* Add an item with room for `len` bytes to the list, or count a dropped event and return NULL. */
static Held *
capture_hold(Size len)
{
	Held	   *item = NULL;

	if (held_bytes < QLOG_TRACE_BUFFER_SIZE)
		item = MemoryContextAllocExtended(TopTransactionContext, sizeof(Held) + len,
										  MCXT_ALLOC_NO_OOM | MCXT_ALLOC_ZERO);
	if (item == NULL)
	{
		qlog_trace_buffer_drop();
		return NULL;
	}
	item->subxact = GetCurrentSubTransactionId();
	item->len = len;
	held_bytes += sizeof(Held) + len;
	dlist_push_tail(&held, &item->node);
	return item;
}

static bool
capture_waits_for_commit(QcTraceKind kind)
{
	return kind == QC_TRACE_PUSHED || kind == QC_TRACE_DEDUPLICATED || kind == QC_TRACE_ACKED ||
		kind == QC_TRACE_REJECTED || kind == QC_TRACE_REDRIVEN;
}

/* Publish an event, or hold it until COMMIT, as its kind demands. */
static void
capture_record(QcTraceEvent *event)
{
	uint8		bytes[QC_TRACE_EVENT_MAX];
	Size		len = capture_encode(event, bytes);
	Held	   *item;

	if (!capture_waits_for_commit(event->kind))
		qlog_trace_buffer_append(bytes, len);
	else if ((item = capture_hold(len)) != NULL)
		memcpy(item->bytes, bytes, len);
}

void
qlog_trace_message(QcTraceEvent event, const QcMessage *message)
{
	Held	   *item;

	Assert(!qc_trace_is_answer(event.kind));
	memcpy(event.message_id, message->id, QC_ID_SIZE);
	event.context = qc_trace_context(message->headers, message->headers_len);
	capture_record(&event);
	if (event.kind != QC_TRACE_DELIVERED || event.lease == sampled_lease)
		return;
	sampled_lease = event.lease;
	if ((item = capture_hold(0)) != NULL)
	{
		item->queue = event.queue;
		item->lease = event.lease;
	}
}

void
qlog_trace_popped(uint64 lease)
{
	if (lease != sampled_lease)
		qlog_trace_set_unsampled(lease);
}

void
qlog_trace_answer(QcTraceEvent event)
{
	Assert(qc_trace_is_answer(event.kind));
	if (!qlog_trace_is_unsampled(event.lease))
		capture_record(&event);
}
