/*
 * ring.c
 *		The shared buffer between sequencing and the log files; see ring.h for the locking rules.
 */
#include "core/commit/ring.h"

#include <assert.h>
#include <stdlib.h>
#include <string.h>

#include "core/base/mutant.h"

#define ROUND16(n) (((n) + 15) / 16 * 16)
#define ROUND_LINE(n) (((n) + QC_CACHE_LINE - 1) / QC_CACHE_LINE * QC_CACHE_LINE)
#define SLICES_MAX 256
#define PAGE 4096
#define REWIND_SHARE 16			/* the head may return to the start after this fraction of the
								 * buffer */

_Static_assert(sizeof(QcRingEntry) == 32 && sizeof(QcPart) == 32, "ring layout");

static uint8_t *
ring_buffer(QcRing *ring)
{
	return (uint8_t *) ring + ROUND_LINE(sizeof(QcRing));
}

static QcRingEntry *
ring_entry_at(QcRing *ring, uint64_t offset)
{
	qc_assert(offset % 16 == 0);
	return (QcRingEntry *) (ring_buffer(ring) + offset % ring->size);
}

uint64_t
qc_ring_block_size(uint64_t size)
{
	return ROUND_LINE(sizeof(QcRing)) + ROUND16(size);
}

QcRing *
qc_ring_init(void *block, uint64_t size, uint64_t last_seq)
{
	QcRing	   *ring = block;

	memset(ring, 0, sizeof(*ring));
	ring->size = size / 16 * 16;
	ring->wide_from = QC_RING_WIDE_FROM;
	atomic_store(&ring->written_seq, last_seq);
	atomic_store(&ring->durable_seq, last_seq);
	return ring;
}

uint64_t
qc_ring_need(const QcRing *ring, uint32_t nparts, uint64_t bytes, bool *big)
{
	uint64_t	need = sizeof(QcRingEntry) + (uint64_t) nparts * sizeof(QcPart) + ROUND16(bytes);

	*big = need > ring->size / 8;

	/* The header and the first part then share a cache line, and two entries never do. */
	return ROUND_LINE(*big ? need - ROUND16(bytes) : need);
}

/*
 * An entry never wraps: one that does not fit before the end of the buffer takes the rest of it as
 * well.
 */
bool
qc_ring_has_room(const QcRing *ring, uint64_t need)
{
	uint64_t	head = atomic_load_explicit(&ring->head, memory_order_relaxed);
	uint64_t	used = head - atomic_load_explicit(&ring->written, memory_order_acquire);
	uint64_t	to_end = ring->size - head % ring->size;

	assert(need <= qc_ring_need_max(ring));
	return used + need + (to_end < need ? to_end : 0) <= ring->size;
}

void
qc_ring_touch(QcRing *ring, uint64_t need)
{
	uint64_t	head = atomic_load_explicit(&ring->head, memory_order_relaxed);

	for (uint64_t at = 0; at < need; at += PAGE)
		(void) *(volatile uint8_t *) (ring_buffer(ring) + (head + at) % ring->size);
	(void) *(volatile uint8_t *) (ring_buffer(ring) + (head + need) % ring->size);
}

/*
 * Should the head return to the start early? If the writer keeps up, all processes then work in a
 * few pages that they have mapped and cached. The start must be nearly free, because it is the only
 * room until the writer has passed the filler.
 */
static bool
ring_should_rewind(QcRing *ring, uint64_t head, uint64_t need)
{
	uint64_t	offset = head % ring->size;

	return offset >= ring->size / REWIND_SHARE &&
		head + need - atomic_load_explicit(&ring->written, memory_order_acquire) <= offset / 8;
}

QcRingEntry *
qc_ring_take(QcRing *ring, uint64_t need, uint64_t seq, uint32_t nparts)
{
	uint64_t	head = atomic_load_explicit(&ring->head, memory_order_relaxed);
	uint64_t	to_end = ring->size - head % ring->size;
	QcRingEntry *entry;

	assert(qc_ring_has_room(ring, need));
	qc_assert(seq != 0 && need >= sizeof(QcRingEntry));
	if (to_end < need || ring_should_rewind(ring, head, need))
	{
		/* Skip the rest of the buffer. If it is too small for a header, the filler is implied. */
		if (to_end >= sizeof(QcRingEntry))
		{
			entry = ring_entry_at(ring, head);
			entry->seq = 0;
			entry->size = (uint32_t) to_end;
			entry->nparts = 0;
			atomic_store_explicit(&entry->filled, 1, memory_order_relaxed);
		}
		head += to_end;
	}
	entry = ring_entry_at(ring, head);
	entry->seq = seq;
	entry->size = (uint32_t) need;
	entry->nparts = nparts;
	atomic_store_explicit(&entry->filled, 0, memory_order_relaxed);
	atomic_store_explicit(&ring->head, head + need, memory_order_release);
	return entry;
}

void
qc_ring_fill(QcRingEntry *entry)
{
	atomic_store_explicit(&entry->filled, 1, memory_order_release);
}

/* An iterator over the entries from `written` up to the first one that is not filled. */
typedef struct Walk
{
	QcRing	   *ring;
	uint64_t	at;
	uint64_t	head;
} Walk;

/* The next entry, skipping fillers; NULL at the head or an unfilled entry. Needs the write lock. */
static QcRingEntry *
ring_walk_next(Walk *walk)
{
	qc_assert(walk->at <= walk->head);
	for (;;)
	{
		uint64_t	to_end = walk->ring->size - walk->at % walk->ring->size;
		QcRingEntry *entry;

		if (walk->at == walk->head)
			return NULL;
		if (to_end < sizeof(QcRingEntry))
		{
			walk->at += to_end;
			continue;
		}
		entry = ring_entry_at(walk->ring, walk->at);
		if (atomic_load_explicit(&entry->filled, memory_order_acquire) == 0)
			return NULL;
		walk->at += entry->size;
		if (entry->seq != 0)
			return entry;
	}
}

static Walk
ring_walk_begin(QcRing *ring)
{
	return (Walk)
	{
		ring, atomic_load_explicit(&ring->written, memory_order_relaxed),
			atomic_load_explicit(&ring->head, memory_order_acquire)
	};
}

uint64_t
qc_ring_filled_seq(QcRing *ring)
{
	Walk		walk = ring_walk_begin(ring);
	uint64_t	seq = atomic_load_explicit(&ring->written_seq, memory_order_relaxed);
	QcRingEntry *entry;

	while ((entry = ring_walk_next(&walk)) != NULL)
		seq = entry->seq;
	return seq;
}

/* Add a file to its log's range of unsynced files, and list the log. Needs the write lock. */
static void
ring_note_dirty(QcState *st, QcRing *ring, QcLog *log, uint64_t file)
{
	qc_assert(log->dirty_first <= log->dirty_last);
	if (log->dirty_first == 0)
	{
		log->dirty_first = log->dirty_last = file;
		log->dirty_next = ring->dirty_logs;
		ring->dirty_logs = QC_REF(st, log);
		return;
	}
	if (file < log->dirty_first)
		log->dirty_first = file;
	if (file > log->dirty_last)
		log->dirty_last = file;
}

/* One pwritev under construction: consecutive bytes of one file. */
typedef struct Run
{
	QcLog	   *log;
	uint64_t	file;
	uint64_t	position;
	uint64_t	end;
	int			n;
	QcIoSlice	slices[SLICES_MAX];
} Run;

/* Write the collected slices, if any, with one call and empty the run. Needs the write lock. */
static QcStatus
ring_write_run(QcFiles *files, Run *run, QcError *err)
{
	QcHandle	handle;
	QcStatus	status;
	int			rc;

	qc_assert(run->n <= SLICES_MAX);
	if (run->n == 0)
		return QC_OK;
	status = qc_files_get(files, run->log->id, run->file, true, &handle, err);
	if (status != QC_OK)
		return status;
	rc = files->io->write(files->io->context, handle, run->slices, run->n, run->position);
	run->n = 0;
	if (rc != 0)
	{
		char		path[QC_PATH_MAX];

		qc_path_file(path, files->layout, run->log->id, run->file, "qlog");
		return qc_error_sys(err, rc, path, "could not write log file");
	}
	return QC_OK;
}

/*
 * Add a part to the run. The run is written first if it is full or the part does not continue it.
 * Needs the write lock.
 */
static QcStatus
ring_add_to_run(QcState *st, QcFiles *files, Run *run, const QcPart *part, const uint8_t *bytes,
				QcError *err)
{
	QcLog	   *log = QC_AT(st, QcLog, part->log);
	QcStatus	status = QC_OK;

	qc_assert(!part->written);
	if (run->n > 0 && (run->log != log || run->file != part->file ||
					   run->end != part->position || run->n == SLICES_MAX))
		status = ring_write_run(files, run, err);
	if (status != QC_OK)
		return status;
	if (run->n == 0)
	{
		run->log = log;
		run->file = part->file;
		run->position = part->position;
	}

	/* The records of one entry are neighbours in the ring too. */
	if (run->n > 0 && (const uint8_t *) run->slices[run->n - 1].bytes + run->slices[run->n - 1].len == bytes + part->offset)
		run->slices[run->n - 1].len += part->size;
	else
		run->slices[run->n++] = (QcIoSlice) {bytes + part->offset, part->size};
	run->end = part->position + part->size;
	return QC_OK;
}

/*
 * Write one log's parts of all entries up to the offset `stop`, and mark their files as dirty.
 * Going log by log costs one write per log even if entries of several logs are interleaved in the
 * ring. Needs the write lock.
 */
static QcStatus
ring_write_log(QcState *st, QcRing *ring, QcFiles *files, Walk walk, uint64_t stop, QcRef log, Run *run,
			   QcError *err)
{
	QcRingEntry *entry;
	QcStatus	status = QC_OK;

	qc_assert(walk.at < stop && stop <= walk.head);
	run->n = 0;
	while (walk.at < stop && status == QC_OK && (entry = ring_walk_next(&walk)) != NULL)
	{
		QcPart	   *parts = qc_ring_parts(entry);

		for (uint32_t i = 0; i < entry->nparts && status == QC_OK; i++)
		{
			if (parts[i].log != log)
				continue;
			if (!(parts[i].written && QC_MUTATED(QC_MUTANT_OWN_WRITE_CLEAN)))
				ring_note_dirty(st, ring, QC_AT(st, QcLog, log), parts[i].file);
			if (!parts[i].written)
				status = ring_add_to_run(st, files, run, &parts[i], qc_ring_bytes(entry), err);
		}
	}
	return status == QC_OK ? ring_write_run(files, run, err) : status;
}

#define LOGS_AT_ONCE 64

_Static_assert(QC_RING_WIDE_FROM <= LOGS_AT_ONCE, "an entry that cannot be joined with others is written by its owner");

/*
 * Advance the walk over as many entries as touch at most LOGS_AT_ONCE logs together. Returns the
 * number of these logs, and the last entry's seq in *last_seq. If the first entry alone touches
 * more, the walk passes only that entry, *wide points to it, and the result is 0. Needs the write
 * lock.
 */
static uint32_t
ring_collect_logs(Walk *walk, QcRef logs[LOGS_AT_ONCE], uint64_t *last_seq, QcRingEntry **wide)
{
	uint32_t	n = 0;
	Walk		ahead = *walk;
	QcRingEntry *entry;

	*wide = NULL;
	while ((entry = ring_walk_next(&ahead)) != NULL)
	{
		QcPart	   *parts = qc_ring_parts(entry);
		uint32_t	before = n;

		for (uint32_t i = 0; i < entry->nparts; i++)
		{
			uint32_t	k = 0;

			while (k < n && logs[k] != parts[i].log)
				k++;
			if (k < n)
				continue;
			if (n == LOGS_AT_ONCE)
			{
				if (before == 0)
				{
					*wide = entry;
					*last_seq = entry->seq;
					*walk = ahead;
				}
				return before;
			}
			logs[n++] = parts[i].log;
		}
		*last_seq = entry->seq;
		*walk = ahead;
	}
	return n;
}

/* Write an entry of more than LOGS_AT_ONCE logs in the order of its parts. Needs the write lock. */
static QcStatus
ring_write_wide(QcState *st, QcRing *ring, QcFiles *files, QcRingEntry *entry, Run *run, QcError *err)
{
	QcPart	   *parts = qc_ring_parts(entry);
	QcStatus	status = QC_OK;

	qc_assert(entry->nparts > LOGS_AT_ONCE);
	run->n = 0;
	for (uint32_t i = 0; i < entry->nparts && status == QC_OK; i++)
	{
		ring_note_dirty(st, ring, QC_AT(st, QcLog, parts[i].log), parts[i].file);
		if (!parts[i].written)
			status = ring_add_to_run(st, files, run, &parts[i], qc_ring_bytes(entry), err);
	}
	return status == QC_OK ? ring_write_run(files, run, err) : status;
}

QcStatus
qc_ring_write(QcState *st, QcRing *ring, QcFiles *files, QcError *err)
{
	Walk		walk = ring_walk_begin(ring);

	for (;;)
	{
		Walk		start = walk;
		QcRef		logs[LOGS_AT_ONCE];
		uint64_t	seq = 0;
		QcRingEntry *wide;
		uint32_t	n = ring_collect_logs(&walk, logs, &seq, &wide);
		Run			run;
		QcStatus	status = QC_OK;

		if (n == 0 && wide == NULL)
			return QC_OK;
		if (wide != NULL)
			status = ring_write_wide(st, ring, files, wide, &run, err);
		for (uint32_t i = 0; i < n && status == QC_OK; i++)
			status = ring_write_log(st, ring, files, start, walk.at, logs[i], &run, err);
		if (status != QC_OK)
			return status;
		atomic_store_explicit(&ring->written, walk.at, memory_order_release);
		atomic_store_explicit(&ring->written_seq, seq, memory_order_release);
		if (QC_MUTATED(QC_MUTANT_APPLY_BEFORE_DURABLE))
			qc_ring_publish(ring, seq);
	}
}

/* Order parts by log, file and position. */
static int
ring_compare_parts(const void *a, const void *b)
{
	const QcPart *x = a;
	const QcPart *y = b;

	if (x->log != y->log)
		return x->log < y->log ? -1 : 1;
	if (x->file != y->file)
		return x->file < y->file ? -1 : 1;
	return x->position < y->position ? -1 : x->position > y->position;
}

void
qc_ring_write_own(QcState *st, QcRingEntry *entry, QcFiles *files)
{
	QcPart	   *parts = qc_ring_parts(entry);
	QcStatus	status = QC_OK;
	QcError		ignored;
	Run			run;

	qc_assert(atomic_load(&entry->filled) == 0);

	/* A log's messages and its stub are neighbours in the file, so one call writes both. */
	qsort(parts, entry->nparts, sizeof(QcPart), ring_compare_parts);
	run.n = 0;
	for (uint32_t i = 0; i < entry->nparts && status == QC_OK; i++)
		status = ring_add_to_run(st, files, &run, &parts[i], qc_ring_bytes(entry), &ignored);
	if (status == QC_OK && !QC_MUTATED(QC_MUTANT_OWN_WRITE_SHORT))
		status = ring_write_run(files, &run, &ignored);
	for (uint32_t i = 0; i < entry->nparts && status == QC_OK; i++)
		parts[i].written = 1;
}

uint32_t
qc_ring_take_dirty(QcState *st, QcRing *ring, QcDirtyFile *out, uint32_t max, uint64_t *seq,
				   bool *more)
{
	uint64_t	written_seq = atomic_load_explicit(&ring->written_seq, memory_order_relaxed);
	uint32_t	n = 0;

	qc_assert(max > 0);

	/* A new sync begins. Logs that become dirty from now on are left to the next one. */
	if (ring->due_logs == 0)
	{
		ring->due_logs = ring->dirty_logs;
		ring->dirty_logs = 0;
		ring->due_seq = written_seq;
	}
	*seq = ring->due_seq;
	if (QC_MUTATED(QC_MUTANT_SYNC_COVERS_LATER))
		*seq = written_seq;
	if (QC_MUTATED(QC_MUTANT_ACK_PER_LOG))
	{
		*seq = written_seq;
		max = 1;
	}
	while (ring->due_logs != 0 && n < max)
	{
		QcLog	   *log = QC_AT(st, QcLog, ring->due_logs);

		out[n++] = (QcDirtyFile)
		{
			log->id, log->dirty_first
		};
		if (log->dirty_first < log->dirty_last)
		{
			log->dirty_first++;
			continue;
		}
		log->dirty_first = log->dirty_last = 0;
		ring->due_logs = log->dirty_next;
		log->dirty_next = 0;
	}
	*more = ring->due_logs != 0 && !QC_MUTATED(QC_MUTANT_ACK_PER_LOG);
	return n;
}

uint32_t
qc_ring_list_dirty(QcState *st, const QcRing *ring, QcDirtyFile *out, uint32_t max)
{
	const QcLog *log = QC_AT(st, QcLog, ring->dirty_logs);
	uint32_t	n = 0;

	for (; log != NULL && n < max; log = QC_AT(st, QcLog, log->dirty_next))
		out[n++] = (QcDirtyFile) {log->id, log->dirty_last};
	return n;
}

QcStatus
qc_ring_sync_file(QcFiles *files, const QcDirtyFile *file, QcError *err)
{
	QcHandle	handle;
	QcStatus	status = qc_files_get(files, file->log, file->file, true, &handle, err);
	int			rc;

	if (status != QC_OK)
		return status;
	rc = files->io->sync(files->io->context, handle);
	if (rc != 0)
	{
		char		path[QC_PATH_MAX];

		qc_path_file(path, files->layout, file->log, file->file, "qlog");
		return qc_error_sys(err, rc, path, "could not sync log file");
	}
	return QC_OK;
}

void
qc_ring_publish(QcRing *ring, uint64_t seq)
{
	assert(seq <= atomic_load_explicit(&ring->written_seq, memory_order_relaxed));
	if (seq > atomic_load_explicit(&ring->durable_seq, memory_order_relaxed))
		atomic_store_explicit(&ring->durable_seq, seq, memory_order_release);
}
