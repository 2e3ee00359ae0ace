/*
 * refill.h
 *		Writing the records that the WAL still has into the holes of a log (doc/internals/protocol.md, R14).
 *
 * A hole is a damaged place below the end of a log. Its intact neighbours show which records stood
 * there: those of the log that lie between them in the order of seqs. The neighbours may be in
 * different files, and a file may have been cut short or be gone. So a hole has a part in each file.
 *
 * The caller finds the holes, offers each of qlog's WAL records once, has them spread over the
 * parts, and then writes the parts that are due.
 *
 * Reclaim may have removed records between the neighbours. If so, or if not all records fit, only
 * those are written that are needed. They may then lie elsewhere than before, as after a rewrite.
 *
 * The callers are a start (refill_start.c) and qlog_repair(). These functions use malloc.
 */
#ifndef QC_RECOVER_REFILL_H
#define QC_RECOVER_REFILL_H

#include "core/format/walrec.h"
#include "core/read/scan.h"
#include "core/state/state.h"

/* The intact record beside a hole. */
typedef struct QcNeighbour
{
	uint64_t	seq;
	bool		has_messages;	/* otherwise it is an entry or a stub */
	uint64_t	partition;
	uint64_t	first;
} QcNeighbour;

/* Unsalted records, one after the other. */
typedef struct QcFilling
{
	uint8_t    *bytes;
	uint32_t	len;
	uint32_t	cap;
	uint64_t	last_seq;
	uint32_t	limit;			/* of len */
	bool		is_unusable;	/* they exceed the limit */
} QcFilling;

/* The part of a hole that lies in one file. */
typedef struct QcHolePart
{
	uint64_t	log;
	uint64_t	file;
	uint64_t	position;		/* 0 if the file's header is written too */
	uint64_t	end;			/* it may lie beyond the end of the file */
	bool		ends_file;		/* no record follows it in its file, which is closed */
	bool		is_missing;		/* the file does not exist */
	bool		is_bad;			/* it does, and has bad bytes or no record */
	uint64_t	digest;			/* of its bytes when it was found */
	bool		is_due;			/* it is to be written, with: */
	QcFilling	filling;		/* its share of the hole's records, in the hole's memory */
} QcHolePart;

/* A damaged place, and the records that were offered for it. */
typedef struct QcHole
{
	uint64_t	log;
	uint32_t	first_part;		/* in QcRefill.parts, in the order of their files */
	uint32_t	nparts;
	uint32_t	growing_part;	/* the one of these that may be lengthened, or UINT32_MAX */
	bool		is_damage;		/* bytes show that; otherwise it may be the mere end of a file */
	bool		lacks_file;		/* a file between the neighbours is gone, perhaps through reclaim */
	QcNeighbour after;			/* the record before it; its seq is 0 if there is none */
	QcNeighbour before;			/* the record behind it, likewise */
	uint64_t	last_seq;		/* the last entry that can have had a record in it */
	uint64_t	offered;		/* bytes of all records between the neighbours */
	QcFilling	all;
	QcFilling	needed;			/* only the records that reclaim cannot have removed */
} QcHole;

/* Set the first six fields, and zero the rest. */
typedef struct QcRefill
{
	QcFiles    *files;
	QcState    *st;
	void		(*lock) (bool take);	/* takes or releases the state lock; NULL in a start */
	int64_t		now;			/* wall clock, microseconds */
	uint64_t	low_water;		/* each record of a later entry is needed */
	bool		follows;		/* the logs are a follower's */
	uint32_t	nholes;
	uint32_t	cap_holes;
	QcHole	   *holes;
	uint32_t	nparts;
	uint32_t	cap_parts;
	QcHolePart *parts;
} QcRefill;

/*
 * Add the holes of a log that may have held entries from seq `from` on. The log is written up to
 * `stop`, where it has the entries up to `through`.
 */
extern QcStatus qc_refill_find(QcRefill *refill, uint64_t log, uint64_t from, QcScanPlace stop, uint64_t through,
							   QcError *err);

/* Give the holes their records of an entry, which must belong to this directory and this history. */
extern QcStatus qc_refill_offer(QcRefill *refill, const QcWalEntry *wal, QcError *err);

/*
 * Do the offered records suffice for the last file of the log, from its last intact record up to
 * `stop`? That shows that none is missing only if the WAL has every record since its first one.
 */
extern bool qc_refill_reaches_back(const QcRefill *refill, uint64_t log);

/* After the last offer, find the parts that are due, and their records. */
extern void qc_refill_spread(QcRefill *refill);

/* Decode the record at *at, and advance. Returns false after the last one. */
extern bool qc_filling_next(const QcFilling *filling, uint32_t *at, QcRecord *record);

/*
 * Write the records of a part durably, and pad its rest. Its old bytes are kept as a repair keeps
 * them, and the file's indexes are removed. Returns QC_BUSY if the part has changed.
 */
extern QcStatus qc_refill_write(QcRefill *refill, const QcHolePart *part, QcError *err);

extern void qc_refill_end(QcRefill *refill);

/* ---- for the files that implement this header ---- */

/* The offset of the first record that a part can take. */
static inline uint64_t
qc_refill_begin(const QcHolePart *part)
{
	return part->position == 0 ? QC_FILE_HEADER_SIZE : part->position;
}

/* The bytes that a part has for records. */
static inline uint64_t
qc_refill_room(const QcHolePart *part)
{
	return part->end > qc_refill_begin(part) ? part->end - qc_refill_begin(part) : 0;
}

/* Read the *len bytes that the file has of a part. The caller frees *bytes in any case. */
extern QcStatus qc_refill_read(QcFiles *files, const QcHolePart *part, uint8_t **bytes, size_t *len, QcError *err);

#endif							/* QC_RECOVER_REFILL_H */
