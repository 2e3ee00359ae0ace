/*
 * retaining.h
 *		The machine and the helpers that the tests of retention share.
 */
#ifndef RETAINING_H
#define RETAINING_H

#include "machine.h"

extern Machine m;

/* Start the machine with queue 1, and end it after a check of its counts. */
extern void retaining_begin(void);
extern void retaining_end(void);

/* Find an object by its id, or return NULL. */
extern QcPartition *partition_of(uint64_t id);
extern QcQueue *queue_of(uint64_t id);

/* Log the removal of the messages below `start` from a partition of queue 1. */
extern void remove_below(uint64_t id, uint64_t start, uint64_t unread);

/* Load the state from a new checkpoint, and check that it is the same. */
extern void expect_stored(void);

#endif							/* RETAINING_H */
