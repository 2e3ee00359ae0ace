/*
 * checkpoint.c
 *		Reading the rows of the checkpoint store or of a snapshot, as far as qlog_dump needs them.
 *
 * The store is opened without its lock, which is unsafe while a server runs (store/store.h), so
 * the server's lock file is tested first. All rows are counted, but only the mark, queues and
 * partitions are decoded. Called for --summary, --verify and --queue.
 */
#define _POSIX_C_SOURCE 200809L

#include "bin/qlog_dump.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "core/base/array.h"
#include "core/checkpoint/rows.h"
#include "core/checkpoint/snapshot.h"
#include "core/dir/site.h"
#include "store/deltas.h"

#define MAP_MAX (UINT64_C(1) << 40)

/* Return the big-endian id that follows the letter of a row's key. */
static uint64_t
checkpoint_key_id(const uint8_t *key)
{
	uint64_t	id = 0;

	for (int i = 1; i <= 8; i++)
		id = id << 8 | key[i];
	return id;
}

/*
 * Decode a queue's row up to its name (see rows_put.h) and add it to the list. A malformed row
 * is skipped. Return false only if memory runs out.
 */
static bool
checkpoint_add_queue(DumpRows *rows, uint64_t id, QcReader *r)
{
	DumpQueue  *queue;
	const uint8_t *name;

	if (qc_array_grow(&rows->queues, &rows->cap_queues, rows->nqueues + 1, sizeof(DumpQueue), NULL) != QC_OK)
		return false;
	queue = &rows->queues[rows->nqueues];
	memset(queue, 0, sizeof(*queue));
	queue->id = id;
	queue->database = qc_get_u32(r);
	(void) qc_get_u32(r);
	queue->log = qc_get_u64(r);
	(void) qc_get_u64(r);
	(void) qc_get_u64(r);
	(void) qc_get_u8(r);
	queue->damaged = qc_get_u8(r) != 0;
	for (int i = 0; i < 10; i++)
		(void) qc_get_u64(r);
	name = qc_get_str16(r, &queue->name_len);
	if (r->bad || queue->name_len > sizeof(queue->name))
		return true;
	memcpy(queue->name, name, queue->name_len);
	rows->nqueues++;
	return true;
}

static bool
checkpoint_add_partition(DumpRows *rows, uint64_t id, QcReader *r)
{
	if (qc_array_grow(&rows->partitions, &rows->cap_partitions, rows->npartitions + 1, sizeof(DumpPartition), NULL) != QC_OK)
		return false;
	rows->partitions[rows->npartitions++] = (DumpPartition)
	{
		.id = id, .queue = qc_get_u64(r)
	};
	return true;
}

/* A QcRowVisitor that counts a row in a DumpRows, and collects the mark, queues and partitions. */
static QcStatus
checkpoint_count_row(void *context, const uint8_t *key, size_t key_len, const uint8_t *value, size_t value_len,
					 QcError *err)
{
	DumpRows   *rows = context;
	bool		room = true;
	QcReader	r;

	qc_reader_init(&r, value, value_len);
	(void) qc_get_u8(&r);
	rows->rows++;
	rows->bytes += key_len + value_len;
	if (key[0] >= 'A' && key[0] <= 'Z' && !qc_row_is_block(key, key_len))
		rows->kinds[key[0] - 'A']++;
	if (key[0] == QC_ROW_MARK)
		rows->seq = qc_get_u64(&r);
	else if (key[0] == QC_ROW_QUEUE && key_len == 9)
		room = checkpoint_add_queue(rows, checkpoint_key_id(key), &r);
	else if (key[0] == QC_ROW_PARTITION && key_len == 9)
		room = checkpoint_add_partition(rows, checkpoint_key_id(key), &r);
	return room ? QC_OK : qc_error_no_memory(err);
}

/* Does a server hold the lock on LOCK? If the file cannot be opened, assume that none does. */
static bool
checkpoint_in_use(const Dump *dump)
{
	struct flock lock = {.l_type = F_WRLCK, .l_whence = SEEK_SET};
	char		path[PATH_MAX];
	int			fd;
	bool		held;

	if (snprintf(path, sizeof(path), "%s/LOCK", dump->options.path) >= (int) sizeof(path))
		return false;
	fd = open(path, O_RDWR | O_CLOEXEC);
	if (fd < 0)
		return false;
	held = fcntl(fd, F_GETLK, &lock) == 0 && lock.l_type != F_UNLCK;
	close(fd);
	return held;
}

QcStatus
dump_rows_store(Dump *dump, DumpRows *rows, QcError *err)
{
	char		path[PATH_MAX];
	QcSitePaths sites;
	QsStore    *store;
	QcStatus	status;

	memset(rows, 0, sizeof(*rows));
	if (checkpoint_in_use(dump))
		return qc_error_at(err, QC_BUSY, "store", UINT64_MAX, "a server uses the checkpoint");
	status = qc_sites_read(dump->io, &sites, err);
	if (status != QC_OK)
		return status;
	if (snprintf(path, sizeof(path), "%s/store", sites.path[QC_SITE_CHECKPOINT][0] != '\0' ?
				 sites.path[QC_SITE_CHECKPOINT] : dump->options.path) >= (int) sizeof(path))
		return qc_error_sys(err, ENAMETOOLONG, "store", "could not open the store");
	status = qs_open(path, MAP_MAX, false, true, &store, err);
	if (status != QC_OK)
		return status;
	status = qs_read(store, checkpoint_count_row, rows, err);
	if (status == QC_OK)
		status = qs_deltas_load(store, err);
	rows->deltas = qs_unfolded(store);
	qs_close(store);
	return status;
}

QcStatus
dump_rows_snapshot(Dump *dump, uint64_t seq, DumpRows *rows, QcSnapshotHead *head, QcError *err)
{
	memset(rows, 0, sizeof(*rows));
	return qc_snapshot_read(dump->io, seq, 0, checkpoint_count_row, rows, head, err);
}

QcStatus
dump_rows_newest(Dump *dump, DumpRows *rows, QcError *err)
{
	uint64_t	seqs[QC_SNAPSHOT_LIST_MAX];
	uint32_t	n = 0;
	QcError		ignored;
	QcSnapshotHead head;
	QcStatus	status = dump_rows_store(dump, rows, err);

	if (status == QC_OK && rows->seq > 0)
		return QC_OK;
	if (qc_snapshot_list(dump->io, seqs, &n, &ignored) != QC_OK)
		n = 0;
	for (uint32_t i = 0; i < n; i++)
	{
		dump_rows_free(rows);
		if (dump_rows_snapshot(dump, seqs[i], rows, &head, &ignored) == QC_OK)
			return QC_OK;
	}
	return status;
}

void
dump_rows_free(DumpRows *rows)
{
	free(rows->queues);
	free(rows->partitions);
	memset(rows, 0, sizeof(*rows));
}
