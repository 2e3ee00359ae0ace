/*
 * blocks.h
 *		The blocks of which the history's files consist.
 *
 *		u32			"QPB1"
 *		u64			XXH3_64 of all that follows, with the file's number plus the block's offset as the seed
 *		u32			number of words
 *		u32, u32	bytes of the body as it is stored, and unpacked
 *		i64, i64	the oldest and the newest time in it
 *		n x u64		words: hashes and random bits, which no compression would shorten
 *		bytes		body, as one zstd frame if it is stored shorter than it is
 *
 * The files are never synced, and a standby may fail to write a block. So any part of a file may be missing.
 */
#ifndef QC_PAST_BLOCKS_H
#define QC_PAST_BLOCKS_H

#include "core/base/bytes.h"
#include "core/base/error.h"

#define QC_PAST_HEADER_SIZE 40
#define QC_PAST_WORDS_MAX	16384
#define QC_PAST_BODY_MAX	65536
#define QC_PAST_BLOCK_MAX	(QC_PAST_HEADER_SIZE + 8 * QC_PAST_WORDS_MAX + QC_PAST_BODY_MAX)

/* A block in memory. The pointers are borrowed. */
typedef struct QcPastBlock
{
	const uint8_t *words;
	const uint8_t *body;
	uint32_t	nwords;
	uint32_t	stored_len;		/* of the body at the pointer */
	uint32_t	body_len;
	int64_t		oldest;
	int64_t		newest;
} QcPastBlock;

static inline uint32_t
qc_past_block_size(const QcPastBlock *block)
{
	return QC_PAST_HEADER_SIZE + 8 * block->nwords + block->stored_len;
}

/* Encode a block whose body is not packed yet, without its checksum. Returns its size, which is at most QC_PAST_BLOCK_MAX. */
extern uint32_t qc_past_block_put(uint8_t *out, const QcPastBlock *block, bool may_pack);

/* Add the checksums to such blocks, which are to lie in a file from this offset on. */
extern void qc_past_blocks_seal(uint8_t *blocks, size_t len, uint64_t file, uint64_t offset);

/*
 * Find the first intact block in len bytes, which lie in a file from this offset on. Returns its place among
 * these bytes, or len if there is none.
 */
extern size_t qc_past_block_find(const uint8_t *bytes, size_t len, uint64_t file, uint64_t offset, QcPastBlock *block);

/* Unpack the body into `room` if it is packed, and let the block point to it. Returns false if that is impossible. */
extern bool qc_past_block_unpack(QcPastBlock *block, uint8_t room[QC_PAST_BODY_MAX]);

extern bool qc_past_block_has_word(const QcPastBlock *block, uint64_t word);

#endif							/* QC_PAST_BLOCKS_H */
