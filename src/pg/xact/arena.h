/*
 * arena.h
 *		The backend memory of staged work: a context for lists, and arenas for bytes.
 *
 * An arena is a row of chunks that is filled from the front and cut from the back.
 * Its bytes never move, and consecutive requests lie side by side as long as the chunk has room.
 */
#ifndef QLOG_XACT_ARENA_H
#define QLOG_XACT_ARENA_H

#include "postgres.h"

/* Memory that lives until the end of the transaction, made at first use. */
extern MemoryContext qlog_stage_context(void);

/* The transaction has ended: empty that context. */
extern void qlog_stage_context_reset(void);

/* The head of a chunk; its bytes follow. */
typedef struct QlogChunk
{
	struct QlogChunk *previous;
	size_t		size;
	size_t		used;
} QlogChunk;

#define QLOG_CHUNK_BYTES(chunk) ((uint8 *) ((chunk) + 1))

/* An empty arena is {NULL, first_size}. */
typedef struct QlogArena
{
	QlogChunk  *top;
	size_t		first_size;		/* of the first chunk, in bytes */
} QlogArena;

/* A place to which an arena can be cut back; {NULL, 0} is its beginning. */
typedef struct QlogArenaMark
{
	QlogChunk  *chunk;
	size_t		used;
} QlogArenaMark;

/* Put a chunk with room for size bytes on top.  Returns NULL if there is no memory. */
extern QlogChunk *qlog_arena_grow(QlogArena *arena, size_t size);

/* Free everything that was taken after the mark. */
extern void qlog_arena_cut(QlogArena *arena, QlogArenaMark mark);

/* Empty the arena.  Earlier marks become invalid. */
extern void qlog_arena_reset(QlogArena *arena);

/* Could size bytes be put directly behind `end`? */
static inline bool
qlog_arena_follows(const QlogArena *arena, const uint8 *end, size_t size)
{
	const QlogChunk *top = arena->top;

	return top != NULL && end == QLOG_CHUNK_BYTES(top) + top->used && size <= top->size - top->used;
}

/* Take size bytes, not aligned.  Returns NULL if there is no memory. */
static inline uint8 *
qlog_arena_try(QlogArena *arena, size_t size)
{
	QlogChunk  *top = arena->top;
	uint8	   *bytes;

	if (top == NULL || size > top->size - top->used)
		top = qlog_arena_grow(arena, size);
	if (top == NULL)
		return NULL;
	bytes = QLOG_CHUNK_BYTES(top) + top->used;
	top->used += size;
	return bytes;
}

/* The same, but a lack of memory raises 53200. */
static inline uint8 *
qlog_arena_take(QlogArena *arena, size_t size)
{
	uint8	   *bytes = qlog_arena_try(arena, size);

	if (bytes == NULL)
		ereport(ERROR,
				(errcode(ERRCODE_OUT_OF_MEMORY),
				 errmsg("out of memory"),
				 errdetail("Queue work of the transaction needs %zu bytes more.", size)));
	return bytes;
}

/* The present end of the arena. */
static inline QlogArenaMark
qlog_arena_mark(const QlogArena *arena)
{
	QlogArenaMark mark = {arena->top, arena->top == NULL ? 0 : arena->top->used};

	return mark;
}

#endif							/* QLOG_XACT_ARENA_H */
