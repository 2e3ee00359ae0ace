/*
 * filter.c
 *		Answering the filters of the dumped tables (filter.h).
 */
#include "postgres.h"

#include "funcapi.h"
#include "utils/builtins.h"
#include "utils/guc.h"
#include "utils/memutils.h"
#include "utils/snapmgr.h"

#include "pg/dump/batch.h"
#include "pg/dump/filter.h"
#include "pg/dump/stream.h"

#define ROUNDS 32				/* as in the filters */

PG_FUNCTION_INFO_V1(qlog_dump_backlog);

/* The stream of this transaction. It lies in its own memory context. */
typedef struct Reading
{
	QlogStream *stream;			/* NULL if it could not begin */
	bool		is_broken;		/* an error has interrupted it, so rows may be lost */
	MemoryContextCallback forget;
} Reading;

/* The calls of _qlog_dump_messages.dump(). */
typedef struct TypedReading
{
	QlogStream *stream;
	QlogBatchReader batch;
} TypedReading;

static char *request;
static Reading *reading;

static void
filter_forget(void *arg)
{
	(void) arg;
	reading = NULL;
}

static void
filter_end(void)
{
	if (reading != NULL)
		MemoryContextDelete(GetMemoryChunkContext(reading));
}

static void
filter_begin(bool is_for_pgmq)
{
	MemoryContext memory;

	filter_end();
	memory = AllocSetContextCreate(TopTransactionContext, "qlog dump", ALLOCSET_DEFAULT_SIZES);
	reading = MemoryContextAlloc(memory, sizeof(Reading));
	*reading = (Reading) {.forget.func = filter_forget, .is_broken = true};
	MemoryContextRegisterResetCallback(memory, &reading->forget);
	reading->stream = qlog_stream_begin(memory, is_for_pgmq);
	reading->is_broken = false;
}

/* Return the number of batches in a round. After the last batch, release the private state. */
static const char *
filter_show_round(bool is_for_pgmq, unsigned round)
{
	if (round == 0)
		filter_begin(is_for_pgmq);
	if (reading != NULL && (reading->is_broken || qlog_stream_has_ended(reading->stream)))
		filter_end();
	return reading == NULL || round >= ROUNDS ? "0" : psprintf("%u", 1U << round);
}

static const char *
filter_show_rows(void)
{
	const char *rows;

	if (reading == NULL || reading->is_broken)
		return "";
	reading->is_broken = true;
	rows = qlog_stream_next(reading->stream);
	reading->is_broken = false;
	return rows;
}

/* The show hook. A malformed request gets an empty answer. */
static const char *
filter_show(void)
{
	unsigned	round;

	if (!ActiveSnapshotSet())
		return "";
	if (strcmp(request, "rows") == 0)
		return filter_show_rows();
	if (sscanf(request, "qlog %u", &round) == 1 || sscanf(request, "pgmq %u", &round) == 1)
		return filter_show_round(request[0] == 'p', round);
	return "";
}

void
qlog_filter_init(void)
{
	DefineCustomStringVariable("qlog.dumped_messages", "Internal: lets pg_dump read the unfinished messages.", NULL, &request, "", PGC_USERSET,
							   GUC_NO_SHOW_ALL | GUC_NOT_IN_SAMPLE | GUC_DISALLOW_IN_FILE, NULL, NULL, filter_show);
}

/* ---- before ALTER EXTENSION qlog UPDATE ---- */

static HeapTuple
filter_make_tuple(const QlogDumpRow *row, AttInMetadata *columns)
{
	char	   *fields[QLOG_DUMP_COLUMNS];

	for (int i = 0; i < QLOG_DUMP_COLUMNS; i++)
	{
		fields[i] = row->lengths[i] == 0 ? NULL : pnstrdup(row->texts[i], row->lengths[i]);
		if (fields[i] != NULL && i == QLOG_DUMP_DEDUP_ID)
			fields[i][hex_decode(row->texts[i], row->lengths[i], fields[i])] = '\0';
	}
	return BuildTupleFromCStrings(columns, fields);
}

/* _qlog_dump_messages.dump(), which the filter of qlog_dump_messages 1.0 calls. */
Datum
qlog_dump_backlog(PG_FUNCTION_ARGS)
{
	FuncCallContext *call;
	TypedReading *typed;
	QlogDumpRow row;

	if (SRF_IS_FIRSTCALL())
	{
		MemoryContext caller;

		call = SRF_FIRSTCALL_INIT();
		caller = MemoryContextSwitchTo(call->multi_call_memory_ctx);
		call->attinmeta = TupleDescGetAttInMetadata(qlog_dump_typed_columns());
		call->user_fctx = typed = palloc0(sizeof(TypedReading));
		MemoryContextSwitchTo(caller);
		typed->stream = qlog_stream_begin(call->multi_call_memory_ctx, /* is_for_pgmq */ false);
		qlog_batch_open(&typed->batch, "");
	}
	call = SRF_PERCALL_SETUP();
	typed = call->user_fctx;
	if (!qlog_batch_read(&typed->batch, &row))
	{
		qlog_batch_open(&typed->batch, qlog_stream_next(typed->stream));
		if (!qlog_batch_read(&typed->batch, &row))
			SRF_RETURN_DONE(call);
	}
	SRF_RETURN_NEXT(call, HeapTupleGetDatum(filter_make_tuple(&row, call->attinmeta)));
}
