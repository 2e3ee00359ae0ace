/*
 * search.c
 *		Searching the buffer and the files (search.h).
 *
 * The files are read from the newest to the oldest, so that a search with a limit can stop early. The matching rows go into
 * a sort, and so do their copies in the files of texts. Each copy comes out just before its row.
 */
#include "pg/past/search.h"

#include "catalog/pg_operator_d.h"
#include "catalog/pg_type_d.h"
#include "executor/executor.h"
#include "miscadmin.h"
#include "nodes/makefuncs.h"
#include "utils/tuplesort.h"

#include "pg/base/compat.h"

#define TIMES_FIRST		64
#define TEXT_TRIES		3
#define ROW_STRINGS		6

/* The beginning of a sorted value. Its bytes compare in the order that is wanted. */
typedef struct FoundKey
{
	uint8		at[8];
	uint8		id[QC_ID_SIZE];
	uint8		kind;
	uint8		scope[8];		/* a hash of the queue and the group */
	bool		is_row;			/* and not the copy with its text */
} FoundKey;

/* One search. */
typedef struct PastSearch
{
	const QlogPastSnapshot *snapshot;
	QlogPastQuery query;		/* `since` rises as soon as enough newer rows are known */
	Tuplesortstate *sort;
	TupleTableSlot *slot;
	bool		is_in_texts;
	uint64		nrows;			/* in the sort */
	bool		lacks_texts;	/* one of them needs a text from the files */

	/* With a limit: the times of at least so many of the newest rows. */
	int64	   *times;
	uint64		ntimes;
	uint64		times_room;
} PastSearch;

/* ---- the sort ---- */

/* List the strings of a row. A value in the sort is a key, the row up to its trace unless it is traced, and these. */
static void
past_list_strings(QcPastRow *row, QcStr *strings[ROW_STRINGS])
{
	QcStr	   *all[ROW_STRINGS] = {&row->worker, &row->group, &row->text, &row->partition, &row->trace.application, &row->trace.client};

	memcpy(strings, all, sizeof(all));
}

static Size
past_row_size(uint8 flags)
{
	return (flags & QC_PAST_TRACED) ? sizeof(QcPastRow) : offsetof(QcPastRow, trace);
}

static void
past_begin_sort(PastSearch *search)
{
	TupleDesc	type = ExecTypeFromExprList(list_make1(makeNullConst(BYTEAOID, -1, InvalidOid)));

	search->sort = tuplesort_begin_heap(type, 1, &(AttrNumber) {1}, &(Oid) {ByteaLessOperator}, &(Oid) {InvalidOid}, &(bool) {false},
										work_mem, NULL, TUPLESORT_NONE);
	search->slot = MakeSingleTupleTableSlot(type, &TTSOpsMinimalTuple);
}

static void
past_put(PastSearch *search, QcPastRow row)
{
	alignas(8) char value[VARHDRSZ + sizeof(FoundKey) + sizeof(QcPastRow) + ROW_STRINGS * (Size) QC_PAST_NAME_MAX + QC_PAST_TEXT_MAX];
	FoundKey   *key = (FoundKey *) (value + VARHDRSZ);
	char	   *at = (char *) (key + 1);
	QcStr	   *strings[ROW_STRINGS];

	qc_store_u64(key->at, __builtin_bswap64((uint64) row.at));
	memcpy(key->id, row.id, QC_ID_SIZE);
	key->kind = row.kind;
	qc_store_u64(key->scope, row.queue + (row.group.len == 0 ? 0 : qc_past_key(row.group.bytes, row.group.len)));
	key->is_row = !search->is_in_texts;
	memcpy(at, &row, past_row_size(row.flags));
	at += past_row_size(row.flags);
	past_list_strings(&row, strings);
	for (int i = 0; i < ROW_STRINGS; at += strings[i++]->len)
	{
		if (strings[i]->len > 0)
			memcpy(at, strings[i]->bytes, strings[i]->len);
	}
	SET_VARSIZE(value, at - value);

	ExecClearTuple(search->slot);
	search->slot->tts_values[0] = PointerGetDatum(value);
	search->slot->tts_isnull[0] = false;
	tuplesort_puttupleslot(search->sort, ExecStoreVirtualTuple(search->slot));
	ExecClearTuple(search->slot);
}

/* Take the next value out of the sort. Returns its key, or NULL at the end. Both are valid until the next call. */
static const FoundKey *
past_get(PastSearch *search, QcPastRow *row)
{
	const FoundKey *key;
	const uint8 *at;
	QcStr	   *strings[ROW_STRINGS];
	bool		is_null;

	if (!tuplesort_gettupleslot(search->sort, true, false, search->slot, NULL))
		return NULL;
	key = (const FoundKey *) VARDATA_ANY(DatumGetByteaPP(slot_getattr(search->slot, 1, &is_null)));
	at = (const uint8 *) (key + 1);
	row->trace = (QcPastTrace) {0};
	memcpy(row, at, past_row_size(at[offsetof(QcPastRow, flags)]));
	at += past_row_size(row->flags);
	row->continues = false;
	past_list_strings(row, strings);
	for (int i = 0; i < ROW_STRINGS; at += strings[i++]->len)
		strings[i]->bytes = strings[i]->bytes == NULL ? NULL : at;
	return key;
}

/* Visit the sorted rows, each with the text of the copy before it. */
static void
past_visit_sorted(PastSearch *search, QcPastVisitor visit)
{
	uint64		surplus = search->query.limit != 0 && search->nrows > search->query.limit ? search->nrows - search->query.limit : 0;
	FoundKey	text_key = {0};
	uint8		text_bytes[QC_PAST_TEXT_MAX];
	QcStr		last_text = {0};
	QcPastRow	row;

	tuplesort_performsort(search->sort);
	for (const FoundKey *key; (key = past_get(search, &row)) != NULL;)
	{
		CHECK_FOR_INTERRUPTS();
		if (!key->is_row)
		{
			text_key = *key;
			last_text = (QcStr) {memcpy(text_bytes, row.text.bytes, row.text.len), row.text.len};
		}
		else if (surplus > 0)
			surplus--;
		else
		{
			if ((row.flags & QC_PAST_HAD_TEXT) && row.text.bytes == NULL && memcmp(key, &text_key, offsetof(FoundKey, is_row)) == 0)
				row.text = last_text;
			visit(search->query.context, &row);
		}
	}
	tuplesort_end(search->sort);
	ExecDropSingleTupleTableSlot(search->slot);
}

/* ---- the limit ---- */

static int
past_compare_newest_first(const void *a, const void *b)
{
	int64		x = *(const int64 *) a;
	int64		y = *(const int64 *) b;

	return (x < y) - (x > y);
}

/* If the limit is reached, stop looking for older rows. */
static void
past_raise_since(PastSearch *search)
{
	if (search->query.limit == 0 || search->ntimes < search->query.limit)
		return;
	qsort(search->times, search->ntimes, sizeof(int64), past_compare_newest_first);
	search->ntimes = search->query.limit;
	search->query.since = search->times[search->ntimes - 1];
}

static void
past_note_time(PastSearch *search, int64 at)
{
	if (search->ntimes == search->times_room)
		search->times = repalloc_huge(search->times, (search->times_room *= 2) * sizeof(int64));
	search->times[search->ntimes++] = at;
	if (search->ntimes == 2 * search->query.limit)
		past_raise_since(search);
}

/* ---- the rows ---- */

static bool
past_wants_event(const QlogPastQuery *query, uint8 kind, uint64 queue, int64 at)
{
	return (query->queue == 0 || queue == query->queue) && (query->kinds & QC_PAST_BIT(kind)) != 0 && at >= query->since && at < query->until;
}

static bool
past_matches(const QlogPastQuery *query, const QcPastRow *row)
{
	const QcStr *partition = &query->partition;

	if (query->id != NULL && memcmp(row->id, query->id, QC_ID_SIZE) != 0)
		return false;
	if (partition->bytes != NULL &&
		(row->partition.len != partition->len || row->partition.bytes == NULL || memcmp(row->partition.bytes, partition->bytes, partition->len) != 0))
		return false;
	return (query->dedup == 0 || row->dedup == query->dedup) && (row->flags & query->flags) == query->flags &&
		past_wants_event(query, row->kind, row->queue, row->at) &&
		(query->trace_id == NULL || memcmp(row->trace.context.trace_id, query->trace_id, QC_ID_SIZE) == 0);
}

/* QcPastVisitor: put a row into the sort if it matches. */
static void
past_consider(void *context, const QcPastRow *row)
{
	PastSearch *search = context;

	if (!past_matches(&search->query, row) || (search->is_in_texts && row->text.bytes == NULL) ||!search->query.accepts(search->query.context, row))
		return;
	past_put(search, *row);
	if (search->is_in_texts)
		return;
	search->nrows++;
	search->lacks_texts |= (row->flags & QC_PAST_HAD_TEXT) && row->text.bytes == NULL;
	if (search->query.limit != 0)
		past_note_time(search, row->at);
}

static bool
past_wants_record(void *context, const QlogRecord *record)
{
	return past_wants_event(&((PastSearch *) context)->query, record->kind, record->queue, record->at);
}

/* ---- the files ---- */

/* Does a file or a block with these times reach into the period? */
static bool
past_overlaps(const QlogPastQuery *query, int64 oldest, int64 newest)
{
	return newest >= query->since && oldest < query->until;
}

static bool
past_concerns_file(const QlogPastQuery *query, const QcPastFile *file)
{
	return !file->is_closed || (past_overlaps(query, file->oldest, file->newest) && (query->queue == 0 || (file->queues & qc_past_queue_bit(query->queue))));
}

uint64
qlog_past_key_of_jobs(const QlogPastQuery *query)
{
	if (query->id != NULL)
		return qc_past_id_tail(query->id);
	if (query->dedup != 0)
		return query->dedup;
	if (query->trace_id != NULL)
		return qc_past_key(query->trace_id, QC_ID_SIZE);
	return query->partition.len > 0 ? qc_past_key(query->partition.bytes, query->partition.len) : 0;
}

/* Many queues may use the same dedup ids or partitions, so the filter is asked for the queue too. */
static bool
past_may_match_in(const QlogPastQuery *query, const QcPastFile *file)
{
	uint64		key = qlog_past_key_of_jobs(query);

	if (file->series == QC_SERIES_TOTALS || (file->is_closed && (file->kinds & query->kinds & ~QC_PAST_HAS_TRACES) == 0))
		return false;
	if (file->is_closed && (query->flags & QC_PAST_TRACED) && (file->kinds & QC_PAST_HAS_TRACES) == 0)
		return false;
	return (key == 0 || qlog_filed_may_have(file, key)) && (query->queue == 0 || qlog_filed_may_have(file, query->queue));
}

/* A filter is made from the intact blocks, and the gap of the others is stored then. So later damage hides no key that it lacks. */
static bool
past_checks_file(const QlogPastQuery *query, const QcPastFile *file)
{
	return query->checks_files && (query->checked_key == 0 || (file->series != QC_SERIES_TOTALS && qlog_filed_may_have(file, query->checked_key)));
}

/* Are the words of a block enough to tell that it has no wanted row? A removal names no job, so its word is 0. */
static bool
past_rules_out_block(const QlogPastQuery *query, const QcPastBlock *block)
{
	if (query->id != NULL)
		return !qc_past_block_has_word(block, qc_past_id_tail(query->id));
	return (query->dedup != 0 || query->kinds == QC_PAST_REMOVALS) && !qc_past_block_has_word(block, query->dedup);
}

/* Returns false if a part of the file is missing. */
static bool
past_search_file(PastSearch *search, const QcPastFile *file)
{
	const QlogPastQuery *query = &search->query;
	bool		may_match;
	QlogFiled	filed;

	if (!past_concerns_file(query, file))
		return true;
	may_match = past_may_match_in(query, file);
	if (!may_match && !past_checks_file(query, file))
		return true;

	filed = qlog_filed_read(file, 0);
	for (uint32 i = may_match ? filed.nblocks : 0; i-- > 0;)
	{
		const QcPastBlock *block = &filed.blocks[i];

		if (past_overlaps(query, block->oldest, block->newest) && !past_rules_out_block(query, block))
			qlog_filed_visit(&filed, i, past_consider, search);
	}
	qlog_filed_end(&filed, search->snapshot->inventory);
	return !filed.is_damaged;
}

/* A text may move to a newer file meanwhile. So this takes a newer inventory, and again if a file goes. Finding a text twice is harmless. */
static void
past_search_texts(PastSearch *search)
{
	bool		has_moved = true;

	search->is_in_texts = true;
	for (int tries = 0; has_moved && tries < TEXT_TRIES; tries++)
	{
		QcPastInventory *inventory = qlog_archive_inventory(NULL);

		has_moved = false;
		for (const QcPastFile *file = inventory->files; file < inventory->files + inventory->nfiles; file++)
			has_moved |= file->series == QC_SERIES_TEXTS && !past_search_file(search, file) && qlog_past_file_has_gone(file);
		pfree(inventory);
	}
}

void
qlog_past_search(const QlogPastSnapshot *snapshot, const QlogPastQuery *query, QcPastVisitor visit)
{
	PastSearch	search = {.snapshot = snapshot, .query = *query, .times = palloc(TIMES_FIRST * sizeof(int64)), .times_room = TIMES_FIRST};

	search.query.since = Max(query->since, snapshot->horizon);
	past_begin_sort(&search);
	if (query->add_rows != nullptr)
		query->add_rows(query->context, past_consider, &search);
	qlog_past_snapshot_read(snapshot, (QlogBufferedReader) {.wants = past_wants_record, .visit = past_consider, .context = &search});
	for (uint32 i = snapshot->inventory->nfiles; i-- > 0;)
	{
		const QcPastFile *file = &snapshot->inventory->files[i];

		if (search.ntimes > query->limit || (search.ntimes == query->limit && search.nrows == query->limit))
			past_raise_since(&search);
		if (file->series != QC_SERIES_TEXTS)
			(void) past_search_file(&search, file);
	}
	past_raise_since(&search);
	if (search.lacks_texts)
		past_search_texts(&search);
	past_visit_sorted(&search, visit);
	pfree(search.times);
}
