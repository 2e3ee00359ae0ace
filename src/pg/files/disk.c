/*
 * disk.c
 *		Measuring the disks, and maintaining the reserve files.
 *
 * Each file system that holds a part of the data directory has one reserve, in the first of our
 * directories on it. The file's length is the only record of how much is left, and changes only
 * under the disk lock. If possible, its blocks are allocated without being written.
 */
#include "pg/files/disk.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include "miscadmin.h"
#include "storage/fd.h"

#include "core/dir/dir.h"
#include "pg/base/fault.h"
#include "pg/base/settings.h"
#include "pg/base/times.h"
#include "pg/shared/shmem.h"

#define MEASURE_EVERY_US		1000000 /* between two measurements */
#define PIECE		(1024 * 1024)	/* bytes of the reserve released at a time */

static bool entitled_here = false;

/* Where parts of the data directory lie. */
typedef enum Part
{
	PART_DATA,
	PART_JOURNAL,
	PART_CHECKPOINT,
	PARTS
} Part;

static const char *const part_settings[PARTS] = {"qlog.data_directory", "qlog.journal_directory",
"qlog.checkpoint_directory"};

/*
 * Checkpointer only: the state that it logged last, and the size to which it last filled all
 * reserves (-1 if it could not).
 */
static QlogDiskState logged_state = QLOG_DISK_OPEN;
static int64 refilled_size = -1;

/* Return the directory of a part, or "" for a site that lies inside the data directory. */
static const char *
disk_part_directory(Part part)
{
	return part == PART_DATA ? qlog_directory() :
		qlog_site(part == PART_JOURNAL ? QC_SITE_JOURNAL : QC_SITE_CHECKPOINT);
}

dev_t
qlog_disk_device(const char *path)
{
	char		at[MAXPGPATH];
	struct stat st;

	strlcpy(at, path, sizeof(at));
	while (stat(at, &st) != 0)
	{
		char	   *slash = strrchr(at, '/');

		if (slash == NULL || slash == at)
			return 0;
		*slash = '\0';
	}
	return st.st_dev;
}

/*
 * Return the part whose directory holds this device's reserve, or PARTS if none is on the device.
 */
static Part
disk_reserve_holder(dev_t device)
{
	Part		part = PART_DATA;

	while (part < PARTS && (disk_part_directory(part)[0] == '\0' || qlog_disk_device(disk_part_directory(part)) != device))
		part++;
	return part;
}

static bool
disk_holds_reserve(Part part)
{
	const char *directory = disk_part_directory(part);

	return directory[0] != '\0' && disk_reserve_holder(qlog_disk_device(directory)) == part;
}

static QlogDiskState
disk_get_state(void)
{
	return (QlogDiskState) pg_atomic_read_u32(&qlog_shared->disk_state);
}

/* Change the state, and wake the checkpointer to log a change. The caller holds the disk lock. */
static void
disk_set_state(QlogDiskState state)
{
	Assert(LWLockHeldByMe(&qlog_shared->disk_lock));
	if (pg_atomic_exchange_u32(&qlog_shared->disk_state, (uint32) state) != (uint32) state)
		qlog_worker_wake(QLOG_WORKER_CHECKPOINTER);
}

bool
qlog_disk_is_full(int error)
{
	return error == ENOSPC || error == EDQUOT;
}

bool
qlog_disk_entitle(bool entitled)
{
	bool		before = entitled_here;

	entitled_here = entitled;
	return before;
}

/* The space on one file system, in bytes. */
typedef struct Measure
{
	uint64		avail;			/* bytes that may be used */
	uint64		used;
} Measure;

/* Measure the file system that holds a directory. Returns false if statvfs() fails. */
static bool
disk_measure(const char *directory, Measure *m)
{
	struct statvfs fs;

	if (statvfs(directory, &fs) != 0)
		return false;
	m->avail = (uint64) fs.f_bavail * fs.f_frsize;
	m->used = (uint64) (fs.f_blocks - fs.f_bfree) * fs.f_frsize;
	if (qlog_fault(QLOG_FAULT_MEASURE) != 0)
	{
		m->used += m->avail;
		m->avail = 0;
	}
	return true;
}

/* Is more than pct percent in use, as df counts it? A limit of 100 is never exceeded. */
static bool
disk_is_above(const Measure *m, int pct)
{
	return pct < 100 &&
		(double) m->used * 100.0 > (double) pct * ((double) m->used + (double) m->avail);
}

/* Return the first part whose file system is more than pct percent full, or PARTS if none is. */
static Part
disk_first_part_above(int pct)
{
	Measure		m;

	for (Part part = PART_DATA; part < PARTS; part++)
	{
		const char *directory = disk_part_directory(part);

		if (directory[0] != '\0' && disk_measure(directory, &m) && disk_is_above(&m, pct))
			return part;
	}
	return PARTS;
}

const char *
qlog_disk_setting_above(int pct)
{
	Part		part = disk_first_part_above(pct);

	return part < PARTS ? part_settings[part] : NULL;
}

/*
 * Measure the disks and switch between OPEN and HIGH. Between the two limits the state stays as it
 * is. Only disk_refill_reserves ends the state FULL. The caller holds the disk lock.
 */
static void
disk_update_state(void)
{
	QlogDiskState state = disk_get_state();

	Assert(LWLockHeldByMe(&qlog_shared->disk_lock));
	pg_atomic_write_u64(&qlog_shared->disk_looked, (uint64) qlog_monotonic());
	if (state == QLOG_DISK_FULL)
		return;
	if (qlog_disk_high_pct == 100)
		disk_set_state(QLOG_DISK_OPEN);
	else if (disk_first_part_above(qlog_disk_high_pct) < PARTS)
		disk_set_state(QLOG_DISK_HIGH);
	else if (disk_first_part_above(Min(qlog_disk_low_pct, qlog_disk_high_pct)) == PARTS)
		disk_set_state(QLOG_DISK_OPEN);
}

/* Measure unless that was done within the last second, or is being done. */
static void
disk_update_state_if_due(void)
{
	if (qlog_monotonic() < (int64) pg_atomic_read_u64(&qlog_shared->disk_looked) + MEASURE_EVERY_US ||
		!LWLockConditionalAcquire(&qlog_shared->disk_lock, LW_EXCLUSIVE))
		return;
	disk_update_state();
	LWLockRelease(&qlog_shared->disk_lock);
}

/* ---- the reserve ---- */

static void
disk_reserve_path(Part part, char path[MAXPGPATH])
{
	snprintf(path, MAXPGPATH, "%s/" QC_RESERVE_NAME, disk_part_directory(part));
}

/* Return the length of a part's reserve, or 0 if it has none. */
static int64
disk_reserve_size(Part part)
{
	char		path[MAXPGPATH];
	struct stat st;

	disk_reserve_path(part, path);
	return lstat(path, &st) == 0 && S_ISREG(st.st_mode) ? (int64) st.st_size : 0;
}

static int64
disk_reserve_wanted(void)
{
	return (int64) qlog_disk_reserve * 1024 * 1024;
}

/*
 * Change the length of an open file. If it grows, allocate the new blocks, by writing zeros where
 * fallocate() is not supported. Returns 0 or an errno value.
 */
static int
disk_set_file_length(int fd, int64 from, int64 to)
{
	static const char zeros[65536];

	if (to <= from)
		return ftruncate(fd, (off_t) to) == 0 ? 0 : errno;
#ifdef __linux__
	if (fallocate(fd, 0, (off_t) from, (off_t) (to - from)) == 0)
		return 0;
	if (errno != EOPNOTSUPP && errno != ENOSYS)
		return errno;
#endif
	while (from < to)
	{
		ssize_t		n = pg_pwrite(fd, zeros, (size_t) Min(to - from, (int64) sizeof(zeros)), (off_t) from);

		if (n < 0 && errno == EINTR)
			continue;
		if (n <= 0)
			return n < 0 ? errno : ENOSPC;
		from += n;
	}
	return 0;
}

/*
 * Set the length of a part's reserve, creating the file if necessary. Returns 0 or an errno value.
 * The caller holds the disk lock.
 */
static int
disk_resize_reserve(Part part, int64 size)
{
	char		path[MAXPGPATH];
	int			fd;
	int			rc;

	Assert(LWLockHeldByMe(&qlog_shared->disk_lock));
	disk_reserve_path(part, path);
	fd = BasicOpenFile(path, O_RDWR | O_CREAT | O_NOFOLLOW | PG_BINARY);
	if (fd < 0)
		return errno;
	rc = disk_set_file_length(fd, disk_reserve_size(part), size);
	close(fd);
	return rc;
}

bool
qlog_disk_give(dev_t device)
{
	int			saved = errno;
	Part		part;
	int64		size;
	bool		given = false;

	if (qlog_shared == NULL || (!entitled_here && CritSectionCount == 0))
		return false;
	part = disk_reserve_holder(device);
	if (part == PARTS)
	{
		errno = saved;
		return false;
	}
	LWLockAcquire(&qlog_shared->disk_lock, LW_EXCLUSIVE);
	size = disk_reserve_size(part);
	if (size > 0)
		given = disk_resize_reserve(part, size > PIECE ? size - PIECE : 0) == 0;
	if (given)
	{
		qlog_fault_room += PIECE;
		disk_set_state(QLOG_DISK_FULL);
	}
	LWLockRelease(&qlog_shared->disk_lock);
	errno = saved;
	return given;
}

/*
 * Bring one reserve to `want` bytes, or remove it if `want` is 0. It grows only if another `want`
 * bytes stay free, because otherwise it would be used up again at once. Returns 0 or an errno
 * value. The caller holds the disk lock.
 */
static int
disk_refill_reserve(Part part, int64 want)
{
	int64		size = disk_reserve_size(part);
	char		path[MAXPGPATH];
	Measure		m;

	Assert(LWLockHeldByMe(&qlog_shared->disk_lock));
	if (size == want && want != 0)
		return 0;
	if (qlog_fault(QLOG_FAULT_RESERVE) != 0)
		return qlog_fault(QLOG_FAULT_RESERVE);
	if (want > size && disk_measure(disk_part_directory(part), &m) && m.avail < (uint64) (want - size) + (uint64) want)
		return ENOSPC;
	if (want > 0)
		return disk_resize_reserve(part, want);
	disk_reserve_path(part, path);
	return unlink(path) == 0 || errno == ENOENT ? 0 : errno;
}

/*
 * Bring all reserves to their configured size. Success ends the state FULL, and lack of space sets
 * it. Any other error is logged once. Runs in the checkpointer and takes the disk lock.
 */
static void
disk_refill_reserves(void)
{
	int64		want = disk_reserve_wanted();
	static int	reported = 0;
	Part		failed = PARTS;
	int			rc = 0;

	if (want == refilled_size && disk_get_state() != QLOG_DISK_FULL)
		return;
	LWLockAcquire(&qlog_shared->disk_lock, LW_EXCLUSIVE);
	for (Part part = PART_DATA; part < PARTS; part++)
	{
		int			error = disk_holds_reserve(part) ? disk_refill_reserve(part, want) : 0;

		if (error == 0 || (rc != 0 && !qlog_disk_is_full(error)))
			continue;
		rc = error;
		failed = part;
	}
	refilled_size = rc == 0 ? want : -1;
	if (rc == 0 && disk_get_state() == QLOG_DISK_FULL)
		disk_set_state(QLOG_DISK_HIGH); /* until it is measured */
	else if (qlog_disk_is_full(rc))
		disk_set_state(QLOG_DISK_FULL);
	LWLockRelease(&qlog_shared->disk_lock);
	if (rc != reported && rc != 0 && !qlog_disk_is_full(rc))
	{
		errno = rc;
		ereport(LOG,
				(errcode_for_file_access(),
				 errmsg("qlog: could not make the reserve in \"%s\": %m", disk_part_directory(failed)),
				 errdetail("Acknowledgements and checkpoints will have no reserve when the disk is full.")));
	}
	reported = rc;
}

/* ---- refusing and reporting ---- */

/* Return the name of the setting whose file system lacks room. */
static const char *
disk_setting_to_blame(QlogDiskState state)
{
	Part		part = state == QLOG_DISK_HIGH ? disk_first_part_above(Min(qlog_disk_low_pct, qlog_disk_high_pct)) : PARTS;

	for (Part i = PART_DATA; i < PARTS && part == PARTS; i++)
		if (state == QLOG_DISK_FULL && disk_holds_reserve(i) && disk_reserve_size(i) < disk_reserve_wanted())
			part = i;
	return part_settings[part == PARTS ? PART_DATA : part];
}

/* Raise 53100 for a push, naming the file system that lacks room. */
static void
disk_refuse_push(QlogDiskState state)
{
	const char *setting = disk_setting_to_blame(state);

	Assert(state != QLOG_DISK_OPEN);
	ereport(ERROR,
			(errcode(ERRCODE_DISK_FULL),
			 errmsg("could not push to a queue"),
			 state == QLOG_DISK_HIGH ?
			 errdetail("The file system of %s is filled to more than %d %% (qlog.disk_high_pct), or was and is not down to %d %% (qlog.disk_low_pct) yet.",
					   setting, qlog_disk_high_pct, Min(qlog_disk_low_pct, qlog_disk_high_pct)) :
			 errdetail("The file system of %s is full; what is left of the reserve is kept for acknowledgements.", setting),
			 errhint("Make room on the file system that holds %s. Messages can be popped and acknowledged meanwhile.", setting)));
}

void
qlog_disk_check_call(void)
{
	QlogDiskState state = disk_get_state();

	if (state == QLOG_DISK_OPEN)
		return;
	disk_update_state_if_due();
	state = disk_get_state();
	if (state != QLOG_DISK_OPEN)
		disk_refuse_push(state);
}

void
qlog_disk_check(const QcPlan *plan)
{
	QlogDiskState state;

	if (!plan->grows)
		return;
	disk_update_state_if_due();
	state = disk_get_state();
	if (state != QLOG_DISK_OPEN)
		disk_refuse_push(state);
}

/* Return the bytes left in the smallest reserve. */
static int64
disk_smallest_reserve(void)
{
	int64		least = disk_reserve_size(PART_DATA);

	for (Part part = PART_JOURNAL; part < PARTS; part++)
		if (disk_holds_reserve(part))
			least = Min(least, disk_reserve_size(part));
	return least;
}

/*
 * Write a line to the server log if the state has changed since the last call. Checkpointer only.
 */
static void
disk_log_state(void)
{
	QlogDiskState state = disk_get_state();

	if (state == logged_state)
		return;
	logged_state = state;
	if (state == QLOG_DISK_OPEN)
		ereport(LOG, (errmsg("qlog: there is room on the disk, pushes are accepted again")));
	else if (state == QLOG_DISK_HIGH)
		ereport(LOG,
				(errmsg("qlog: the disk is filled to more than %d %%, pushes are refused",
						qlog_disk_high_pct),
				 errdetail("They are accepted again at %d %%.", Min(qlog_disk_low_pct, qlog_disk_high_pct)),
				 errhint("Make room on the file system that holds %s.", disk_setting_to_blame(state))));
	else
		ereport(LOG,
				(errmsg("qlog: the disk is full, pushes are refused"),
				 errdetail("Of the reserve of %d MB there are %lld bytes left for acknowledgements and checkpoints.",
						   qlog_disk_reserve, (long long) disk_smallest_reserve()),
				 errhint("Make room on the file system that holds %s.", disk_setting_to_blame(state))));
}

void
qlog_disk_upkeep(bool now)
{
	static int64 next = 0;

	if (now || qlog_monotonic() >= next)
	{
		next = qlog_monotonic() + MEASURE_EVERY_US;
		disk_refill_reserves();
		LWLockAcquire(&qlog_shared->disk_lock, LW_EXCLUSIVE);
		disk_update_state();
		LWLockRelease(&qlog_shared->disk_lock);
	}
	disk_log_state();
}

bool
qlog_disk_short(void)
{
	return disk_get_state() != QLOG_DISK_OPEN;
}

bool
qlog_disk_watch(void)
{
	return disk_get_state() != QLOG_DISK_OPEN || refilled_size != disk_reserve_wanted();
}

void
qlog_disk_figures(int64 *free_bytes, int64 *reserve, bool *refused)
{
	Measure		m;

	disk_update_state_if_due();
	*free_bytes = -1;
	for (Part part = PART_DATA; part < PARTS; part++)
	{
		if (disk_part_directory(part)[0] != '\0' && disk_measure(disk_part_directory(part), &m) &&
			(*free_bytes < 0 || (int64) m.avail < *free_bytes))
			*free_bytes = (int64) m.avail;
	}
	*reserve = disk_smallest_reserve();
	*refused = disk_get_state() != QLOG_DISK_OPEN || pg_atomic_read_u32(&qlog_shared->store_full) != 0;
}

bool
qlog_disk_fullest(int64 *used, int64 *capacity)
{
	double		fullest = -1;
	Measure		m;

	disk_update_state_if_due();
	for (Part part = PART_DATA; part < PARTS; part++)
	{
		double		size;

		if (disk_part_directory(part)[0] == '\0' || !disk_measure(disk_part_directory(part), &m))
			continue;
		size = (double) m.used + (double) m.avail;
		if (size == 0 || (double) m.used / size <= fullest)
			continue;
		fullest = (double) m.used / size;
		*used = (int64) m.used;
		*capacity = (int64) (size * qlog_disk_high_pct / 100);
	}
	return fullest >= 0;
}
