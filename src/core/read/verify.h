/*
 * verify.h
 *		Checking a log file for damage, and mending a damaged place.
 *
 * No lock is needed: written bytes change only in a repair, and a file that is deleted meanwhile
 * gives QC_MISSING. These functions use malloc. They serve qlog_verify(), qlog_repair() and the
 * scrub worker.
 */
#ifndef QC_READ_VERIFY_H
#define QC_READ_VERIFY_H

#include "core/dir/file_cache.h"
#include "core/format/record.h"

/* A damaged place in a log file. */
typedef struct QcFinding
{
	uint64_t	log;
	uint64_t	file;
	uint64_t	position;
	uint64_t	bytes;			/* length; 0 for an intact record with a wrong content */
	uint64_t	seq;			/* of the record before it in the file, 0 = none */
	uint64_t	next_seq;		/* of the record behind it, 0 = none */
	bool		by_index;		/* the only evidence is the .qidx, which may predate a rewrite */
	bool		foreign;		/* the record there, and maybe more of the file, is of another log */
	bool		is_last;		/* no intact record follows it in the written part of its file */
	char		text[160];
} QcFinding;

/* The arguments of qc_verify_file(). */
typedef struct QcVerify
{
	QcFiles    *files;
	uint64_t	log;
	uint64_t	file;
	uint64_t	end;			/* end of the written part; 0 for a closed file */
	bool		deep;			/* unpack and decode messages too */
	void	   *context;		/* for the callbacks, which must not longjmp */

	/* Receives each damaged place. Returning false stops with QC_INTERRUPTED. */
	bool		(*finding) (void *context, const QcFinding *finding);

	/* Receives each good message record; false means out of memory. May be NULL. */
	bool		(*record) (void *context, uint64_t partition, uint64_t first, uint32_t count);

	/* Does this partition belong to the log? Only the first no is reported. May be NULL. */
	bool		(*belongs) (void *context, uint64_t partition);

	/* Receives the number of bytes read since its last call; false stops. May be NULL. */
	bool		(*progress) (void *context, uint64_t bytes);
} QcVerify;

/*
 * Check the checksum of each record from the file's header to the end of its written part. Damage
 * is passed to the `finding` callback; it neither ends the check nor is returned as an error.
 */
extern QcStatus qc_verify_file(const QcVerify *verify, QcError *err);

/*
 * Visit the message records that begin in [position, position + bytes) according to the file's
 * .qidx. Returns QC_NOTFOUND if there is no valid .qidx.
 */
typedef void (*QcLostVisitor) (void *context, uint64_t partition, uint64_t first, uint32_t count);
extern QcStatus qc_verify_lost(QcFiles *files, uint64_t log, uint64_t file, uint64_t position,
							   uint64_t bytes, QcLostVisitor visit, void *context, QcError *err);

/*
 * Can the place be mended? The end of a file always can. Elsewhere a pad or a file header must fit,
 * and a neighbouring record must supply a seq.
 */
extern bool qc_verify_mendable(const QcFinding *finding);

/*
 * Mend a damaged place, so that the records after it can be reached. Its bytes are saved durably
 * in "<file>.bad.<position>", and then replaced by a pad record or a file header, or by zeros at the
 * end of a closed file. The call may be repeated after a crash. Returns QC_INVALID, and changes
 * nothing, if the place is not mendable.
 *
 * `end` is that of the verification. If the damage reaches it, the pads do too, so a file that was cut
 * short gets its length back. `through` is then the last seq that a record before `end` can have had.
 *
 * The caller must ensure that no start needs an entry from this place (qc_low_water).
 */
extern QcStatus qc_verify_mend(QcFiles *files, const QcFinding *finding, uint64_t end, uint64_t through, int64_t now, QcError *err);

/* The two steps of that, for a caller with other bytes: save the old ones, and durably write the new ones. */
extern QcStatus qc_verify_keep(QcFiles *files, const QcFinding *finding, const uint8_t *bytes, size_t len, QcError *err);
extern QcStatus qc_verify_overwrite(QcFiles *files, const QcFinding *finding, const uint8_t *bytes, size_t len, QcError *err);

#endif							/* QC_READ_VERIFY_H */
