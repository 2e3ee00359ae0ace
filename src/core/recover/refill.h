/*
 * refill.h
 *		Writing the records that the WAL still has into the holes of a log (doc/protocol.md, R14).
 *
 * A hole is a damaged place below the end of a log. Its intact neighbours show which records stood
 * there: those of the log that lie between them in the order of seqs. The caller finds the holes,
 * offers each of qlog's WAL records once, and then writes the holes that got records.
 *
 * Reclaim may have taken records out of a file. If not all records fit, only those are written that
 * the state needs. They may then lie elsewhere than before, as after a rewrite.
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
	bool		is_unusable;	/* they exceed the hole, or may never have stood there */
} QcFilling;

/* A damaged place, and the records that were offered for it. */
typedef struct QcHole
{
	uint64_t	log;
	uint64_t	file;
	uint64_t	position;		/* 0 if the file's header is damaged too */
	uint64_t	end;
	bool		ends_file;		/* no record follows it in its file, which is closed */
	uint64_t	digest;			/* of its bytes when it was found */
	QcNeighbour after;			/* the record before it; its seq is 0 if there is none */
	QcNeighbour before;			/* the record behind it, likewise */
	uint64_t	last_seq;		/* the last entry that can have had a record in it */
	QcFilling	all;
	QcFilling	needed;			/* only the message records that the state needs */
} QcHole;

/* Set the first three fields, and zero the rest. */
typedef struct QcRefill
{
	QcFiles    *files;
	QcState    *st;
	void		(*lock) (bool take);	/* takes or releases the state lock; NULL in a start */
	uint32_t	nholes;
	uint32_t	cap_holes;
	QcHole	   *holes;
} QcRefill;

/*
 * Add the holes of a log that may have held entries from seq `from` on. The log is written up to
 * `stop`, where it has the entries up to `through`.
 */
extern QcStatus qc_refill_find(QcRefill *refill, uint64_t log, uint64_t from, QcScanPlace stop, uint64_t through,
							   QcError *err);

/* Give the holes their records of an entry, which must belong to this directory and this history. */
extern QcStatus qc_refill_offer(QcRefill *refill, const QcWalEntry *wal, QcError *err);

/* The records that a hole would get, or NULL if there are none. */
extern const QcFilling *qc_refill_choice(const QcHole *hole);

/* Decode the record at *at, and advance. Returns false after the last one. */
extern bool qc_filling_next(const QcFilling *filling, uint32_t *at, QcRecord *record);

/*
 * Write these records durably, and pad the rest of the hole. Its old bytes are kept as a repair
 * keeps them, and the file's indexes are removed. Returns QC_BUSY if the hole has changed.
 */
extern QcStatus qc_refill_write(QcRefill *refill, const QcHole *hole, QcError *err);

extern void qc_refill_end(QcRefill *refill);

#endif							/* QC_RECOVER_REFILL_H */
