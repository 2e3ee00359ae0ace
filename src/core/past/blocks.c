/*
 * blocks.c
 *		Encoding, checking and unpacking the blocks of the history (blocks.h).
 */
#include "core/past/blocks.h"

#include <assert.h>
#include <xxhash.h>

#include "core/base/compress.h"

#define MAGIC			"QPB1"
#define MAGIC_SIZE		4
#define CHECKED_FROM	12		/* behind the checksum */
#define PACKED_MIN		256		/* a shorter body has too few repeats to pay for zstd's header */

uint32_t
qc_past_block_put(uint8_t *out, const QcPastBlock *block, bool may_pack)
{
	QcPastBlock stored = *block;
	uint8_t    *body = out + QC_PAST_HEADER_SIZE + 8 * (size_t) block->nwords;
	size_t		packed = 0;
	QcWriter	w;

	assert(block->nwords <= QC_PAST_WORDS_MAX && block->body_len <= QC_PAST_BODY_MAX);
	if (!may_pack || block->body_len < PACKED_MIN || qc_compress(body, block->body, block->body_len, 1, &packed, NULL) != QC_OK || packed == 0)
	{
		memcpy(body, block->body, block->body_len);
		packed = block->body_len;
	}
	stored.stored_len = (uint32_t) packed;

	qc_writer_init(&w, out, (size_t) (body - out));
	qc_put_bytes(&w, MAGIC, MAGIC_SIZE);
	qc_put_u64(&w, 0);
	qc_put_u32(&w, stored.nwords);
	qc_put_u32(&w, stored.stored_len);
	qc_put_u32(&w, stored.body_len);
	qc_put_u64(&w, (uint64_t) stored.oldest);
	qc_put_u64(&w, (uint64_t) stored.newest);
	qc_put_bytes(&w, stored.words, 8 * (size_t) stored.nwords);
	assert(!w.full);
	return qc_past_block_size(&stored);
}

/* Decode a header. Returns false unless it describes a block that ends within the len bytes. */
static bool
blocks_get_header(const uint8_t *bytes, size_t len, QcPastBlock *block)
{
	QcReader	r;

	if (len < QC_PAST_HEADER_SIZE || memcmp(bytes, MAGIC, MAGIC_SIZE) != 0)
		return false;
	qc_reader_init(&r, bytes + CHECKED_FROM, len - CHECKED_FROM);
	block->nwords = qc_get_u32(&r);
	block->stored_len = qc_get_u32(&r);
	block->body_len = qc_get_u32(&r);
	block->oldest = (int64_t) qc_get_u64(&r);
	block->newest = (int64_t) qc_get_u64(&r);
	block->words = qc_get_bytes(&r, 8 * (size_t) block->nwords);
	block->body = qc_get_bytes(&r, block->stored_len);
	return !r.bad && block->nwords <= QC_PAST_WORDS_MAX && block->body_len <= QC_PAST_BODY_MAX && block->stored_len <= block->body_len;
}

static uint64_t
blocks_checksum(const uint8_t *bytes, const QcPastBlock *block, uint64_t seed)
{
	return XXH3_64bits_withSeed(bytes + CHECKED_FROM, qc_past_block_size(block) - CHECKED_FROM, seed);
}

void
qc_past_blocks_seal(uint8_t *blocks, size_t len, uint64_t file, uint64_t offset)
{
	QcPastBlock block;
	size_t		at = 0;

	for (; blocks_get_header(blocks + at, len - at, &block); at += qc_past_block_size(&block))
		qc_store_u64(blocks + at + MAGIC_SIZE, blocks_checksum(blocks + at, &block, file + offset + at));
	assert(at == len);
}

size_t
qc_past_block_find(const uint8_t *bytes, size_t len, uint64_t file, uint64_t offset, QcPastBlock *block)
{
	for (size_t at = 0; at < len; at++)
	{
		const uint8_t *begin = memchr(bytes + at, MAGIC[0], len - at);

		if (begin == NULL)
			break;
		at = (size_t) (begin - bytes);
		if (blocks_get_header(begin, len - at, block) && qc_load_u64(begin + MAGIC_SIZE) == blocks_checksum(begin, block, file + offset + at))
			return at;
	}
	return len;
}

bool
qc_past_block_unpack(QcPastBlock *block, uint8_t room[QC_PAST_BODY_MAX])
{
	assert(block->body_len <= QC_PAST_BODY_MAX);
	if (block->stored_len == block->body_len)
		return true;
	if (qc_decompress(room, block->body_len, block->body, block->stored_len, NULL) != QC_OK)
		return false;
	block->body = room;
	block->stored_len = block->body_len;
	return true;
}

bool
qc_past_block_has_word(const QcPastBlock *block, uint64_t word)
{
	for (size_t i = 0; i < block->nwords; i++)
	{
		if (qc_load_u64(block->words + 8 * i) == word)
			return true;
	}
	return false;
}
