/*
 * record.c
 *		Converting between messages and pgmq's values (record.h).
 */
#include "pg/pgmq/record.h"

#include "access/xlog.h"
#include "catalog/pg_type.h"
#include "utils/array.h"
#include "utils/builtins.h"
#include "utils/jsonb.h"
#include "utils/memutils.h"

#include "pg/base/jsonb_parse.h"
#include "pg/base/times.h"
#include "pg/shared/shmem.h"

#include "core/base/search.h"

static Datum
record_string(char *text)
{
	JsonbValue	value = {.type = jbvString};

	value.val.string.val = text;

	value.val.string.len = (int) strlen(text);
	return JsonbPGetDatum(JsonbValueToJsonb(&value));
}

/* Parse any JSON. The parser holds nothing but memory, so its refusal needs no subtransaction. */
static Datum
record_any_json(const uint8 *bytes, uint32 len)
{
	MemoryContext caller = CurrentMemoryContext;
	char	   *text = pnstrdup((const char *) bytes, len);
	volatile Datum value = 0;

	PG_TRY();
	{
		value = DirectFunctionCall1(jsonb_in, CStringGetDatum(text));
	}
	PG_CATCH();
	{
		if (geterrcode() != ERRCODE_UNTRANSLATABLE_CHARACTER && geterrcode() != ERRCODE_INVALID_TEXT_REPRESENTATION &&
			geterrcode() != ERRCODE_NUMERIC_VALUE_OUT_OF_RANGE && geterrcode() != ERRCODE_STATEMENT_TOO_COMPLEX)
			PG_RE_THROW();
		MemoryContextSwitchTo(caller);
		FlushErrorState();
		value = record_string(text);
	}
	PG_END_TRY();
	pfree(text);
	return value;
}

static Datum
record_json(const uint8 *bytes, uint32 len)
{
	Jsonb	   *parsed = qlog_jsonb_parse((const char *) bytes, len);

	return parsed != NULL ? JsonbPGetDatum(parsed) : record_any_json(bytes, len);
}

NullableDatum
qlog_pgmq_payload(const QcMessage *message)
{
	char	   *hex;

	if ((message->flags & QC_FRAME_BINARY) == 0)
		return (NullableDatum) {record_json(message->data, message->data_len), false};
	if (message->data_len == 0)
		return (NullableDatum) {0, true};
	hex = palloc0(2 * (Size) message->data_len + 3);
	hex[0] = '\\';
	hex[1] = 'x';
	(void) hex_encode((const char *) message->data, message->data_len, hex + 2);
	return (NullableDatum) {record_string(hex), false};
}

/* The time of the last read ends with its lease. The time of the send then stands in for it. */
void
qlog_pgmq_record(const QcMessage *message, PgmqStanding standing, bool content, PgmqRecord *record)
{
	int64		sent_at = qc_id_micros(message->id);
	NullableDatum payload = content ? qlog_pgmq_payload(message) : (NullableDatum) {0, true};
	bool		headers = content && (message->flags & QC_FRAME_HEADERS) != 0;

	memset(record->nulls, 0, sizeof(record->nulls));
	record->values[PGMQ_MSG_ID] = Int64GetDatum((int64) qc_id_number(message->id));
	record->values[PGMQ_READ_CT] = Int32GetDatum(standing.reads);
	record->values[PGMQ_ENQUEUED_AT] = TimestampTzGetDatum(qlog_timestamptz(sent_at));
	record->values[PGMQ_LAST_READ_AT] = TimestampTzGetDatum(qlog_timestamptz(Max(standing.read_at, sent_at)));
	record->nulls[PGMQ_LAST_READ_AT] = standing.reads == 0;
	record->values[PGMQ_VT] = TimestampTzGetDatum(standing.visible_at >= QC_NEVER - 1 ? DT_NOEND : qlog_timestamptz(standing.visible_at));
	record->values[PGMQ_MESSAGE] = payload.value;
	record->nulls[PGMQ_MESSAGE] = payload.isnull;
	record->values[PGMQ_HEADERS] = headers ? record_json(message->headers, message->headers_len) : (Datum) 0;
	record->nulls[PGMQ_HEADERS] = !headers;
}

/* A leased message shows the time that its read has returned. */
PgmqStanding
qlog_pgmq_standing(const QlogBacklogRow *row)
{
	PgmqStanding standing = {row->attempt, row->leased_at, row->visible_at};

	if (qlog_stage_finishes() > 0)
		standing.reads += (int32) qlog_stage_reads(row->ref.queue, row->message.id);
	if (row->state == QLOG_STATE_LEASED)
		standing.visible_at = row->leased_at + row->lease_us;
	else if (row->visible_at == 0)
		standing.visible_at = PG_INT64_MAX;
	return standing;
}

int64
qlog_pgmq_due(TimestampTz at)
{
	return TIMESTAMP_IS_NOBEGIN(at) ? 1 : Min(Max(qlog_unix_us(at), 1), QC_NEVER - 1);
}

void
qlog_pgmq_refuse_null_vt(void)
{
	ereport(ERROR,
			(errcode(ERRCODE_NOT_NULL_VIOLATION),
			 errmsg("the visibility time of a message must not be null"),
			 errhint("Give 0 for a message that is visible at once.")));
}

TimestampTz
qlog_pgmq_time(FunctionCallInfo fcinfo, int n, Oid type)
{
	if (PG_ARGISNULL(n))
		qlog_pgmq_refuse_null_vt();
	return type == INT4OID ? qlog_timestamptz(qlog_now() + PG_GETARG_INT32(n) * QC_SECOND) : PG_GETARG_TIMESTAMPTZ(n);
}

PgmqIds
qlog_pgmq_ids(NullableDatum value, bool array)
{
	Datum	   *values = &value.value;
	bool	   *nulls = &value.isnull;
	int			count = 1;
	uint32		n = 0;
	PgmqIds		ids = {0};

	if (array && !value.isnull)
		deconstruct_array(DatumGetArrayTypeP(value.value), INT8OID, sizeof(int64), FLOAT8PASSBYVAL, TYPALIGN_DOUBLE,
						  &values, &nulls, &count);
	ids.numbers = palloc((Size) count * sizeof(uint64));
	for (int i = 0; i < count; i++)
		if (!nulls[i] && DatumGetInt64(values[i]) > 0)
			ids.numbers[n++] = (uint64) DatumGetInt64(values[i]);
	qsort(ids.numbers, n, sizeof(uint64), qc_compare_u64);
	for (uint32 i = 0; i < n; i++)
		if (ids.n == 0 || ids.numbers[ids.n - 1] != ids.numbers[i])
			ids.numbers[ids.n++] = ids.numbers[i];
	return ids;
}

QlogBacklogFilter *
qlog_pgmq_filter(const PgmqQueue *queue, QlogHorizon horizon, uint32 states)
{
	static QlogName default_group = {"", 0};
	QlogBacklogFilter *filter = palloc(sizeof(QlogBacklogFilter));

	if (qlog_stage_purges(queue->queue.id, 0))
		states &= PGMQ_SURVIVE_PURGE;
	*filter = (QlogBacklogFilter) {.horizon = horizon, .states = states, .high = PG_INT64_MAX - 1};
	filter->groups = (QlogChoice) {.given = true, .n = 1, .values = &default_group};
	return filter;
}

QlogBacklog *
qlog_pgmq_scan_filtered(const PgmqQueue *queue, const QlogBacklogFilter *filter)
{
	QlogListed *listed = palloc(sizeof(QlogListed));

	return qlog_list_get_to_read(queue->queue.id, listed) ? qlog_backlog_begin(listed, filter) : NULL;
}

QlogBacklog *
qlog_pgmq_scan(const PgmqQueue *queue, QlogHorizon horizon, QlogMvcc *snapshot, uint32 states, const PgmqIds *ids)
{
	QlogBacklogFilter *filter = qlog_pgmq_filter(queue, horizon, states);

	filter->snapshot = snapshot;
	if (ids != NULL)
	{
		filter->ids = (QlogChoice) {.given = true, .n = ids->n};
		filter->numbers = ids->numbers;
	}
	return qlog_pgmq_scan_filtered(queue, filter);
}

QlogBacklog *
qlog_pgmq_scan_page(const PgmqQueue *queue, QlogHorizon horizon, QlogMvcc *snapshot, QlogPage *page)
{
	QlogBacklogFilter *filter = qlog_pgmq_filter(queue, horizon, PGMQ_STATES);

	filter->snapshot = snapshot;
	filter->page = page;
	return qlog_pgmq_scan_filtered(queue, filter);
}
