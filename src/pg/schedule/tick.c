/*
 * tick.c
 *		The row of one schedule, and the message of one tick.
 *
 * A schedule is a row of qlog_stored_schedules, and a tick is a time at which it pushes its
 * message.
 */
#include "pg/schedule/tick.h"

#include "utils/builtins.h"
#include "utils/json.h"
#include "utils/timestamp.h"
#include "utils/uuid.h"

#include "pg/base/compat.h"
#include "pg/catalog/tasks.h"
#include "pg/scan/backlog.h"
#include "pg/sql/push.h"

#define JSON_BLANKS " \t\r\n"

/* The columns in the order of QlogScheduleColumn, and their parameters. */
#define STATE "next_at, due_at, last_at, last_message_id, missed, held, paused"
#define STATE_VALUES "$4, $5, $6, $7, $8, $9, $10"
#define STATE_TYPES TIMESTAMPTZOID, TIMESTAMPTZOID, TIMESTAMPTZOID, UUIDOID, INT8OID, TEXTOID, BOOLOID
#define ALL STATE ", schedule, time_zone, catch_up, skip_unfinished, partition, payload, payload_bytes, headers, owner, stamp"
#define ALL_VALUES STATE_VALUES ", $11, $12, $13, $14, $15, $16, $17, $18, $19, $20"
#define ALL_TYPES STATE_TYPES, TEXTOID, TEXTOID, INTERVALOID, BOOLOID, TEXTOID, JSONOID, BYTEAOID, JSONOID, QLOG_TASK_ROLE, INT8OID
#define BY_KEY " WHERE queue = $2 AND name = $3"

/* A restore may have brought any values. Those that no later check would refuse are replaced here. */
static QlogTaskQuery lock_row = {
	.sql = "SELECT queue, name, CASE WHEN NOT paused THEN least(greatest(next_at, '2000-01-01 00:00+00'), '9999-01-01 00:00+00') END,"
	" due_at, last_at, last_message_id, missed, held, paused, schedule, coalesce(time_zone, 'UTC'), coalesce(catch_up, '0 s'),"
	" skip_unfinished, partition, payload, CASE WHEN payload IS NULL THEN coalesce(payload_bytes, '') END, headers, owner, stamp"
	" FROM @qlog_stored_schedules" BY_KEY " FOR NO KEY UPDATE",
	.types = {TEXTOID, TEXTOID}
};
static QlogTaskQuery insert_row = {
	.sql = "INSERT INTO @qlog_stored_schedules (queue, name, " ALL ") VALUES ($2, $3, " ALL_VALUES ") ON CONFLICT DO NOTHING",
	.types = {TEXTOID, TEXTOID, ALL_TYPES}
};
static QlogTaskQuery update_row = {
	.sql = "UPDATE @qlog_stored_schedules SET (" ALL ") = (" ALL_VALUES ")" BY_KEY,
	.types = {TEXTOID, TEXTOID, ALL_TYPES}
};
static QlogTaskQuery update_state = {
	.sql = "UPDATE @qlog_stored_schedules SET (" STATE ") = (" STATE_VALUES ")" BY_KEY,
	.types = {TEXTOID, TEXTOID, STATE_TYPES}
};

/*
 * Lock the row of the schedule with this queue and name, both text datums, and read it into
 * *schedule. Returns false if there is none.
 */
bool
qlog_schedule_lock(Datum queue, Datum name, QlogSchedule *schedule)
{
	const Datum key[] = {queue, name};
	QlogTaskRows rows = qlog_tasks_query(&lock_row, key, NULL);

	if (rows.count == 0)
		return false;
	memcpy(schedule->values, rows.values[0], sizeof(schedule->values));
	memcpy(schedule->nulls, rows.nulls[0], sizeof(schedule->nulls));
	return true;
}

/* Insert a schedule's row. Returns false if a row with its queue and name exists already. */
bool
qlog_schedule_insert(const QlogSchedule *schedule)
{
	return qlog_tasks_query(&insert_row, schedule->values, schedule->nulls).count > 0;
}

/* Write all columns of a schedule whose row the caller has locked. */
void
qlog_schedule_update(const QlogSchedule *schedule)
{
	(void) qlog_tasks_query(&update_row, schedule->values, schedule->nulls);
}

/* Write only the columns from next_at to paused, of a schedule whose row the caller has locked. */
void
qlog_schedule_update_state(const QlogSchedule *schedule)
{
	(void) qlog_tasks_query(&update_state, schedule->values, schedule->nulls);
}

/*
 * Add to the count of missed ticks in *schedule, and tell the server's log. `first` is the earliest
 * of them, and `why` a sentence. The caller writes the row.
 */
void
qlog_schedule_miss(QlogSchedule *schedule, TimestampTz first, int64 ticks, const char *why)
{
	if (ticks == 0)
		return;
	ereport(LOG,
			(errmsg_plural("schedule \"%s\" of queue \"%s\" skips %lld tick, of %s",
						   "schedule \"%s\" of queue \"%s\" skips %lld ticks, from %s on", ticks,
						   TextDatumGetCString(schedule->values[QLOG_SCHEDULE_NAME]),
						   TextDatumGetCString(schedule->values[QLOG_SCHEDULE_QUEUE]), (long long) ticks, timestamptz_to_str(first)),
			 errdetail_internal("%s", why),
			 errhint("schedule_run() pushes a tick now."),
			 errhidestmt(true)));
	qlog_schedule_put(schedule, QLOG_SCHEDULE_MISSED, Int64GetDatum(DatumGetInt64(schedule->values[QLOG_SCHEDULE_MISSED]) + ticks));
}

/*
 * Return the schedule's headers with the keys "schedule" and "tick" added. The JSON is edited as
 * text, because jsonb would change numbers and refuse some strings. The new keys come last, since
 * the last of two equal keys counts.
 */
static Datum
tick_headers(const QlogSchedule *schedule, TimestampTz tick)
{
	const char *own = schedule->nulls[QLOG_SCHEDULE_HEADERS] ? "{}" : TextDatumGetCString(schedule->values[QLOG_SCHEDULE_HEADERS]);
	pg_time_t	seconds = timestamptz_to_time_t(tick);
	char		in_utc[32];
	StringInfoData headers;

	if (own[strspn(own, JSON_BLANKS)] != '{')
		qlog_arg_invalid("headers", "The headers of a schedule must be a JSON object.");

	/* Copy the object without its closing brace. It needs a comma if it has a key. */
	initStringInfo(&headers);
	appendBinaryStringInfo(&headers, own, (int) (strrchr(own, '}') - own));
	appendStringInfo(&headers, "%s\"schedule\": ", strchr(own, '"') != NULL ? ", " : "");
	escape_json(&headers, TextDatumGetCString(schedule->values[QLOG_SCHEDULE_NAME]));
	(void) pg_strftime(in_utc, sizeof(in_utc), "%Y-%m-%dT%H:%M:%SZ", pg_gmtime(&seconds));
	appendStringInfo(&headers, ", \"tick\": \"%s\"}", in_utc);
	return CStringGetTextDatum(headers.data);
}

/* Return the column that has the schedule's payload: one is for JSON, and the other for bytes. */
static QlogScheduleColumn
tick_payload_column(const QlogSchedule *schedule)
{
	return schedule->nulls[QLOG_SCHEDULE_PAYLOAD] ? QLOG_SCHEDULE_PAYLOAD_BYTES : QLOG_SCHEDULE_PAYLOAD;
}

/*
 * Raise the error that a push would raise for the schedule's partition, headers or payload size,
 * without pushing anything.
 */
void
qlog_tick_check(const QlogSchedule *schedule)
{
	QlogPayload payload = {.len = VARSIZE_ANY_EXHDR(DatumGetByteaPP(schedule->values[tick_payload_column(schedule)]))};

	if (!schedule->nulls[QLOG_SCHEDULE_PARTITION])
		(void) qlog_partition_name(schedule->values[QLOG_SCHEDULE_PARTITION]);

	/* The time of the tick does not matter for these checks. */
	qlog_payload_headers(&payload, tick_headers(schedule, 0));
	(void) qlog_payload_priority(&payload);
	qlog_payload_check_size(&payload);
}

/*
 * Push the schedule's message for this tick as the current role, and note the tick and the
 * message's id in *schedule. The caller writes the row.
 */
void
qlog_tick_push(QlogSchedule *schedule, TimestampTz tick)
{
	QlogScheduleColumn payload = tick_payload_column(schedule);
	NullableDatum args[QLOG_PUSH_ARGS];
	pg_uuid_t  *id = palloc(sizeof(pg_uuid_t));
	QlogQueue	queue;

	/* Build the arguments of queue_push(). Those that a schedule does not have are NULL. */
	for (int i = 0; i < QLOG_PUSH_ARGS; i++)
		args[i] = (NullableDatum) {.isnull = true};
	args[QLOG_PUSH_QUEUE] = (NullableDatum) {.value = schedule->values[QLOG_SCHEDULE_QUEUE]};
	args[QLOG_PUSH_PAYLOAD] = (NullableDatum) {.value = schedule->values[payload]};
	args[QLOG_PUSH_PARTITION] = (NullableDatum) {schedule->values[QLOG_SCHEDULE_PARTITION], schedule->nulls[QLOG_SCHEDULE_PARTITION]};
	args[QLOG_PUSH_HEADERS] = (NullableDatum) {.value = tick_headers(schedule, tick)};

	/* Raise an error for a missing queue, which the push might otherwise create. */
	qlog_queue_require(qlog_queue_name(schedule->values[QLOG_SCHEDULE_QUEUE]), &queue);
	(void) qlog_push_args(args, payload == QLOG_SCHEDULE_PAYLOAD ? JSONOID : BYTEAOID, NULL, NULL, id->data);
	qlog_schedule_put(schedule, QLOG_SCHEDULE_LAST_AT, TimestampTzGetDatum(tick));
	qlog_schedule_put(schedule, QLOG_SCHEDULE_LAST_MESSAGE_ID, UUIDPGetDatum(id));
}

/*
 * For the option skip_unfinished: has some consumer group yet to finish the message of the
 * schedule's last tick? This searches the queue's backlog for the message's id. A dead letter
 * counts as finished.
 */
bool
qlog_tick_is_unfinished(const QlogSchedule *schedule, const QlogQueue *queue)
{
	QlogName	id = {DatumGetPointer(schedule->values[QLOG_SCHEDULE_LAST_MESSAGE_ID]), UUID_LEN};
	QlogBacklogFilter filter = {.states = QLOG_IN_PARTITIONS, .ids = {.given = true, .n = 1, .values = &id}};
	QlogListed	listed;

	if (schedule->nulls[QLOG_SCHEDULE_LAST_MESSAGE_ID] || !qlog_list_get(queue->id, &listed))
		return false;
	return qlog_backlog_next(qlog_backlog_begin(&listed, &filter)) != NULL;
}
