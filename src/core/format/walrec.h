/*
 * walrec.h
 *		Bodies of the WAL records of qlog's resource manager, and the stash: the file into which
 *		redo copies them for recovery.
 *
 *	 entry		u16 version = 1, u16 flags (QC_ENTRY_CARRIED or QC_ENTRY_REFERENCED), u64 directory id,
 *				u64 epoch, u64 seq, u64 full xid (0 = committed by itself), then
 *				carried:	u32 number of parts, and per part: u64 log, u32 size, the record's bytes as
 *							they lie in the log; the whole entry (kind 2) last, stubs are not carried
 *				referenced:	u64 XXH3_64 of the entry payload, u32 its length
 *	 barrier	u16 version, u16 zero, u64 directory id, u64 epoch, u64 S
 *	 epoch		as a carried entry: the one that begins the epoch, with the epoch's first seq as its own
 *
 * Stash file: magic "QNSTASH2", a random salt twice and the synced size, each a u64 followed by its XXH3_64
 * (or "QNSTASH1" alone), then per record: u32 body length, u32 record type, u32 timeline,
 * u32 zero, u64 end LSN, u64 XXH3_64 of the 24 bytes before and the body, XOR salt; body.  A torn tail ends it;
 * the same (type, timeline, LSN) again is a repeated redo and counts once.
 */
#ifndef QC_FORMAT_WALREC_H
#define QC_FORMAT_WALREC_H

#include "core/base/bytes.h"
#include "core/base/error.h"

#define QC_WALREC_VERSION		1
#define QC_WALREC_CARRIED_HEAD	40	/* bytes before the first part */
#define QC_WALREC_PART_HEAD		12	/* bytes before the record of a part */
#define QC_WALREC_REFERENCED_SIZE 48
#define QC_WALREC_MARK_SIZE		28	/* of a barrier */
#define QC_STASH_MAGIC			"QNSTASH1"
#define QC_STASH_MAGIC_SIZE		8
#define QC_STASH_SALTED			"QNSTASH2"
#define QC_STASH_FIELD_SIZE		16	/* a number of the header and its checksum */
#define QC_STASH_SYNCED_AT		(QC_STASH_MAGIC_SIZE + 2 * QC_STASH_FIELD_SIZE)
#define QC_STASH_BEGIN_SIZE		(QC_STASH_SYNCED_AT + QC_STASH_FIELD_SIZE)
#define QC_STASH_HEAD_SIZE		32

typedef enum QcWalKind
{
	QC_WAL_ENTRY = 0x10,
	QC_WAL_BARRIER = 0x20,
	QC_WAL_EPOCH = 0x30
} QcWalKind;

typedef struct QcWalEntry
{
	uint16_t	flags;
	uint64_t	directory;
	uint64_t	epoch;
	uint64_t	seq;
	uint64_t	xid;
	uint32_t	nparts;			/* carried */
	QcReader	parts;			/* stands before the first part */
	uint64_t	digest;			/* referenced */
	uint32_t	entry_len;		/* referenced */
} QcWalEntry;

typedef struct QcWalMark		/* barrier */
{
	uint64_t	directory;
	uint64_t	epoch;
	uint64_t	seq;			/* S */
} QcWalMark;

/*
 * Write a carried entry's head, the number of parts included (40 bytes), or a whole referenced
 * entry (48 bytes).  Of a carried entry the caller then puts exactly nparts parts, each a part head
 * followed by the record's bytes.  entry->flags is exactly one of the two.
 */
extern void qc_wal_entry_put(QcWriter *w, const QcWalEntry *entry);
extern void qc_wal_part_put_head(QcWriter *w, uint64_t log, uint32_t record_size);

extern void qc_wal_mark_put(QcWriter *w, const QcWalMark *mark);

/*
 * Decode and check the structure: exactly one of the flags, parts that fill the body exactly and
 * agree with the len of their records, at least one part.  Checksums of the records are left to
 * qc_record_decode.  QC_VERSION for an unknown version or unknown flags.
 */
extern QcStatus qc_wal_entry_decode(const uint8_t *body, size_t len, QcWalEntry *entry, QcError *err);
extern QcStatus qc_wal_mark_decode(const uint8_t *body, size_t len, QcWalMark *mark, QcError *err);

/* Next part of a carried entry: its log and the record bytes in place. QC_END after the last. */
extern QcStatus qc_wal_part_get(QcReader *parts, uint64_t *log, const uint8_t **record,
								uint32_t *size, QcError *err);

typedef struct QcStashRecord
{
	QcWalKind	kind;
	uint32_t	timeline;
	uint64_t	end_lsn;
	const uint8_t *body;
	uint32_t	body_len;
} QcStashRecord;

/* Write the header of an empty stash. */
extern void qc_stash_put_begin(uint8_t begin[QC_STASH_BEGIN_SIZE], uint64_t salt);

/* Write a number of the header with its checksum. */
extern void qc_stash_put_field(uint8_t field[QC_STASH_FIELD_SIZE], uint64_t value);

/* Return the offset of the first record.  If the header is short or damaged, return 0; *salt is then a guess. */
extern size_t qc_stash_begin(const uint8_t *buf, size_t len, uint64_t *salt);

/*
 * Return the number of bytes that the header says were synced, or 0 if it does not say.  No record below that
 * size can be torn, unless the file is shorter: it is then a copy that was taken while the stash grew.
 */
extern uint64_t qc_stash_synced(const uint8_t *buf, size_t len);

/*
 * Judge the bad record at offset `at` of a whole stash.  Return 0 if it is a torn tail.  Otherwise it is damage,
 * and the result is the offset of the next intact record, or len.
 */
extern size_t qc_stash_damage_end(const uint8_t *buf, size_t len, size_t at, uint64_t salt);

/* Salt a head that qc_stash_put_head has written. */
extern void qc_stash_salt(uint8_t head[QC_STASH_HEAD_SIZE], uint64_t salt);

/* qc_stash_get in a stash with this salt. */
extern QcStatus qc_stash_get_salted(const uint8_t *buf, size_t avail, uint64_t salt,
									QcStashRecord *record, size_t *size, QcError *err);

/* Can a record begin with this head, of which `left` bytes and the head are in the file?  For searches: cheap. */
extern bool qc_stash_plausible(const uint8_t head[QC_STASH_HEAD_SIZE], uint64_t left);

extern void qc_stash_put_head(uint8_t head[QC_STASH_HEAD_SIZE], const QcStashRecord *record);

/*
 * Decode at buf: QC_END with no byte left, QC_SHORT or QC_DAMAGED = torn tail from here on,
 * QC_VERSION = intact but of an unknown type; *size = bytes taken.
 */
extern QcStatus qc_stash_get(const uint8_t *buf, size_t avail, QcStashRecord *record, size_t *size,
							 QcError *err);

#endif							/* QC_FORMAT_WALREC_H */
