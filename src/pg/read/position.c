/*
 * position.c
 *		Finding a position by time: binary search over the records of a partition.
 */
#include "pg/read/position.h"

#include "miscadmin.h"

#include "pg/log/flush.h"
#include "pg/base/times.h"
#include "pg/read/fetch.h"
#include "pg/shared/shmem.h"
#include "pg/files/sleepers.h"

#include "core/checkpoint/rouse.h"
#include "core/state/range.h"

int64
qlog_position_time(TimestampTz instant)
{
	if (TIMESTAMP_IS_NOBEGIN(instant))
		return PG_INT64_MIN;
	return TIMESTAMP_IS_NOEND(instant) ? PG_INT64_MAX : qlog_unix_us(instant);
}

/*
 * Note the place of the first message in [p, search->high); QC_END if there is none. Takes the state lock.
 */
static QcStatus
position_locate(const QlogPositionSearch *search, uint64 p, QcRef *hint, QlogLocation *loc)
{
	QcPartition *partition;
	QcStatus	status;

	qlog_lock_state_shared();
	status = qc_rouse_id(qlog_state, search->partition, NULL);
	partition = qc_resident_by_id(qlog_state, search->partition);
	p = partition == NULL ? search->high : qc_skip_aborted(qlog_state, partition, p);
	if (p < search->high)
		qlog_locate(partition, p, 0, hint, loc);
	qlog_unlock_state();
	return status != QC_OK || p < search->high ? status : QC_END;
}

/* Read the time of a message's push. Returns false if that is not possible. */
typedef bool (*PositionClock) (const QlogLocation *loc, int64 *time);

/*
 * PositionClock that checks the record, and raises for damage. A message that has gone is older
 * than all others.
 */
static bool
position_time_checked(const QlogLocation *loc, int64 *time)
{
	QcMessage	message;

	qlog_write(qlog_newest_seq());
	*time = qlog_fetch_if_there(loc, &message, time) ? qlog_told(*time) : PG_INT64_MIN;
	return true;
}

/* PositionClock that reads only the header of the record. */
static bool
position_time_of_header(const QlogLocation *loc, int64 *time)
{
	if (!qlog_fetch_time(loc, time))
		return false;
	*time = qlog_told(*time);
	return true;
}

/*
 * Narrow the search by the time of the first message from p on. Returns false if that time cannot
 * be read. No lock may be held.
 */
static bool
position_probe(QlogPositionSearch *search, uint64 p, QcRef *hint, PositionClock read_time)
{
	QlogLocation loc;
	int64		time;
	QcStatus	status;

	Assert(search->low <= p && p < search->high);
	Assert(!LWLockHeldByMe(&qlog_shared->state_lock));
	status = position_locate(search, p, hint, &loc);
	if (status == QC_END)
		search->high = p;
	else if (status != QC_OK || !read_time(&loc, &time))
		return false;
	else if (time < search->time)
		search->low = loc.position + 1;
	else
	{
		search->high = p;
		search->high_time = time;
	}
	return true;
}

uint64
qlog_position_at(uint64 partition, uint64 low, uint64 high, int64 time)
{
	QlogPositionSearch s = {.partition = partition, .time = time, .low = low, .high = high};

	while (s.low < s.high)
	{
		QcRef		hint = 0;

		CHECK_FOR_INTERRUPTS();
		if (position_probe(&s, s.low + (s.high - s.low) / 2, &hint, position_time_checked))
			continue;

		/* The partition could not be roused. This raises the reason, unless it has passed. */
		qlog_lock_state();
		(void) qlog_rouse_id(partition);
		qlog_unlock_state();
	}
	return s.low;
}

/* Take strides that double until one goes too far, then halve. */
bool
qlog_position_search_near(QlogPositionSearch *search)
{
	QcRef		hint = 0;
	uint64		stride = 1;
	bool		striding = true;

	while (search->low < search->high)
	{
		uint64		low = search->low;
		uint64		width = search->high - low;
		uint64		p = low + (striding ? Min(stride, width) - 1 : width / 2);

		if (!position_probe(search, p, &hint, position_time_of_header))
			return false;
		striding = striding && search->low > low;
		stride = Min(stride * 2, width);
	}
	return true;
}
