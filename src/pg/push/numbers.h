/*
 * numbers.h
 *		The counter of a queue with the option "numbered" (doc/internals/protocol.md, C18).
 *
 * A number is drawn at the call and never given back. The transaction's entry names its highest one,
 * so a start or a standby knows every number that a committed message has. No lock may be held.
 */
#ifndef QLOG_PUSH_NUMBERS_H
#define QLOG_PUSH_NUMBERS_H

#include "pg/xact/stage.h"

#include "core/format/number.h"

/* If the target's queue is numbered, put its next number into the id. Raises 2200H once they are used up. */
extern void qlog_number_draw(const QlogTarget *target, uint8 id[QC_ID_SIZE]);

/* Return the last number that was drawn, or 0. */
extern uint64 qlog_number_last(const QlogQueue *queue);

/* Let later numbers be higher than this one, durably at COMMIT. Raises 22003 if it is too large. */
extern void qlog_number_raise(const QlogQueue *queue, uint64 number);

#endif							/* QLOG_PUSH_NUMBERS_H */
