/*
 * pop_read.h
 *		Reading the messages that a pop has leased, for every form of result.
 */
#ifndef QLOG_SQL_POP_READ_H
#define QLOG_SQL_POP_READ_H

#include "pg/capture/capture.h"
#include "pg/pop/pop_take.h"

/* Add a message to a result. It must not read another one. */
typedef void (*QlogPopEmit) (void *context, const QlogLocation *loc, const QcMessage *message, int64 created_at,
							 QlogName partition);

/*
 * Emit the leased messages, leave them in pop->locs, and remember their ids for the answer. Expired ones
 * are ended. Unreadable ones are given back with a warning, or with an error if there are no others.
 */
extern void qlog_pop_read(Pop *pop, QlogPopEmit emit, void *context);

/* Return the event that ends the delivery of a pop, without its kind. */
extern QlogEvent qlog_pop_event(const Pop *pop);

#endif							/* QLOG_SQL_POP_READ_H */
