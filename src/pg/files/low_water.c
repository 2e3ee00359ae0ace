/*
 * low_water.c
 *		Storing the low-water mark of the logs in the file FLOOR.
 */
#include "pg/files/low_water.h"

#include "pg/files/io.h"
#include "pg/shared/shmem.h"

#include "core/dir/dir.h"

QcStatus
qlog_low_water_raise(uint64 seq, QcError *err)
{
	uint64_t	old;
	QcStatus	status;

	Assert(!qlog_holds_state());
	LWLockAcquire(&qlog_shared->low_water_lock, LW_EXCLUSIVE);
	status = qc_dir_read_low_water(qlog_io(), &old, err);
	if (status == QC_OK && seq > old)
		status = qc_dir_write_low_water(qlog_io(), seq, err);
	LWLockRelease(&qlog_shared->low_water_lock);
	return status;
}
