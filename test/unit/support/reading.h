/*
 * reading.h
 *		A read cache over a handmade log, with an allocator that counts and can fail.
 */
#ifndef READING_H
#define READING_H

#include "handmade.h"
#include "core/read/read.h"
#include "unit.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

static Hand hand;
static QcReadCache cache;
static QcError err;
static int	buffers;			/* given out by the allocator and not released */
static int	budget;				/* allocations that succeed from now on; -1 = all */

static inline void *
take(void *context, size_t size)
{
	(void) context;
	if (budget == 0)
		return NULL;
	if (budget > 0)
		budget--;
	buffers++;
	return malloc(size);
}

static inline void
release(void *context, void *buffer)
{
	(void) context;
	buffers--;
	free(buffer);
}

static inline void
begin(void)
{
	budget = -1;
	hand_begin(&hand, QC_LAYOUT_FLAT, 5);
	(void) hand_log(&hand, 1);
	qc_read_init(&cache, &hand.files, take, release, NULL);
	qc_error_clear(&err);
}

static inline void
end(void)
{
	qc_read_end(&cache);
	CHECK_U64(buffers, 0);
	hand_end(&hand);
}

static inline QcLocation
location_of(uint64_t file, uint64_t position, uint64_t first, uint32_t count)
{
	uint8_t		len[4];

	hand_read(&hand, 1, file, position, len, sizeof(len));
	return (QcLocation)
	{
		.log = 1, .file = file, .position = position, .size = qc_load_u32(len) + 4, .count = count,
			.first = first
	};
}

/* Read a message, whose text must be "m<position>". */
static inline void
expect_message(const QcLocation *location, uint64_t partition, uint64_t position)
{
	QcMessage	message;
	int64_t		created_at;
	char		text[32];
	QcStatus	status = qc_read_message(&cache, location, partition, position, &message,
										 &created_at, &err);

	if (!CHECK_U64(status, QC_OK))
		return;
	snprintf(text, sizeof(text), "m%llu", (unsigned long long) position);
	CHECK_BYTES(message.data, message.data_len, text, strlen(text));
	CHECK(created_at > hand.clock);
}

#endif							/* READING_H */
