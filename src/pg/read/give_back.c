/*
 * give_back.c
 *		Deciding when a session returns its memory (give_back.h).
 */
#include "pg/read/give_back.h"

#include "pg/base/platform.h"
#include "pg/base/times.h"
#include "pg/read/fetch.h"
#include "pg/xact/stage.h"

#define LARGE_BYTES		((uint64) 64 * 1024)	/* staged or read by a large transaction */
#define SERIES_GAP_US	QC_SECOND	/* a longer pause ends a series */
#define STEADY_LENGTH	3		/* from this transaction of a series on, the memory is kept */

static int64 last_large_at;
static int	series_length;		/* counted up to STEADY_LENGTH */

void
qlog_give_back_memory(void)
{
	bool		is_large = qlog_stage_take_bytes() + qlog_fetch_take_bytes() >= LARGE_BYTES;
	int64		now;

	/* After a small transaction, there is something to return only if a series has kept it. */
	if (!is_large && series_length < STEADY_LENGTH)
		return;
	now = qlog_monotonic();
	if (now - last_large_at > SERIES_GAP_US)
		series_length = 0;
	if (is_large)
	{
		last_large_at = now;
		series_length = Min(series_length + 1, STEADY_LENGTH);
	}
	if (series_length == STEADY_LENGTH)
		return;
	qlog_stage_give_back();
	qlog_fetch_give_back();
	qlog_trim_memory();
}
