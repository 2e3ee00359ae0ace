/*
 * row_format.c
 *		The types and the words of the dumped rows (row_format.h).
 */
#include "pg/dump/row_format.h"

#include "catalog/pg_type.h"
#include "nodes/value.h"

#include "core/format/effect.h"

static const Oid column_types[QLOG_DUMP_COLUMNS] = {
	[QLOG_DUMP_KIND] = TEXTOID,
	[QLOG_DUMP_QUEUE] = TEXTOID,
	[QLOG_DUMP_ORDINAL] = INT8OID,
	[QLOG_DUMP_MESSAGE_ID] = UUIDOID,
	[QLOG_DUMP_PARTITION] = TEXTOID,
	[QLOG_DUMP_STATE] = TEXTOID,
	[QLOG_DUMP_GROUPS] = JSONOID,
	[QLOG_DUMP_PUSHED_AT] = TIMESTAMPTZOID,
	[QLOG_DUMP_DELIVER_AT] = TIMESTAMPTZOID,
	[QLOG_DUMP_EXPIRES_AT] = TIMESTAMPTZOID,
	[QLOG_DUMP_DEDUP_ID] = TEXTOID,
	[QLOG_DUMP_HEADERS] = JSONOID,
	[QLOG_DUMP_PAYLOAD] = JSONOID,
	[QLOG_DUMP_PAYLOAD_BYTES] = BYTEAOID,
	[QLOG_DUMP_DETAILS] = JSONOID
};

/* For the errors of a restore. */
static const char *const column_names[QLOG_DUMP_COLUMNS] = {
	"kind", "queue", "ordinal", "message_id", "partition", "state", "groups", "pushed_at", "deliver_at", "expires_at", "dedup_id",
	"headers", "payload", "payload_bytes", "details"
};

static const char *const failure_words[] = {
	[QC_DEAD_REJECTED] = "rejected",
	[QC_DEAD_NACKED] = "nacked",
	[QC_DEAD_ABORTED] = "rolled_back",
	[QC_DEAD_EXPIRED] = "lease_expired",
	[QC_DEAD_LOST] = "crash",
	[QC_DEAD_UNREADABLE] = "unreadable",
	[QC_DEAD_CONFLICT] = "conflict",
	[QC_DEAD_BROKEN] = "interrupted",
	[QC_DEAD_LASTING] = "lasting_conflict",
	[QC_DEAD_REFUSED] = "refused"
};

bool
qlog_dump_has_columns(TupleDesc columns, bool as_text)
{
	if (columns->natts != QLOG_DUMP_COLUMNS)
		return false;
	for (int i = 0; i < QLOG_DUMP_COLUMNS; i++)
	{
		if (TupleDescAttr(columns, i)->atttypid != (as_text ? TEXTOID : column_types[i]))
			return false;
	}
	return true;
}

TupleDesc
qlog_dump_typed_columns(void)
{
	List	   *names = NIL;
	List	   *types = NIL;
	List	   *modifiers = NIL;
	List	   *collations = NIL;

	for (int i = 0; i < QLOG_DUMP_COLUMNS; i++)
	{
		names = lappend(names, makeString(pstrdup(column_names[i])));
		types = lappend_oid(types, column_types[i]);
		modifiers = lappend_int(modifiers, -1);
		collations = lappend_oid(collations, InvalidOid);
	}
	return BuildDescFromLists(names, types, modifiers, collations);
}

const char *
qlog_dump_failure_word(uint8 cause)
{
	return cause < lengthof(failure_words) ? failure_words[cause] : NULL;
}

uint8
qlog_dump_failure_of(const char *word)
{
	for (size_t cause = 1; cause < lengthof(failure_words); cause++)
	{
		if (strcmp(word, failure_words[cause]) == 0)
			return (uint8) cause;
	}
	return 0;
}
