/*
 * store_room.c
 *		Allocating the blocks of the next checkpoint beyond the end of the store's file (store_room.h).
 */
#include "pg/files/store_room.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include "storage/fd.h"

#include "pg/base/platform.h"
#include "pg/base/settings.h"
#include "pg/files/devices.h"
#include "pg/files/sleepers.h"
#include "pg/shared/shmem.h"

#define MB					(UINT64CONST(1024) * 1024)
#define PARTITION_BYTES		1024	/* its rows with a name and a few cursors, in half-filled pages */
#define SIDE_ITEM_BYTES		128 /* the row of a delayed message */

/* Enough for 260,000 rows on pages of their own. A checkpoint begins once 20,000 rows are dirty. */
#define COPIES_MAX			(1024 * MB)

/* The store's file, while the disk lock is held. */
typedef struct StoreFile
{
	int			fd;
	uint64		length;
	uint64		blocks;			/* in bytes, including those beyond the length */
	uint64		disk_avail;		/* bytes of its file system */
	uint64		disk_used;
} StoreFile;

/* Return the bytes that the file must have for a store of this size. A checkpoint may count on a quarter of the reserve. */
static uint64
room_needed(uint64 size)
{
	uint64		from_reserve = (uint64) qlog_disk_reserve * MB / 4;

	return qlog_disk_reserve == 0 || size < from_reserve ? 0 : size - from_reserve;
}

static void
room_path(char path[MAXPGPATH])
{
	qlog_store_path(path);
	strlcat(path, "/data.mdb", MAXPGPATH);
}

uint64
qlog_store_room_on(const char *directory)
{
	char		path[MAXPGPATH];
	struct stat st;

	if (pg_atomic_read_u64(&qlog_shared->store_allocated) == 0)
		return 0;
	room_path(path);
	if (stat(path, &st) != 0 || st.st_dev != qlog_disk_device(directory))
		return 0;
	return (uint64) Max((int64) st.st_blocks * 512 - (int64) st.st_size, 0);
}

/* Take the disk lock, and open and measure the file. Returns false, without the lock, if no room can be kept in it. */
static bool
room_open(StoreFile *file)
{
	char		path[MAXPGPATH];
	struct stat st;
	struct statvfs disk;

	room_path(path);
	if (qlog_copies_on_write(path) || (file->fd = BasicOpenFile(path, O_RDWR | O_NOFOLLOW | PG_BINARY)) < 0)
		return false;
	LWLockAcquire(&qlog_shared->disk_lock, LW_EXCLUSIVE);
	if (fstat(file->fd, &st) != 0 || fstatvfs(file->fd, &disk) != 0)
	{
		LWLockRelease(&qlog_shared->disk_lock);
		close(file->fd);
		return false;
	}
	file->length = (uint64) st.st_size;
	file->blocks = Max((uint64) st.st_blocks * 512, file->length);
	file->disk_avail = (uint64) disk.f_bavail * disk.f_frsize;
	file->disk_used = (uint64) (disk.f_blocks - disk.f_bfree) * disk.f_frsize;
	return true;
}

static void
room_close(const StoreFile *file)
{
	LWLockRelease(&qlog_shared->disk_lock);
	close(file->fd);
}

/*
 * Let the file have so many bytes of blocks. Returns false only for lack of space: where the file system
 * cannot allocate ahead, the reserve is all that there is.
 */
static bool
room_allocate(const StoreFile *file, uint64 bytes)
{
	/* An allocation that fails would keep all the blocks that it has found. */
	if (bytes > file->blocks + file->disk_avail)
		return false;
#ifdef __linux__
	if (bytes > file->length && fallocate(file->fd, FALLOC_FL_KEEP_SIZE, (off_t) file->length, (off_t) (bytes - file->length)) != 0 &&
		(errno == ENOSPC || errno == EDQUOT))
		return false;
#endif
	if (bytes > pg_atomic_read_u64(&qlog_shared->store_allocated))
		pg_atomic_write_u64(&qlog_shared->store_allocated, bytes);
	return true;
}

/* Return a size with a margin, so that a growing store seldom needs an allocation. */
static uint64
room_with_margin(uint64 bytes)
{
	return bytes + bytes / 16;
}

bool
qlog_store_room_claim(const QcPlan *plan)
{
	uint64		bytes = (uint64) plan->needs.npartitions * PARTITION_BYTES + (uint64) plan->needs.nside_items * SIDE_ITEM_BYTES;
	uint64		needed;
	StoreFile	file;
	bool		has_room = true;

	if (bytes == 0)
		return true;

	/*
	 * Commits that claim at the same moment miss each other's bytes. The margin and the next claim
	 * make up for that.
	 */
	needed = room_needed(pg_atomic_read_u64(&qlog_shared->store_base) + qlog_store_room_claimed() + bytes);
	if (needed > pg_atomic_read_u64(&qlog_shared->store_allocated) && room_open(&file))
	{
		has_room = room_allocate(&file, room_with_margin(needed)) || room_allocate(&file, needed);
		room_close(&file);
	}
	if (has_room)
		pg_atomic_fetch_add_u64(&qlog_shared->store_claimed, (int64) bytes);
	return has_room;
}

uint64
qlog_store_room_claimed(void)
{
	return pg_atomic_read_u64(&qlog_shared->store_claimed);
}

/*
 * Return the most blocks that the file may have, in bytes. The room for copies never exceeds the space that stays
 * free. It does not count towards qlog.disk_high_pct, so it also leaves half of the space above that limit.
 */
static uint64
room_affordable(const StoreFile *file)
{
	uint64		ahead = (file->blocks - file->length + file->disk_avail) / 2;

	if (qlog_disk_high_pct < 100)
		ahead = Min(ahead, (file->disk_used + file->disk_avail) / 100 * (uint64) (100 - qlog_disk_high_pct) / 2);
	return Max(file->blocks, file->length + ahead);
}

/* Free the blocks beyond the end of the file, by truncating it to its own length. Only the checkpointer lengthens it. */
static void
room_trim(const StoreFile *file)
{
	if (ftruncate(file->fd, (off_t) file->length) == 0)
		pg_atomic_write_u64(&qlog_shared->store_allocated, 0);
}

void
qlog_store_room_keep(uint64 used, uint64 fulfilled, bool may_grow)
{
	uint64		claimed = pg_atomic_sub_fetch_u64(&qlog_shared->store_claimed, (int64) fulfilled);
	uint64		base = used + Min(used, COPIES_MAX);
	uint64		needed = room_needed(base + claimed);
	uint64		allocated = pg_atomic_read_u64(&qlog_shared->store_allocated);
	StoreFile	file;

	/* After a bulk load or the drop of a large queue, much of the room is of no use. */
	bool		has_surplus = allocated > needed + needed / 4 + MB;

	if ((has_surplus || needed > Max(allocated, used)) && room_open(&file))
	{
		if (has_surplus)
			room_trim(&file);
		(void) room_allocate(&file, Min(room_with_margin(needed), may_grow ? room_affordable(&file) : file.blocks));
		room_close(&file);
		allocated = pg_atomic_read_u64(&qlog_shared->store_allocated);
	}

	/*
	 * A commit must not fail for lack of the room for copies, so the base counts only the room
	 * that is there.
	 */
	if (needed > Max(allocated, used))
		base -= Min(needed - Max(allocated, used), base - used);
	pg_atomic_write_u64(&qlog_shared->store_base, base);
}

void
qlog_store_room_release(void)
{
	StoreFile	file;

	if (!room_open(&file))
		return;
	room_trim(&file);
	room_close(&file);
}

void
qlog_store_room_forget(void)
{
	LWLockAcquire(&qlog_shared->disk_lock, LW_EXCLUSIVE);
	pg_atomic_write_u64(&qlog_shared->store_allocated, 0);
	LWLockRelease(&qlog_shared->disk_lock);
}
