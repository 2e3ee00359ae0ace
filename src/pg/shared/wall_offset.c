/*
 * wall_offset.c
 *		The shared difference between the two clocks (wall_offset.h).
 */
#include "pg/shared/wall_offset.h"

#include "port/atomics.h"

#include "pg/base/times.h"

#define SLACK_US 100			/* by which the shared value may be off */

static pg_atomic_uint64 *shared;

Size
qlog_wall_offset_size(void)
{
	return sizeof(*shared);
}

void
qlog_wall_offset_init(void *block, bool fresh)
{
	shared = block;
	if (fresh)
		pg_atomic_init_u64(shared, 0);
}

int64
qlog_wall_offset(void)
{
	int64		known = (int64) pg_atomic_read_u64(shared);
	int64		before = qlog_monotonic();
	int64		wall = qlog_now();
	int64		after = qlog_monotonic();

	/*
	 * The true difference lies between these two, even if the process has lost its processor
	 * meanwhile.
	 */
	if (known >= wall - after - SLACK_US && known <= wall - before + SLACK_US)
		return known;
	pg_atomic_write_u64(shared, (uint64) (wall - after));
	return wall - after;
}
