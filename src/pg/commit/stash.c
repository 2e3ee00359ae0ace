/*
 * stash.c
 *		Appending to the stash file during redo.
 *
 * The stash is trimmed by nobody: a record could go once its entry is durable in our own log, and while
 * redo runs nobody writes that.	After crash recovery the checkpointer worker restores what our log lacks and removes the
 * file; on a standby that waits for its promotion, until then it grows with the joint work of the primary.
 *
 * fd.c's virtual descriptors would do, but the startup process may run for months on a standby: one plain descriptor
 * that fd.c knows of is all it needs.
 */
#include "pg/commit/stash.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/file_perm.h"
#include "miscadmin.h"
#include "storage/fd.h"

#include "pg/base/fault.h"
#include "pg/base/settings.h"
#include "pg/shared/disk.h"
#include "pg/shared/io.h"

#include "core/dir/dir.h"

#define WINDOW_SIZE (1024 * 1024)

static int	stash_fd = -1;
static off_t stash_end;
static uint64_t stash_salt;
static char stash_path[MAXPGPATH];

static void
fail(const char *what)
{
	bool		full = errno == ENOSPC;

	ereport(FATAL,
			(errcode_for_file_access(),
			 errmsg("could not %s file \"%s\": %m", what, stash_path),
			 errdetail("Committed messages may stand in this record of the WAL only."),
			 full ? errhint("Make room on the file system that holds qlog.data_directory and start the server again.") :
			 errhint("Make the directory qlog.data_directory writable and start the server again.")));
}

/* Read up to len bytes at a position; returns how many there are. */
static size_t
read_at(uint8 *buf, size_t len, off_t position)
{
	size_t		done = 0;

	while (done < len)
	{
		ssize_t		n = pg_pread(stash_fd, buf + done, len - done, position + (off_t) done);

		if (n < 0 && errno == EINTR)
			continue;
		if (n < 0)
			fail("read");
		if (n == 0)
			break;
		done += (size_t) n;
	}
	return done;
}

/*
 * Walks over the records of the file through a window, which grows to the largest of them: on a standby the file may be
 * larger than memory.
 */
typedef struct Window
{
	uint8	   *buf;
	size_t		cap;
	size_t		len;			/* bytes in it */
	size_t		at;				/* the next record begins here */
	off_t		position;		/* of the window's first byte in the file */
	off_t		size;			/* of the file */
} Window;

/* Have the window begin with the next record, and hold `want` bytes if the file has them. */
static void
slide(Window *w, size_t want)
{
	if (want > w->cap)
	{
		pfree(w->buf);
		w->cap = want;
		w->buf = MemoryContextAllocHuge(CurrentMemoryContext, w->cap);
	}
	w->position += (off_t) w->at;
	w->at = 0;
	w->len = read_at(w->buf, w->cap, w->position);
}

/* Step over the next record; false = the file ends, or what comes is a torn tail. */
static bool
step(Window *w)
{
	QcStashRecord record;
	size_t		taken = 0;
	QcStatus	status = qc_stash_get_salted(w->buf + w->at, w->len - w->at, stash_salt, &record, &taken, NULL);

	if (status == QC_SHORT || status == QC_END)
	{
		slide(w, QC_STASH_HEAD_SIZE);
		status = qc_stash_get_salted(w->buf, w->len, stash_salt, &record, &taken, NULL);
	}

	/* A record larger than the window, if the file has as much. */
	if (status == QC_SHORT && w->len >= QC_STASH_HEAD_SIZE &&
		w->position + QC_STASH_HEAD_SIZE + (off_t) record.body_len <= w->size)
	{
		slide(w, QC_STASH_HEAD_SIZE + (size_t) record.body_len);
		status = qc_stash_get_salted(w->buf, w->len, stash_salt, &record, &taken, NULL);
	}

	/* One of an unknown type is intact: recovery refuses it. */
	if (status != QC_OK && status != QC_VERSION)
		return false;
	w->at += taken;
	return true;
}

/* Go to the next intact record behind something that is none; false = there is no other. */
static bool
search(Window *w)
{
	QcStashRecord record;
	size_t		taken = 0;

	for (;;)
	{
		const uint8 *head;
		size_t		whole;

		w->at++;
		if (w->len < w->at + QC_STASH_HEAD_SIZE)
			slide(w, QC_STASH_HEAD_SIZE);
		if (w->len < QC_STASH_HEAD_SIZE)
			return false;
		head = w->buf + w->at;
		if (!qc_stash_plausible(head, (uint64) (w->size - w->position - (off_t) w->at)))
			continue;
		whole = QC_STASH_HEAD_SIZE + (size_t) qc_load_u32(head);
		if (w->len - w->at < whole)
			slide(w, whole);
		if (qc_stash_get_salted(w->buf + w->at, w->len - w->at, stash_salt, &record, &taken, NULL) == QC_OK)
			return true;
	}
}

/* Damage is told, and stays: recovery refuses the file, which may hold the only copy of committed messages. */
static void
tell_damage(off_t from, off_t to)
{
	ereport(WARNING,
			(errcode(ERRCODE_DATA_CORRUPTED),
			 errmsg("qlog: file \"%s\" is damaged at byte %lld", stash_path, (long long) from),
			 errdetail("%lld bytes cannot be read as records. Nothing is cut, and redo goes on.",
					   (long long) (to - from)),
			 errhint("Queues will refuse to open after the promotion of this server: make it anew from a base backup, or let \"qlog.allow_gap\" give up what is missing.")));
}

/*
 * Record in the header that `size` bytes are on disk, so that damage to the last of them is not taken for a torn
 * tail.  The number is a lower bound: this write needs no sync, and its failure does no harm.
 */
static void
stash_note_synced(off_t size)
{
	uint8		field[QC_STASH_FIELD_SIZE];

	/* Without a salt, the header is either absent or damaged. */
	if (stash_salt == 0)
		return;
	qc_stash_put_field(field, (uint64) size);
	if (pg_pwrite(stash_fd, field, sizeof(field), QC_STASH_SYNCED_AT) < 0)
		elog(DEBUG1, "could not write the header of file \"%s\": %m", stash_path);
}

static bool
is_blank(const uint8 *bytes, size_t len)
{
	return len == 0 || (bytes[0] == 0 && memcmp(bytes, bytes + 1, len - 1) == 0);
}

/*
 * The end of the last intact record.  What follows is a torn tail of an earlier redo, which gives it once more: nothing intact stands behind
 * it.  0: the file was torn before anything was in it.
 */
static off_t
intact_size(off_t file_size)
{
	Window		w = {.cap = WINDOW_SIZE, .size = file_size};
	off_t		size = 0;
	off_t		synced;

	w.buf = MemoryContextAllocHuge(CurrentMemoryContext, w.cap);
	w.len = read_at(w.buf, w.cap, 0);
	w.at = qc_stash_begin(w.buf, w.len, &stash_salt);
	synced = (off_t) qc_stash_synced(w.buf, w.len);
	if (w.at == 0)
	{
		if (w.len >= QC_STASH_BEGIN_SIZE && !is_blank(w.buf, w.len))
		{
			tell_damage(0, QC_STASH_BEGIN_SIZE);
			size = file_size;
		}
		pfree(w.buf);
		return size;
	}
	for (;;)
	{
		off_t		bad;

		while (step(&w))
			continue;
		size = bad = w.position + (off_t) w.at;
		if (bad >= file_size || !search(&w))
			break;
		tell_damage(bad, w.position + (off_t) w.at);
	}
	if (synced > file_size)
	{
		/* This copy was taken while the stash grew.  Its header must not vouch for new bytes. */
		stash_note_synced(0);
		if (pg_fsync(stash_fd) != 0)
			fail("sync");
	}
	else if (size < synced)
	{
		tell_damage(size, synced);
		size = synced;
	}
	pfree(w.buf);
	return size;
}

static void
write_all(const void *bytes, size_t len)
{
	const char *from = bytes;

	while (len > 0)
	{
		ssize_t		n = -1;

		errno = qlog_fault_need(QLOG_FAULT_STASH, len);
		if (errno == 0)
			n = pg_pwrite(stash_fd, from, len, stash_end);
		if (n < 0 && errno == EINTR)
			continue;
		if (n <= 0)
		{
			if (errno == 0)
				errno = ENOSPC;
			if (qlog_disk_is_full(errno) && qlog_disk_give(qlog_disk_device(stash_path)))
				continue;
			fail("write");
		}
		from += n;
		len -= (size_t) n;
		stash_end += n;
	}
}

/* Magic and salt: so that no bytes within a message are taken for a record. */
static void
begin_file(void)
{
	uint8		begin[QC_STASH_BEGIN_SIZE];

	if (!pg_strong_random(&stash_salt, sizeof(stash_salt)))
		ereport(FATAL,
				(errcode(ERRCODE_INTERNAL_ERROR),
				 errmsg("could not generate a random number")));
	qc_stash_put_begin(begin, stash_salt);
	write_all(begin, sizeof(begin));
}

static void
stash_open(void)
{
	struct stat st;

	char		directory[MAXPGPATH];

	/* What the WAL has is kept, from the reserve if need be. */
	(void) qlog_disk_entitle(true);
	snprintf(stash_path, sizeof(stash_path), "%s/%s", qlog_directory(), QC_STASH_PATH);
	do
		stash_fd = BasicOpenFile(stash_path, O_RDWR | O_CREAT | PG_BINARY);
	while (stash_fd < 0 && qlog_disk_is_full(errno) && qlog_disk_give(qlog_disk_device(stash_path)));
	if (stash_fd < 0 && errno == ENOENT)
	{
		/*
		 * The data directory of qlog is missing.  The server may start; qlog will refuse to, and
		 * keep this.
		 */
		strlcpy(directory, stash_path, sizeof(directory));
		get_parent_directory(directory);
		if (pg_mkdir_p(directory, pg_dir_create_mode) == 0)
			stash_fd = BasicOpenFile(stash_path, O_RDWR | O_CREAT | PG_BINARY);
	}
	if (stash_fd < 0)
		fail("open");
	ReserveExternalFD();
	qlog_io_drop_cached(stash_fd);
	if (fstat(stash_fd, &st) != 0)
		fail("stat");
	stash_end = intact_size(st.st_size);
	if (stash_end < st.st_size)
	{
		ereport(LOG,
				(errmsg("qlog: the last %lld bytes of file \"%s\" are a record that was not completed, they are cut",
						(long long) (st.st_size - stash_end), stash_path)));
		if (ftruncate(stash_fd, stash_end) != 0)
			fail("truncate");
	}
	if (stash_end == 0)
		begin_file();
}

void
qlog_stash_append(const QcStashRecord *record)
{
	uint8		head[QC_STASH_HEAD_SIZE];

	if (stash_fd < 0)
		stash_open();
	qc_stash_put_head(head, record);
	qc_stash_salt(head, stash_salt);
	write_all(head, sizeof(head));
	write_all(record->body, record->body_len);
}

void
qlog_stash_sync(void)
{
	if (stash_fd < 0)
		return;
	if (pg_fsync(stash_fd) != 0)
		fail("sync");
	stash_note_synced(stash_end);
}

void
qlog_stash_end(void)
{
	char		directory[MAXPGPATH];

	if (stash_fd < 0)
		return;
	qlog_stash_sync();
	close(stash_fd);
	ReleaseExternalFD();
	stash_fd = -1;
	snprintf(directory, sizeof(directory), "%s/replication", qlog_directory());
	fsync_fname(directory, true);
}
