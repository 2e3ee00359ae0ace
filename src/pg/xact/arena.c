/*
 * arena.c
 *		The memory of staged work: its context, and the chunks of arenas.
 */
#include "pg/xact/arena.h"

#include "utils/memutils.h"

#define CONTEXT_SIZE	32768	/* kept between transactions */
#define CHUNK_MAX		(1024 * 1024)
#define CHUNK_KEPT		(256 * 1024)	/* the largest chunk that outlives a reset */

static MemoryContext arena_context; /* of all chunks, made with the first one */
static MemoryContext context;
static bool context_used;

MemoryContext
qlog_stage_context(void)
{
	if (context == NULL)
		context = AllocSetContextCreate(TopMemoryContext, "qlog transaction", 0, CONTEXT_SIZE,
										ALLOCSET_DEFAULT_MAXSIZE);
	context_used = true;
	return context;
}

void
qlog_stage_context_reset(void)
{
	if (context_used)
		MemoryContextReset(context);
	context_used = false;
}

/* Chunks double in size up to CHUNK_MAX; a larger request gets a chunk of its own size. */
QlogChunk *
qlog_arena_grow(QlogArena *arena, size_t size)
{
	QlogChunk  *top = arena->top;
	size_t		next = top == NULL ? arena->first_size : Min(top->size * 2, CHUNK_MAX);
	QlogChunk  *chunk;

	/* Raises at most for the first operation ever staged, never for a plan. */
	if (arena_context == NULL)
		arena_context = AllocSetContextCreate(TopMemoryContext, "qlog staged", ALLOCSET_SMALL_SIZES);
	next = Max(next, size);
	chunk = MemoryContextAllocExtended(arena_context, sizeof(QlogChunk) + next,
									   MCXT_ALLOC_HUGE | MCXT_ALLOC_NO_OOM);
	if (chunk == NULL)
		return NULL;
	chunk->previous = top;
	chunk->size = next;
	chunk->used = 0;
	arena->top = chunk;
	return chunk;
}

void
qlog_arena_cut(QlogArena *arena, QlogArenaMark mark)
{
	while (arena->top != mark.chunk)
	{
		QlogChunk  *chunk = arena->top;

		arena->top = chunk->previous;
		pfree(chunk);
	}
	if (mark.chunk != NULL)
		mark.chunk->used = mark.used;
}

/*
 * Keep the newest chunk that is not too large. Blocks of this size would otherwise go back to the
 * kernel, and come from it page by page, with every transaction.
 */
void
qlog_arena_reset(QlogArena *arena)
{
	while (arena->top != NULL && (arena->top->previous != NULL || arena->top->size > CHUNK_KEPT))
	{
		QlogChunk  *chunk = arena->top;
		QlogChunk  *previous = chunk->previous;

		if (previous != NULL && chunk->size <= CHUNK_KEPT)
		{
			chunk->previous = previous->previous;
			pfree(previous);
			continue;
		}
		arena->top = previous;
		pfree(chunk);
	}
	if (arena->top != NULL)
		arena->top->used = 0;
}
