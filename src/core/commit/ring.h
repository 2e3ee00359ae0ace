/*
 * ring.h
 *		The shared buffer between sequencing and the log files.
 *
 * Entries lie in the ring in seq order. Each has a header, a table of parts, and the bytes of
 * these parts. Space is taken under the state lock (sequence.c), filled without a lock (fill.c),
 * and freed by the process that writes it out under the write lock (pg/log/flush.c). `head` and
 * `written` only grow, and an entry never wraps around the end.
 *
 * There is no credit for room in the ring. An entry occupies it only from sequencing until it is
 * written, and its owner never waits for room in between. A process that finds the ring full can
 * therefore always empty it, however many plans hold credit for log space.
 *
 * Invariant: durable_seq <= written_seq <= the last assigned seq, with no gaps below either.
 */
#ifndef QC_COMMIT_RING_H
#define QC_COMMIT_RING_H

#include <stdatomic.h>

#include "core/dir/file_cache.h"
#include "core/state/log.h"

#define QC_RING_WIDE_PART_FROM 16	/* for a part of a transaction, since all its parts add up */
#define QC_RING_WIDE_FROM 64	/* the default of QcRing.wide_from */

/* One record or file header of an entry, and its place in a log file. */
typedef struct QcPart
{
	QcRef		log;
	uint32_t	size;
	uint64_t	file;
	uint64_t	position;
	uint32_t	offset;			/* of its bytes, from qc_ring_bytes */
	uint32_t	written;		/* 1 if its owner has already written it to the file */
} QcPart;

/* The header of an entry in the ring. Nobody else reads the rest until `filled` is set. */
typedef struct QcRingEntry
{
	uint64_t	seq;			/* 0 = filler up to the end of the buffer */
	uint32_t	size;			/* whole, a multiple of 16 */
	uint32_t	nparts;
	_Atomic uint32_t filled;
	uint32_t	unused[3];
	/* QcPart parts[nparts]; bytes */
} QcRingEntry;

/* The header of the ring. head and written are byte counts; an offset is a count modulo size. */
typedef struct QcRing
{
	uint64_t	size;
	_Atomic uint64_t head;		/* bytes taken; changed under the state lock */
	_Atomic uint64_t written;	/* bytes freed; changed under the write lock */
	_Atomic uint64_t written_seq;
	_Atomic uint64_t durable_seq;
	QcRef		dirty_logs;		/* logs to sync, linked by dirty_next; write lock */
	uint32_t	wide_from;		/* an entry with so many logs is written by its owner */

	/* The running sync; write lock. A dirty log is either on this list or on dirty_logs. */
	QcRef		due_logs;		/* those that it has yet to take */
	uint64_t	due_seq;		/* written_seq at its beginning */
	/* buffer of `size` bytes */
} QcRing;

/* Size the block for a ring of `size` bytes, and set up an empty ring that follows last_seq. */
extern uint64_t qc_ring_block_size(uint64_t size);
extern QcRing *qc_ring_init(void *block, uint64_t size, uint64_t last_seq);

/* The ring space that an entry needs. If *big is set, this covers only its header and parts. */
extern uint64_t qc_ring_need(const QcRing *ring, uint32_t nparts, uint64_t bytes, bool *big);

/* The most space that one entry may need. It fits an empty ring, wherever the head is. */
static inline uint64_t
qc_ring_need_max(const QcRing *ring)
{
	return ring->size / 4;
}

/* Is there room now? If not, writing out all entries makes room. Without the state lock, a hint. */
extern bool qc_ring_has_room(const QcRing *ring, uint64_t need);

/*
 * Read the pages that the next entry of this size will probably use. The process then takes its
 * page faults here and not under the state lock; a read fault also maps several pages at once.
 * Needs no lock.
 */
extern void qc_ring_touch(QcRing *ring, uint64_t need);

/*
 * Take space for an entry that is yet to be filled. If it does not fit before the end of the
 * buffer, or if the ring is nearly empty, it goes to the start. qc_ring_has_room must have returned true in this exclusive hold of
 * the state lock.
 */
extern QcRingEntry *qc_ring_take(QcRing *ring, uint64_t need, uint64_t seq, uint32_t nparts);
extern void qc_ring_fill(QcRingEntry *entry);	/* bytes and parts are complete */

static inline QcPart *
qc_ring_parts(QcRingEntry *entry)
{
	return (QcPart *) (entry + 1);
}

static inline uint8_t *
qc_ring_bytes(QcRingEntry *entry)
{
	return (uint8_t *) (qc_ring_parts(entry) + entry->nparts);
}

/* The last seq up to which all entries are filled or written. Needs the write lock. */
extern uint64_t qc_ring_filled_seq(QcRing *ring);

static inline uint64_t
qc_ring_durable(QcRing *ring)
{
	return atomic_load_explicit(&ring->durable_seq, memory_order_acquire);
}

/*
 * Write the entries up to the first unfilled one, with one pwritev for each run of a file. Mark
 * the files as dirty, free the space and advance written_seq. After an error, the entries
 * concerned stay in the ring and the call can be repeated. Needs the write lock.
 */
extern QcStatus qc_ring_write(QcState *st, QcRing *ring, QcFiles *files, QcError *err);

/*
 * Write an entry whose bytes are in the ring, before its owner marks it as filled. Whoever writes the
 * ring then only notes its files as dirty. A failure is left to that writer, who tries again and
 * reports it. Needs no lock.
 */
extern void qc_ring_write_own(QcState *st, QcRingEntry *entry, QcFiles *files);

/* A file to sync, taken out of the dirty list. */
typedef struct QcDirtyFile
{
	uint64_t	log;
	uint64_t	file;
} QcDirtyFile;

/*
 * Take up to max files for a sync, and return their number. If *more is set, sync them and call this
 * again. A sync covers only the logs that were dirty at its first call, so it ends under any load.
 * Each of its calls sets the same *seq, which is durable once all its files are synced. Needs the
 * write lock.
 */
extern uint32_t qc_ring_take_dirty(QcState *st, QcRing *ring, QcDirtyFile *out, uint32_t max,
								   uint64_t *seq, bool *more);

/* List the newest dirty file of up to max logs, and leave them dirty. Needs the write lock. */
extern uint32_t qc_ring_list_dirty(QcState *st, const QcRing *ring, QcDirtyFile *out, uint32_t max);

/* Sync one file.  An error is final: the caller must not go on. */
extern QcStatus qc_ring_sync_file(QcFiles *files, const QcDirtyFile *file, QcError *err);

/*
 * Publish durable_seq (never goes back). The caller has synced every file that was dirty at seq.
 */
extern void qc_ring_publish(QcRing *ring, uint64_t seq);

#endif							/* QC_COMMIT_RING_H */
