/*
 * work.h
 *		Clients that push, or pop and acknowledge, on the real core without PostgreSQL or a disk.
 *
 * Each client takes the holds of the state lock that a backend takes, in the same order. The
 * program that drives them (timed.c or traced.c) runs one step at a time, so there is no real lock.
 * This is the state of a saturated lock, whose holds follow each other without a gap.
 */
#ifndef WORK_H
#define WORK_H

#include "core/commit/plan.h"

#define WORK_CLIENTS	64
#define WORK_GROUP		32		/* commits that one leader writes and settles */
#define WORK_ROUND		1024	/* operations between two checkpoints */
#define WORK_WARM_UP	24		/* rounds after which the memory index is full */

/* The parts of the work that only one process can do at a time. */
typedef enum Serial
{
	SERIAL_CLIENT,				/* a hold of the state lock by a client */
	SERIAL_SETTLE,				/* ... by a leader, for its group */
	SERIAL_CHECKPOINT,			/* ... by the checkpointer */
	SERIAL_WRITE,				/* the leader writes the ring out, without the state lock */
	SERIAL_KINDS
} Serial;

extern QcState *work_state;
extern QcRing *work_ring;
extern uint64_t work_bytes;		/* of the block that holds the state and then the ring */
extern uint64_t work_writes;	/* calls of the write function so far */

/*
 * Set up a load on so many queues, which the clients share evenly: "pop", "push", or "unstocked"
 * for pushes that find no stock. With a number up to 32, as in "push16", so many pushes are
 * sequenced in each hold as errands (on one thread only).
 */
extern void work_init(const char *load, uint32_t queues);

/* Begin a round. The messages that it will pop are pushed here, outside any serial part. */
extern void work_begin_round(void);

/* Choose at random a client that is not waiting and whose number is `thread` modulo `threads`. */
extern uint32_t work_choose(uint32_t thread, uint32_t threads);

/* Take the client through its next hold. Returns false if that has ended the round. */
extern bool work_step(uint32_t client);

/* The driving program defines these two, which are called around each serial part. */
extern void probe_begin(Serial kind);
extern void probe_end(Serial kind);

#endif							/* WORK_H */
