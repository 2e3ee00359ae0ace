/*
 * due.c
 *		What a database's process does for schedules and for the extension qlog_jobs.
 */
#include "pg/schedule/due.h"

TimestampTz
qlog_due_work(void)
{
	return DT_NOEND;
}
