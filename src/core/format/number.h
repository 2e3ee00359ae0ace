/*
 * number.h
 *		The ids of numbered messages: UUIDs of version 8 with a number in the place of the random bits.
 *
 * The first 8 bytes hold the time as in version 7, and the last 7 bytes the number, big-endian.
 *
 * A restore can put messages of version 7 into a queue before that gets its options. Their instant
 * serves as their number. It lies above QC_NUMBER_MAX since the year 2005.
 */
#ifndef QC_FORMAT_NUMBER_H
#define QC_FORMAT_NUMBER_H

#include "core/format/frame.h"

#define QC_NUMBER_MAX ((UINT64_C(1) << 52) - 1)

static inline bool
qc_id_is_numbered(const uint8_t id[QC_ID_SIZE])
{
	return id[6] >> 4 == 8;
}

/* Return the time in an id of either version, in 4096ths of a millisecond. */
extern uint64_t qc_id_instant(const uint8_t id[QC_ID_SIZE]);

/* The same in microseconds since the Unix epoch, and its reverse. Earlier times become the epoch. */
extern int64_t qc_id_micros(const uint8_t id[QC_ID_SIZE]);
extern void qc_id_set_micros(uint8_t id[QC_ID_SIZE], int64_t micros);

extern uint64_t qc_id_number(const uint8_t id[QC_ID_SIZE]);

/* Turn an id into a numbered one with the same time. */
extern void qc_id_set_number(uint8_t id[QC_ID_SIZE], uint64_t number);

/* Return the key under which an index lists an id. */
extern uint64_t qc_ids_key(const uint8_t id[QC_ID_SIZE]);

/* Make an id that has this number, and so the same key in an index as the message's own id. */
extern void qc_id_for_number(uint8_t id[QC_ID_SIZE], uint64_t number);

#endif							/* QC_FORMAT_NUMBER_H */
