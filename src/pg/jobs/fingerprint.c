/*
 * fingerprint.c
 *		The digest by which a job's records find its message after a restore.
 *
 * Digests are stored and dumped. They must equal those of the view _qlog_jobs.fingerprints, with
 * which a restore reads a whole queue.
 */
#include "postgres.h"

#include "lib/stringinfo.h"
#include "utils/uuid.h"

#include "pg/base/row.h"
#include "pg/scan/backlog.h"
#include "pg/shared/gate.h"

PG_FUNCTION_INFO_V1(qlog_jobs_fingerprint);

static Datum
fingerprint_sha256(const void *bytes, size_t len)
{
	return DirectFunctionCall1(sha256_bytea, qlog_text_datum(bytes, len));
}

/* Append a field, quoted as in the text of a row. */
static void
fingerprint_append(StringInfo row, const void *bytes, size_t len)
{
	const char *field = pnstrdup(len > 0 ? bytes : "", len);
	bool		is_quoted = len == 0 || strpbrk(field, "\"\\(), \t\n\v\f\r") != NULL;

	if (is_quoted)
		appendStringInfoChar(row, '"');
	for (const char *c = field; *c != '\0'; c++)
	{
		if (*c == '"' || *c == '\\')
			appendStringInfoCharMacro(row, *c);
		appendStringInfoCharMacro(row, *c);
	}
	if (is_quoted)
		appendStringInfoChar(row, '"');
}

/* Digest the row of the JSON payload, the digest of a binary one, the partition, the headers and the dedup id. */
static Datum
fingerprint_of_message(const QlogBacklogRow *found)
{
	const QcMessage *message = &found->message;
	bool		has_content = !found->lost;
	bool		is_binary = has_content && (message->flags & QC_FRAME_BINARY) != 0;
	StringInfo	row = makeStringInfo();

	appendStringInfoChar(row, '(');
	if (has_content && !is_binary)
		fingerprint_append(row, message->data, message->data_len);
	appendStringInfoChar(row, ',');
	if (is_binary)
	{
		Datum		digest = fingerprint_sha256(message->data, message->data_len);

		appendStringInfoString(row, TextDatumGetCString(DirectFunctionCall2(binary_encode, digest, CStringGetTextDatum("hex"))));
	}
	appendStringInfoChar(row, ',');
	if (found->partition.text !=NULL)
		fingerprint_append(row, found->partition.text, found->partition.len);
	appendStringInfoChar(row, ',');
	if (has_content && (message->flags & QC_FRAME_HEADERS) != 0)
		fingerprint_append(row, message->headers, message->headers_len);
	appendStringInfoChar(row, ',');
	if (has_content && message->dedup_len > 0)
		fingerprint_append(row, message->dedup_id, message->dedup_len);
	appendStringInfoChar(row, ')');
	return fingerprint_sha256(row->data, (size_t) row->len);
}

/*
 * SQL function _qlog_jobs.fingerprint_of(of_queue, id). Returns NULL if the queue has no such
 * message. It checks no privilege, because the extension keeps it closed.
 */
Datum
qlog_jobs_fingerprint(PG_FUNCTION_ARGS)
{
	QlogName	id = {(const char *) PG_GETARG_UUID_P(1)->data, UUID_LEN};
	QlogBacklogFilter filter = {.states = QLOG_ALL_STATES, .ids = {true, 1, &id}, .high = PG_INT64_MAX - 1};
	QlogListed	queue;
	const QlogBacklogRow *found;

	qlog_enter_read();
	if (!qlog_list_get((uint64) PG_GETARG_INT64(0), &queue))
		PG_RETURN_NULL();
	filter.horizon = qlog_stage_horizon(InvalidCommandId);
	found = qlog_backlog_next(qlog_backlog_begin(&queue, &filter));
	if (found == NULL)
		PG_RETURN_NULL();
	return fingerprint_of_message(found);
}
