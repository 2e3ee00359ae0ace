/*
 * row_codec.h
 *		Rows in a block.
 *
 * Each row has a word with the second half of its id. A word with its dedup hash follows, if it has one. The body has
 * the rest, in varints and strings (varint.h). A row is a byte of flags, the parts that these announce, and its id:
 *
 *		1	an event: the number of its source; the source, if that number is new in the block; the signed difference to the
 *			time of the previous event; 0, or 1 plus the time since the pop; the text, if it had one; for a removal, the number of its jobs;
 *			for a traced row, the lease, the position plus one, and a string with the trace id and the span id
 *		2	the partition
 *		4	the attempt
 *		8	there is a dedup hash
 *			the signed difference to the first half of the previous id, which is read as a big-endian number
 *
 * A part that is left out is that of the previous row. A source is what many events have in common: the bytes kind, flags
 * and cause, the queue, the role, the worker and the group. That of a traced row goes on with the role, the process id, the
 * application and the address of the session that acted.
 */
#ifndef QC_PAST_ROW_CODEC_H
#define QC_PAST_ROW_CODEC_H

#include "core/past/blocks.h"
#include "core/past/row.h"

#define QC_PAST_SOURCES_MAX 1024	/* of a block */

/* A source in the body of a builder. */
typedef struct QcPastSource
{
	uint32_t	at;
	uint16_t	len;			/* 0 marks a free slot */
	uint16_t	number;
} QcPastSource;

/* A block in the making. It begins as zeros, apart from `keeps_texts`. */
typedef struct QcPastBuilder
{
	bool		keeps_texts;
	QcPastBlock block;
	uint32_t	nsources;

	/* Of the previous row. */
	int64_t		at;
	uint64_t	id_head;
	uint32_t	attempt;
	QcStr		partition;		/* in the body */

	QcPastSource sources[2 * QC_PAST_SOURCES_MAX];	/* by their hash */
	uint8_t		words[8 * QC_PAST_WORDS_MAX];
	uint8_t		body[QC_PAST_BODY_MAX];
} QcPastBuilder;

/* Add a row, and return whether the block has room for another. If not, the caller must finish it. */
extern bool qc_past_builder_add(QcPastBuilder *builder, const QcPastRow *row);

/* Encode the block as qc_past_block_put does, and empty the builder. Returns 0 if it has no rows. */
extern uint32_t qc_past_builder_finish(QcPastBuilder *builder, uint8_t *out);

/* Visit the rows of an unpacked block. Returns false if it is malformed, after the rows before that place. */
extern bool qc_past_rows_visit(const QcPastBlock *block, QcPastVisitor visit, void *context);

/* Who skims a block. An event comes without the fields of a job. The keys of ids and dedup ids are the words of the block. */
typedef struct QcPastSkimmer
{
	void		(*event) (void *context, const QcPastRow *event, uint32_t nrows);
	void		(*partition) (void *context, QcStr name);	/* at each change; may be NULL */
	void	   *context;
} QcPastSkimmer;

/* Like qc_past_rows_visit, but several times quicker if the events have many rows. */
extern bool qc_past_rows_skim(const QcPastBlock *block, const QcPastSkimmer *skimmer);

#endif							/* QC_PAST_ROW_CODEC_H */
