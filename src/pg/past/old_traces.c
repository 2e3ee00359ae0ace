/*
 * old_traces.c
 *		From stored trace events to rows (old_traces.h).
 *
 * The events are samples, so only queue_traces shows their rows. An answer does not name its messages, so each
 * delivery is kept in memory until the first answer that covers it.
 */
#include "pg/past/old_traces.h"

#include "nodes/pg_list.h"
#include "utils/hsearch.h"
#include "utils/memutils.h"

#include "pg/base/report.h"
#include "pg/files/io.h"
#include "pg/past/filing.h"

#include "core/dir/whole_file.h"
#include "core/format/logfile.h"

#define FILE_MAX ((Size) 16 * 1024 * 1024)

/* The deliveries of a lease that have no answer yet. */
typedef struct Unanswered
{
	uint64		lease;
	List	   *deliveries;		/* of QcTraceEvent, with copies of the two names */
} Unanswered;

/* The search for the next file. */
typedef struct NextFile
{
	uint64		after;
	uint64		number;			/* or 0 */
} NextFile;

static const QcPastKind kinds[QC_TRACE_KINDS] = {
	[QC_TRACE_ACKED] = QC_PAST_ACKED,
	[QC_TRACE_REJECTED] = QC_PAST_REJECTED,
	[QC_TRACE_NACKED] = QC_PAST_FAILED,
	[QC_TRACE_RELEASED] = QC_PAST_POSTPONED,
	[QC_TRACE_ROLLED_BACK] = QC_PAST_ROLLED_BACK,
	[QC_TRACE_LEASE_EXPIRED] = QC_PAST_LEASE_EXPIRED,
	[QC_TRACE_PUSHED] = QC_PAST_PUSHED,
	[QC_TRACE_DEDUPLICATED] = QC_PAST_DEDUPLICATED,
	[QC_TRACE_DELIVERED] = QC_PAST_DELIVERED,
	[QC_TRACE_DEAD] = QC_PAST_DEAD,
	[QC_TRACE_REDRIVEN] = QC_PAST_REDRIVEN,
	[QC_TRACE_CANCELLED] = QC_PAST_DELETED,
	[QC_TRACE_TTL_EXPIRED] = QC_PAST_EXPIRED,
	[QC_TRACE_NOTE] = QC_PAST_NOTE
};

/* An answer may lie in a later file than its delivery. */
static MemoryContext unanswered_context;
static HTAB *unanswered;

/* ---- events ---- */

static QcStr
old_clip(QcStr str, uint16 max)
{
	return (QcStr) {str.bytes, Min(str.len, max)};
}

/* File an event. `subject` names its message, and is the event itself unless that is an answer. */
static void
old_file_event(const QcTraceEvent *event, const QcTraceEvent *subject)
{
	QcPastRow	row = {.kind = (uint8) kinds[event->kind], .flags = QC_PAST_TRACED, .queue = subject->queue, .at = event->at, .attempt = subject->attempt};

	if (event->at < qlog_past_horizon())
		return;
	memcpy(row.id, subject->message_id, QC_ID_SIZE);
	if (subject->lease != 0)
		row.group = old_clip(subject->group_name, QC_PAST_NAME_MAX);
	if (subject->partition != 0)
		row.partition = old_clip(subject->partition_name, QC_PAST_NAME_MAX);
	if (event->detail.len > 0)
	{
		row.flags |= QC_PAST_HAD_TEXT;
		row.text = old_clip(event->detail, QC_PAST_TEXT_MAX);
	}
	row.trace = (QcPastTrace)
	{
		.lease = subject->lease, .position = subject->partition == 0 ? 0 : subject->position + 1, .role = event->role, .pid = event->pid,
		.application = old_clip(event->application, QC_PAST_NAME_MAX), .client = old_clip(event->client, QC_PAST_NAME_MAX), .context = subject->context
	};
	qlog_filing_add(QC_SERIES_BUSY, &row);
}

static void
old_keep_delivery(const QcTraceEvent *delivery)
{
	MemoryContext caller = MemoryContextSwitchTo(unanswered_context);
	QcTraceEvent *kept = palloc(sizeof(QcTraceEvent) + delivery->group_name.len + delivery->partition_name.len);
	uint8	   *names = (uint8 *) (kept + 1);
	bool		is_known;
	Unanswered *lease = hash_search(unanswered, &delivery->lease, HASH_ENTER, &is_known);

	*kept = *delivery;
	kept->group_name.bytes = memcpy(names, delivery->group_name.bytes, delivery->group_name.len);
	kept->partition_name.bytes = memcpy(names + delivery->group_name.len, delivery->partition_name.bytes, delivery->partition_name.len);
	lease->deliveries = lappend(is_known ? lease->deliveries : NIL, kept);
	MemoryContextSwitchTo(caller);
}

static void
old_file_answer(const QcTraceEvent *answer)
{
	Unanswered *lease = hash_search(unanswered, &answer->lease, HASH_FIND, NULL);
	ListCell   *cell;

	if (lease == NULL)
		return;
	foreach(cell, lease->deliveries)
	{
		QcTraceEvent *delivery = lfirst(cell);

		if (answer->partition != 0 && (answer->partition != delivery->partition || delivery->position - answer->position >= answer->count))
			continue;
		old_file_event(answer, delivery);
		lease->deliveries = foreach_delete_current(lease->deliveries, cell);
		pfree(delivery);
	}
	if (lease->deliveries == NIL)
		(void) hash_search(unanswered, &answer->lease, HASH_REMOVE, NULL);
}

static void
old_file_events(const uint8 *events, Size len)
{
	QcTraceEvent event;
	QcReader	r;

	for (qc_reader_init(&r, events, len); qc_trace_get(&r, &event);)
	{
		if (qc_trace_is_answer(event.kind))
			old_file_answer(&event);
		else
			old_file_event(&event, &event);
		if (event.kind == QC_TRACE_DELIVERED)
			old_keep_delivery(&event);
	}
}

/* ---- files ---- */

/* Convert the blocks of a file. Those that its own release could not read either are left out. Returns false if a write fails. */
static bool
old_convert_blocks(QlogDraft *draft, const uint8 *bytes, Size len)
{
	uint8	   *events = palloc(QC_TRACE_RAW_MAX);
	QcTraceBlock block;

	for (Size at = 0; at + QC_TRACE_HEADER_SIZE <= len && qc_trace_block_get(bytes + at, &block, NULL) == QC_OK;)
	{
		at += QC_TRACE_HEADER_SIZE + block.filter_len + block.body_len;
		if (at > len || qc_trace_block_unpack(&block, bytes + at - block.body_len, events, NULL) != QC_OK)
			continue;
		old_file_events(events, block.raw_len);
		if (!qlog_filing_write(draft, 0))
			return false;
	}
	return true;
}

void
qlog_old_traces_undo(QlogDraft *draft)
{
	QcPastInventory *inventory = draft->inventory;

	while (inventory->tentative != 0 && inventory->nfiles > 0 && inventory->files[inventory->nfiles - 1].number >= inventory->tentative)
		qlog_draft_remove_file(draft, inventory->files[inventory->nfiles - 1].number);
	inventory->tentative = 0;
}

/* The rows go into files of their own, which count only once the inventory says that the old file is converted. */
static bool
old_convert_file(QlogDraft *draft, uint64 number)
{
	const QcIo *io = qlog_io();
	uint8	   *bytes = palloc(FILE_MAX);
	char		path[QC_PATH_MAX];
	size_t		len;
	QcError		err;

	snprintf(path, sizeof(path), QLOG_TRACES_DIRECTORY "/r%08llu.qtrc", (unsigned long long) number);
	if (!qlog_draft_check(draft, qc_dir_read_file(io, path, bytes, FILE_MAX, &len, &err), &err))
		return false;
	qlog_filing_close(draft, true);
	draft->inventory->tentative = draft->inventory->last_number + 1;
	if (!old_convert_blocks(draft, bytes, len))
	{
		qlog_old_traces_undo(draft);
		return false;
	}
	qlog_filing_close(draft, true);
	draft->inventory->tentative = 0;
	draft->inventory->converted = number;
	draft->is_changed = true;
	qlog_draft_save(draft);
	if (draft->may_write)
		(void) io->unlink(io->context, path);
	return draft->may_write;
}

/* QcNameVisitor: note the lowest number above that of a NextFile. */
static bool
old_note_file(void *context, const char *name, bool is_directory)
{
	NextFile   *next = context;
	uint64_t	number;

	if (!is_directory && qc_name_parse_file(name, "qtrc", &number) && number > next->after && (next->number == 0 || number < next->number))
		next->number = number;
	return true;
}

bool
qlog_old_traces_convert(QlogDraft *draft)
{
	static bool are_gone;
	const QcIo *io = qlog_io();
	NextFile	next = {.after = draft->inventory->converted};
	int			rc;

	if (are_gone || !draft->may_write || next.after == QLOG_ALL_CONVERTED)
		return false;
	rc = io->list(io->context, QLOG_TRACES_DIRECTORY, old_note_file, &next);
	are_gone = rc == ENOENT;
	if (rc != 0)
		return false;

	if (unanswered == NULL)
	{
		HASHCTL		control = {.keysize = sizeof(uint64), .entrysize = sizeof(Unanswered)};

		control.hcxt = unanswered_context = AllocSetContextCreate(TopMemoryContext, "qlog old traces", ALLOCSET_DEFAULT_SIZES);
		unanswered = hash_create("qlog old traces", 64, &control, HASH_ELEM | HASH_BLOBS | HASH_CONTEXT);
	}
	if (next.number != 0 && old_convert_file(draft, next.number))
		return true;
	MemoryContextDelete(unanswered_context);
	unanswered = NULL;
	if (next.number == 0)
	{
		draft->inventory->converted = QLOG_ALL_CONVERTED;
		draft->is_changed = true;
	}
	return false;
}
