/*
 * memory_stash.c
 *		A stash of one segment in memory, for tests that make its bytes by hand.
 */
#include "memory_stash.h"

#include <string.h>

static int
open_segment(void *context, const char *path, int flags, QcHandle *handle)
{
	(void) context, (void) path, (void) flags;
	*handle = 0;
	return 0;
}

static void
close_segment(void *context, QcHandle handle)
{
	(void) context, (void) handle;
}

static int
read_segment(void *context, QcHandle handle, void *buf, size_t len, uint64_t position, size_t *done)
{
	const QcIoSlice *all = context;

	(void) handle;
	*done = len < all->len - position ? len : all->len - position;
	memcpy(buf, (const uint8_t *) all->bytes + position, *done);
	return 0;
}

static int
measure_segment(void *context, QcHandle handle, uint64_t *size)
{
	(void) handle;
	*size = ((const QcIoSlice *) context)->len;
	return 0;
}

static int
list_segment(void *context, const char *path, QcNameVisitor visit, void *visit_context)
{
	(void) context, (void) path;
	(void) visit(visit_context, strchr(FIRST_SEGMENT, '/') + 1, false);
	return 0;
}

const QcIo *
memory_stash(const uint8_t *bytes, size_t len)
{
	static QcIoSlice all;
	static const QcIo io = {.context = &all, .open = open_segment, .close = close_segment, .read = read_segment,
		.size = measure_segment, .list = list_segment};

	all = (QcIoSlice) {bytes, len};
	return &io;
}
