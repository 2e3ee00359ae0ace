/*
 * counter.h
 *		The view q_NAME_msg_id_seq, which an event trigger gives to each new owner of the queue's table.
 *
 * A view reads and writes tables with the rights of its owner. Any role with CREATE on the schema can make a
 * view of that name, so only one that names no table may pass to another role.
 */
#ifndef QLOG_PGMQ_COUNTER_H
#define QLOG_PGMQ_COUNTER_H

#include "postgres.h"

#include "nodes/nodes.h"

/* Is this statement of a function to be skipped, because it would give away such a view? This warns if so. */
extern bool qlog_pgmq_counter_stays(const Node *statement);

#endif							/* QLOG_PGMQ_COUNTER_H */
