/*
 * stash.c
 *		Appending to the stash file during redo.
 *
 * The stash is never trimmed: a record could go only once its entry is durable in our own log,
 * which is not written during redo. After redo the checkpointer restores the entries that our log
 * lacks, and removes the file. On a standby that happens at promotion; until then the stash grows
 * with the primary's joint work.
 *
 * Only the startup process runs this code, so it needs no lock. It may run for months on a
 * standby, and keeps one plain descriptor that is registered with fd.c.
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

/* Raise FATAL, with errno, for a failed operation on the stash. `what` is a verb. */
static void
stash_fail(const char *what)
{
	bool		full = errno == ENOSPC;

	ereport(FATAL,
			(errcode_for_file_access(),
			 errmsg("could not %s file \"%s\": %m", what, stash_path),
			 errdetail("Committed messages may stand in this record of the WAL only."),
			 full ? errhint("Make room on the file system that holds qlog.data_directory and start the server again.") :
			 errhint("Make the directory qlog.data_directory writable and start the server again.")));
}

/*
 * Read up to len bytes at a position, and return their number. It is less only at the file's end.
 */
static size_t
stash_read_at(uint8 *buf, size_t len, off_t position)
{
	size_t		done = 0;

	while (done < len)
	{
		ssize_t		n = pg_pread(stash_fd, buf + done, len - done, position + (off_t) done);

		if (n < 0 && errno == EINTR)
			continue;
		if (n < 0)
			stash_fail("read");
		if (n == 0)
			break;
		done += (size_t) n;
	}
	return done;
}

/*
 * A buffer that slides over the file, which on a standby may be larger than memory. It grows to
 * the size of the largest record.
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

/* Refill the window so that it begins at w->at, and holds `want` bytes if the file has them. */
static void
stash_slide_window(Window *w, size_t want)
{
	if (want > w->cap)
	{
		pfree(w->buf);
		w->cap = want;
		w->buf = MemoryContextAllocHuge(CurrentMemoryContext, w->cap);
	}
	w->position += (off_t) w->at;
	w->at = 0;
	w->len = stash_read_at(w->buf, w->cap, w->position);
}

/*
 * Step over the next record. Returns false at the end of the file, or if the record is not intact.
 */
static bool
stash_skip_record(Window *w)
{
	QcStashRecord record;
	size_t		taken = 0;
	QcStatus	status = qc_stash_get_salted(w->buf + w->at, w->len - w->at, stash_salt, &record, &taken, NULL);

	if (status == QC_SHORT || status == QC_END)
	{
		stash_slide_window(w, QC_STASH_HEAD_SIZE);
		status = qc_stash_get_salted(w->buf, w->len, stash_salt, &record, &taken, NULL);
	}

	/* The record is larger than the window. Read it whole if the file is long enough. */
	if (status == QC_SHORT && w->len >= QC_STASH_HEAD_SIZE &&
		w->position + QC_STASH_HEAD_SIZE + (off_t) record.body_len <= w->size)
	{
		stash_slide_window(w, QC_STASH_HEAD_SIZE + (size_t) record.body_len);
		status = qc_stash_get_salted(w->buf, w->len, stash_salt, &record, &taken, NULL);
	}

	/* A record of an unknown type counts as intact. Recovery will refuse it. */
	if (status != QC_OK && status != QC_VERSION)
		return false;
	w->at += taken;
	return true;
}

/*
 * Search byte by byte for the next intact record after a bad one. Returns false if there is none.
 */
static bool
stash_find_next_record(Window *w)
{
	QcStashRecord record;
	size_t		taken = 0;

	for (;;)
	{
		const uint8 *head;
		size_t		whole;

		w->at++;
		if (w->len < w->at + QC_STASH_HEAD_SIZE)
			stash_slide_window(w, QC_STASH_HEAD_SIZE);
		if (w->len < QC_STASH_HEAD_SIZE)
			return false;
		head = w->buf + w->at;
		if (!qc_stash_plausible(head, (uint64) (w->size - w->position - (off_t) w->at)))
			continue;
		whole = QC_STASH_HEAD_SIZE + (size_t) qc_load_u32(head);
		if (w->len - w->at < whole)
			stash_slide_window(w, whole);
		if (qc_stash_get_salted(w->buf + w->at, w->len - w->at, stash_salt, &record, &taken, NULL) == QC_OK)
			return true;
	}
}

/*
 * Warn about the damaged bytes [from, to). They are not cut, because the file may hold the only
 * copy of committed messages. Recovery will refuse it.
 */
static void
stash_warn_damage(off_t from, off_t to)
{
	ereport(WARNING,
			(errcode(ERRCODE_DATA_CORRUPTED),
			 errmsg("qlog: file \"%s\" is damaged at byte %lld", stash_path, (long long) from),
			 errdetail("%lld bytes cannot be read as records. Nothing is cut, and redo goes on.",
					   (long long) (to - from)),
			 errhint("Queues will refuse to open after the promotion of this server: make it anew from a base backup, or let \"qlog.allow_gap\" give up what is missing.")));
}

/*
 * Record in the header that `size` bytes are on disk, so that damage to the last of them is not
 * taken for a torn tail. The number is a lower bound: this write needs no sync, and its failure
 * does no harm.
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
stash_is_all_zeros(const uint8 *bytes, size_t len)
{
	return len == 0 || (bytes[0] == 0 && memcmp(bytes, bytes + 1, len - 1) == 0);
}

/*
 * Scan the file, load its salt, and return the size to keep. The rest is the torn tail of an
 * earlier redo, whose records this redo will append again. The result is 0 if not even the header
 * was completed.
 *
 * Bad bytes are damage rather than a torn tail if an intact record follows them, or if the header
 * says that they were synced. Damage is reported and kept.
 */
static off_t
stash_size_to_keep(off_t file_size)
{
	Window		w = {.cap = WINDOW_SIZE, .size = file_size};
	off_t		size = 0;
	off_t		synced;

	w.buf = MemoryContextAllocHuge(CurrentMemoryContext, w.cap);
	w.len = stash_read_at(w.buf, w.cap, 0);
	w.at = qc_stash_begin(w.buf, w.len, &stash_salt);
	synced = (off_t) qc_stash_synced(w.buf, w.len);
	if (w.at == 0)
	{
		if (w.len >= QC_STASH_BEGIN_SIZE && !stash_is_all_zeros(w.buf, w.len))
		{
			stash_warn_damage(0, QC_STASH_BEGIN_SIZE);
			size = file_size;
		}
		pfree(w.buf);
		return size;
	}
	for (;;)
	{
		off_t		bad;

		while (stash_skip_record(&w))
			continue;
		size = bad = w.position + (off_t) w.at;
		if (bad >= file_size || !stash_find_next_record(&w))
			break;
		stash_warn_damage(bad, w.position + (off_t) w.at);
	}
	if (synced > file_size)
	{
		/* This copy was taken while the stash grew.  Its header must not vouch for new bytes. */
		stash_note_synced(0);
		if (pg_fsync(stash_fd) != 0)
			stash_fail("sync");
	}
	else if (size < synced)
	{
		stash_warn_damage(size, synced);
		size = synced;
	}
	pfree(w.buf);
	return size;
}

/* Append bytes at stash_end, drawing on the reserve if the disk is full. A failure is FATAL. */
static void
stash_write(const void *bytes, size_t len)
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
			stash_fail("write");
		}
		from += n;
		len -= (size_t) n;
		stash_end += n;
	}
}

/* Write the header. Its random salt keeps bytes inside a message from being taken for a record. */
static void
stash_write_header(void)
{
	uint8		begin[QC_STASH_BEGIN_SIZE];

	Assert(stash_end == 0);
	if (!pg_strong_random(&stash_salt, sizeof(stash_salt)))
		ereport(FATAL,
				(errcode(ERRCODE_INTERNAL_ERROR),
				 errmsg("could not generate a random number")));
	qc_stash_put_begin(begin, stash_salt);
	stash_write(begin, sizeof(begin));
}

/* Open or create the stash, cut off a torn tail, and set stash_end. A failure is FATAL. */
static void
stash_open(void)
{
	struct stat st;

	Assert(stash_fd < 0);
	char		directory[MAXPGPATH];

	/* The records must be kept, even if that takes the reserve. */
	(void) qlog_disk_entitle(true);
	snprintf(stash_path, sizeof(stash_path), "%s/%s", qlog_directory(), QC_STASH_PATH);
	do
		stash_fd = BasicOpenFile(stash_path, O_RDWR | O_CREAT | PG_BINARY);
	while (stash_fd < 0 && qlog_disk_is_full(errno) && qlog_disk_give(qlog_disk_device(stash_path)));
	if (stash_fd < 0 && errno == ENOENT)
	{
		/*
		 * qlog's data directory is missing. Let the server start anyway: qlog will refuse its own
		 * start, but keep the stash.
		 */
		strlcpy(directory, stash_path, sizeof(directory));
		get_parent_directory(directory);
		if (pg_mkdir_p(directory, pg_dir_create_mode) == 0)
			stash_fd = BasicOpenFile(stash_path, O_RDWR | O_CREAT | PG_BINARY);
	}
	if (stash_fd < 0)
		stash_fail("open");
	ReserveExternalFD();
	qlog_io_drop_cached(stash_fd);
	if (fstat(stash_fd, &st) != 0)
		stash_fail("stat");
	stash_end = stash_size_to_keep(st.st_size);
	if (stash_end < st.st_size)
	{
		ereport(LOG,
				(errmsg("qlog: the last %lld bytes of file \"%s\" are a record that was not completed, they are cut",
						(long long) (st.st_size - stash_end), stash_path)));
		if (ftruncate(stash_fd, stash_end) != 0)
			stash_fail("truncate");
	}
	if (stash_end == 0)
		stash_write_header();
}

void
qlog_stash_append(const QcStashRecord *record)
{
	uint8		head[QC_STASH_HEAD_SIZE];

	if (stash_fd < 0)
		stash_open();
	qc_stash_put_head(head, record);
	qc_stash_salt(head, stash_salt);
	stash_write(head, sizeof(head));
	stash_write(record->body, record->body_len);
}

void
qlog_stash_sync(void)
{
	if (stash_fd < 0)
		return;
	if (pg_fsync(stash_fd) != 0)
		stash_fail("sync");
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
