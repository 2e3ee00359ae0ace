/*
 * uuid.h
 *		Message ids: UUIDs of version 7, ascending within a backend.
 */
#ifndef QLOG_BASE_UUID_H
#define QLOG_BASE_UUID_H

#include "postgres.h"

#define QLOG_UUID_SIZE 16

/*
 * A new id: 48 bits of milliseconds, 12 bits of their fraction, 62 random bits. Each id of a
 * backend is greater than the one before, also when the clock stands still or goes back.
 */
extern void qlog_uuid_make(uint8 id[QLOG_UUID_SIZE]);

/*
 * Make the last 32 bits of a new id say which role pushes its message. They are masked with a hash
 * of the dedup id, so that the ids of different messages still differ in 62 bits.
 */
extern void qlog_uuid_set_pusher(uint8 id[QLOG_UUID_SIZE], const uint8 *dedup_id, int dedup_len, Oid role);

/* Return that role. For an id that did not get one, the result is a random number. */
extern Oid	qlog_uuid_pusher(const uint8 id[QLOG_UUID_SIZE], const uint8 *dedup_id, int dedup_len);

/* Return a nonzero random number of 1 to 64 bits from the strong generator. */
extern uint64 qlog_random(int bits);

#endif							/* QLOG_BASE_UUID_H */
