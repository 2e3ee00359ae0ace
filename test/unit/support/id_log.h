/*
 * id_log.h
 *		A log whose messages have chosen ids, for tests of the index of message ids.
 *
 * Record r has the ids id_log_id(r, 0) to id_log_id(r, ID_LOG_MESSAGES - 1).	The first two share a millisecond, which
 * neighbouring records share too, and the last lies far back.	So a record makes two entries, and the ids are in no order.
 */
#ifndef ID_LOG_H
#define ID_LOG_H

#include "core/read/id_index.h"
#include "handmade.h"

#define ID_LOG_MESSAGES 3
#define ID_LOG_PATH		"qlog/q1/r00000001.qids"

extern void id_log_id(uint32_t record, uint32_t i, uint8_t id[QC_ID_SIZE]);

/* Append a record to log 1, and return its offset.  Every third one is compressed. */
extern uint64_t id_log_append(Hand *h, uint32_t record);

/* Replace the .qids of its first file; read it, and return its size. */
extern void id_log_put_index(Hand *h, const uint8_t *bytes, size_t len);
extern size_t id_log_get_index(Hand *h, uint8_t *bytes, size_t cap);

/* Make the checksums of a .qids agree with its bytes. */
extern void id_log_repair(uint8_t *bytes, size_t len);

#endif							/* ID_LOG_H */
