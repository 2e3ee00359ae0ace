/*
 * pop_weigh.h
 *		Keeping a pop within its max_bytes.
 *
 * A pop of several messages never exceeds max_bytes, and no message is charged with an attempt for being too large.
 * So the size of the messages must be known before they are leased. Usually the memory index proves that they fit.
 * Otherwise the pop weighs them: it notes their locations, reads them without a lock, and then leases those that fit,
 * unless another pop has taken them meanwhile.
 */
#ifndef QLOG_POP_POP_WEIGH_H
#define QLOG_POP_POP_WEIGH_H

#include "pg/pop/pop_take.h"

/* Does the memory index prove that the chosen runs fit into max_bytes? The caller holds the state lock. */
extern bool qlog_weigh_index_fits(const Pop *pop);

/* Note the locations of the chosen messages in pop->locs. The caller holds the state lock. */
extern void qlog_weigh_note(Pop *pop);

/*
 * Read the noted messages and count how many fit into max_bytes; a lease's first always does. An
 * unreadable message weighs nothing, because it must be delivered to become a dead letter. No lock
 * is held.
 */
extern uint32 qlog_weigh_count_fitting(Pop *pop);

/* Are the chosen messages the ones that were weighed? */
extern bool qlog_weigh_is_same_choice(const Pop *pop);

#endif							/* QLOG_POP_POP_WEIGH_H */
