/*
 * row_codec.c
 *		Encoding and decoding the rows of a block (row_codec.h).
 */
#include "core/past/row_codec.h"

#include <assert.h>
#include <xxhash.h>

#include "core/past/varint.h"

#define HAS_EVENT		1
#define HAS_PARTITION	2
#define HAS_ATTEMPT		4
#define HAS_DEDUP		8

#define SOURCE_MAX	(3 + 4 * QC_VARINT_MAX + 4 * (2 + QC_PAST_NAME_MAX))
#define ROW_MAX		(SOURCE_MAX + 12 * QC_VARINT_MAX + QC_PAST_TEXT_MAX + QC_PAST_NAME_MAX + sizeof(QcTraceContext))

static uint64_t
codec_id_head(const uint8_t id[QC_ID_SIZE])
{
	return __builtin_bswap64(qc_load_u64(id));
}

static bool
codec_is_removal(const QcPastRow *row)
{
	return (QC_PAST_BIT(row->kind) & QC_PAST_REMOVALS) != 0;
}

/* ---- encoding ---- */

static uint8_t *
codec_put_source(uint8_t *at, const QcPastRow *row)
{
	assert(row->kind < QC_PAST_KINDS && row->worker.len <= QC_PAST_NAME_MAX && row->group.len <= QC_PAST_NAME_MAX);
	*at++ = row->kind;
	*at++ = row->flags;
	*at++ = row->cause;
	at = qc_varint_put(at, row->queue);
	at = qc_varint_put(at, row->role);
	at = qc_varint_put_str(at, row->worker);
	at = qc_varint_put_str(at, row->group);
	if ((row->flags & QC_PAST_TRACED) == 0)
		return at;
	assert(row->trace.application.len <= QC_PAST_NAME_MAX && row->trace.client.len <= QC_PAST_NAME_MAX);
	at = qc_varint_put(at, row->trace.role);
	at = qc_varint_put(at, row->trace.pid);
	at = qc_varint_put_str(at, row->trace.application);
	return qc_varint_put_str(at, row->trace.client);
}

/* Write the number of a row's source, and the source too if the block does not have it yet. */
static uint8_t *
codec_name_source(QcPastBuilder *b, uint8_t *at, const QcPastRow *row)
{
	uint8_t		bytes[SOURCE_MAX];
	size_t		len = (size_t) (codec_put_source(bytes, row) - bytes);
	QcPastSource *slot;

	assert(b->nsources < QC_PAST_SOURCES_MAX);
	for (uint64_t i = XXH3_64bits(bytes, len); (slot = &b->sources[i % (2 * QC_PAST_SOURCES_MAX)])->len != 0; i++)
	{
		if (slot->len == len && memcmp(b->body + slot->at, bytes, len) == 0)
			return qc_varint_put(at, slot->number);
	}
	at = qc_varint_put(at, b->nsources);
	*slot = (QcPastSource) {(uint32_t) (at - b->body), (uint16_t) len, (uint16_t) b->nsources++};
	memcpy(at, bytes, len);
	return at + len;
}

static uint8_t *
codec_put_event(QcPastBuilder *b, uint8_t *at, const QcPastRow *row)
{
	const QcTraceContext *context = &row->trace.context;

	/* A clock that was set back puts the pop after the event. */
	uint64_t	held = row->at > row->popped_at ? (uint64_t) row->at - (uint64_t) row->popped_at : 0;

	assert(row->text.len <= QC_PAST_TEXT_MAX);
	if (b->block.nwords == 0 || row->at < b->block.oldest)
		b->block.oldest = row->at;
	if (b->block.nwords == 0 || row->at > b->block.newest)
		b->block.newest = row->at;

	at = codec_name_source(b, at, row);
	at = qc_varint_put_signed(at, (uint64_t) row->at - (uint64_t) b->at);
	b->at = row->at;
	at = qc_varint_put(at, row->popped_at == 0 ? 0 : held + 1);
	if (row->flags & QC_PAST_HAD_TEXT)
		at = qc_varint_put_str(at, b->keeps_texts ? row->text : (QcStr) {0});
	if (codec_is_removal(row))
		at = qc_varint_put(at, row->removed);
	if ((row->flags & QC_PAST_TRACED) == 0)
		return at;
	at = qc_varint_put(at, row->trace.lease);
	at = qc_varint_put(at, row->trace.position);
	return qc_varint_put_str(at, (QcStr) {qc_trace_id_empty(context->trace_id, QC_ID_SIZE) ? NULL : (const uint8_t *) context, sizeof(*context)});
}

static bool
codec_is_same_str(QcStr a, QcStr b)
{
	return a.len == b.len && (a.bytes == NULL) == (b.bytes == NULL) && (a.len == 0 || memcmp(a.bytes, b.bytes, a.len) == 0);
}

bool
qc_past_builder_add(QcPastBuilder *b, const QcPastRow *row)
{
	uint8_t    *begin = b->body + b->block.body_len;
	uint8_t    *at = begin + 1;
	uint8_t		parts = 0;
	uint64_t	id_head = codec_id_head(row->id);

	if (!row->continues || b->block.nwords == 0)
	{
		parts |= HAS_EVENT;
		at = codec_put_event(b, at, row);
	}
	if (!codec_is_same_str(row->partition, b->partition))
	{
		assert(row->partition.len <= QC_PAST_NAME_MAX);
		parts |= HAS_PARTITION;
		at = qc_varint_put_str(at, row->partition);
		b->partition = (QcStr) {row->partition.bytes == NULL ? NULL : at - row->partition.len, row->partition.len};
	}
	if (row->attempt != b->attempt)
	{
		parts |= HAS_ATTEMPT;
		at = qc_varint_put(at, row->attempt);
		b->attempt = row->attempt;
	}
	at = qc_varint_put_signed(at, id_head - b->id_head);
	b->id_head = id_head;
	qc_store_u64(b->words + 8 * (size_t) b->block.nwords++, qc_past_id_tail(row->id));
	if (row->dedup != 0)
	{
		parts |= HAS_DEDUP;
		qc_store_u64(b->words + 8 * (size_t) b->block.nwords++, row->dedup);
	}
	*begin = parts;
	b->block.body_len = (uint32_t) (at - b->body);
	return b->block.body_len + ROW_MAX <= QC_PAST_BODY_MAX && b->block.nwords + 2 <= QC_PAST_WORDS_MAX && b->nsources < QC_PAST_SOURCES_MAX;
}

uint32_t
qc_past_builder_finish(QcPastBuilder *b, uint8_t *out)
{
	bool		keeps_texts = b->keeps_texts;
	uint32_t	size;

	if (b->block.nwords == 0)
		return 0;
	b->block.words = b->words;
	b->block.body = b->body;
	/* Texts stay as they are, so that a search of the files can show that they are erased. */
	size = qc_past_block_put(out, &b->block, !b->keeps_texts);
	memset(b, 0, offsetof(QcPastBuilder, words));
	b->keeps_texts = keeps_texts;
	return size;
}

/* ---- decoding ---- */

/* The walk through one block. */
typedef struct RowWalk
{
	QcReader	body;
	QcPastRow	row;
	uint64_t	source;			/* the number of the one in `row` */
	uint32_t	nsources;
	const uint8_t *sources[QC_PAST_SOURCES_MAX];
} RowWalk;

static void
codec_get_source(QcReader *r, QcPastRow *row)
{
	row->kind = qc_get_u8(r);
	row->flags = qc_get_u8(r);
	row->cause = qc_get_u8(r);
	row->queue = qc_varint_get(r);
	row->role = (uint32_t) qc_varint_get(r);
	row->worker = qc_varint_get_str(r, QC_PAST_NAME_MAX);
	row->group = qc_varint_get_str(r, QC_PAST_NAME_MAX);
	row->trace = (QcPastTrace) {0};
	r->bad |= row->kind >= QC_PAST_KINDS || ((row->flags & QC_PAST_LISTED) && qc_past_outcome(row->kind) == QC_OUTCOME_NONE);
	if ((row->flags & QC_PAST_TRACED) == 0)
		return;
	row->trace.role = (uint32_t) qc_varint_get(r);
	row->trace.pid = (uint32_t) qc_varint_get(r);
	row->trace.application = qc_varint_get_str(r, QC_PAST_NAME_MAX);
	row->trace.client = qc_varint_get_str(r, QC_PAST_NAME_MAX);
}

/* Read the number of a source, and fill the row from that source. */
static void
codec_follow_source(RowWalk *walk)
{
	uint64_t	number = qc_varint_get(&walk->body);

	if (number > walk->nsources || number >= QC_PAST_SOURCES_MAX)
		walk->body.bad = true;
	else if (number == walk->nsources)
	{
		walk->sources[walk->nsources++] = walk->body.at;
		codec_get_source(&walk->body, &walk->row);
	}
	else if (number != walk->source)
		codec_get_source(&(QcReader) {walk->sources[number], walk->body.end, false}, &walk->row);
	walk->source = number;
}

static void
codec_get_event(RowWalk *walk)
{
	QcReader   *r = &walk->body;
	QcPastRow  *row = &walk->row;
	uint64_t	held;
	QcStr		context;

	codec_follow_source(walk);
	if (r->bad)
		return;
	row->at = (int64_t) ((uint64_t) row->at + qc_varint_get_signed(r));
	held = qc_varint_get(r);
	row->popped_at = held == 0 ? 0 : (int64_t) ((uint64_t) row->at - (held - 1));
	row->text = (row->flags & QC_PAST_HAD_TEXT) ? qc_varint_get_str(r, QC_PAST_TEXT_MAX) : (QcStr) {0};
	row->removed = codec_is_removal(row) ? qc_varint_get(r) : 0;
	if ((row->flags & QC_PAST_TRACED) == 0)
		return;
	row->trace.lease = qc_varint_get(r);
	row->trace.position = qc_varint_get(r);
	context = qc_varint_get_str(r, sizeof(QcTraceContext));
	row->trace.context = (QcTraceContext) {0};
	if (context.len > 0)
		memcpy(&row->trace.context, context.bytes, context.len);
}

static void
codec_begin_walk(RowWalk *walk, const QcPastBlock *block)
{
	assert(block->stored_len == block->body_len);
	memset(walk, 0, offsetof(RowWalk, sources));
	qc_reader_init(&walk->body, block->body, block->body_len);
}

/* Read the parts of a row that its flags announce. Returns the difference to the previous id. */
static inline uint64_t
codec_get_parts(RowWalk *walk, uint8_t parts)
{
	if (parts & HAS_EVENT)
		codec_get_event(walk);
	if (parts & HAS_PARTITION)
		walk->row.partition = qc_varint_get_str(&walk->body, QC_PAST_NAME_MAX);
	if (parts & HAS_ATTEMPT)
		walk->row.attempt = (uint32_t) qc_varint_get(&walk->body);
	return qc_varint_get_signed(&walk->body);
}

bool
qc_past_rows_visit(const QcPastBlock *block, QcPastVisitor visit, void *context)
{
	RowWalk		walk;
	QcPastRow  *row = &walk.row;
	QcReader	words;
	uint64_t	id_head = 0;

	codec_begin_walk(&walk, block);
	qc_reader_init(&words, block->words, 8 * (size_t) block->nwords);
	while (qc_reader_left(&walk.body) > 0)
	{
		uint8_t		parts = *walk.body.at++;

		row->continues = (parts & HAS_EVENT) == 0;
		id_head += codec_get_parts(&walk, parts);
		qc_store_u64(row->id, __builtin_bswap64(id_head));
		qc_store_u64(row->id + 8, qc_get_u64(&words));
		row->dedup = (parts & HAS_DEDUP) ? qc_get_u64(&words) : 0;
		if (walk.body.bad || words.bad || walk.nsources == 0)
			return false;
		visit(context, row);
	}
	return qc_reader_left(&words) == 0;
}

bool
qc_past_rows_skim(const QcPastBlock *block, const QcPastSkimmer *skimmer)
{
	RowWalk		walk;
	uint32_t	nwords = 0;
	uint32_t	nrows = 0;		/* of the event in walk.row */
	bool		is_sound = true;

	codec_begin_walk(&walk, block);
	for (; qc_reader_left(&walk.body) > 0; nrows++)
	{
		uint8_t		parts = *walk.body.at++;

		if ((parts & HAS_EVENT) && nrows > 0)
		{
			skimmer->event(skimmer->context, &walk.row, nrows);
			nrows = 0;
		}
		(void) codec_get_parts(&walk, parts);
		nwords += (parts & HAS_DEDUP) ? 2 : 1;
		if (!(is_sound = !walk.body.bad && nwords <= block->nwords && walk.nsources > 0))
			break;
		if ((parts & HAS_PARTITION) && skimmer->partition != NULL)
			skimmer->partition(skimmer->context, walk.row.partition);
	}
	if (nrows > 0)
		skimmer->event(skimmer->context, &walk.row, nrows);
	return is_sound && nwords == block->nwords;
}
