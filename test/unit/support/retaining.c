/*
 * retaining.c
 *		The machine and the helpers that the tests of retention share.
 */
#include "retaining.h"
#include "portrait.h"

#include <stdlib.h>

Machine		m;

void
retaining_begin(void)
{
	machine_begin(&m);
	machine_queue(&m, 1, NULL);
}

void
retaining_end(void)
{
	CHECK(portrait_counts(m.st));
	machine_end(&m);
}

QcPartition *
partition_of(uint64_t id)
{
	return qc_partition_by_id(m.st, id);
}

QcQueue *
queue_of(uint64_t id)
{
	return qc_queue_by_id(m.st, id);
}

void
remove_below(uint64_t id, uint64_t start, uint64_t unread)
{
	QcWatermark effect = {.queue = 1};
	QcWatermarkItem item = {.partition = id, .start = start, .unread = unread};

	machine_op_effect(&m, QC_EFFECT_WATERMARK, &effect, &item, sizeof(item), 1);
	(void) machine_log(&m, 0, true, NULL);
}

void
expect_stored(void)
{
	char	   *before = portrait(m.st);
	char	   *after;

	machine_reload(&m);
	after = portrait(m.st);
	CHECK(portrait_same(after, before, "after a checkpoint"));
	CHECK(portrait_counts(m.st));
	free(before);
	free(after);
}
