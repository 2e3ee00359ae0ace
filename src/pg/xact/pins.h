/*
 * pins.h
 *		A pin keeps an answered message in its lease, and other answers away, until the transaction ends.
 */
#ifndef QLOG_XACT_PINS_H
#define QLOG_XACT_PINS_H

#include "pg/xact/stage.h"

/* Pin all answered messages, or raise 40001. The last hold of the state lock may also reserve `plan`, which may be NULL. */
extern void qlog_pins_take(QcPlan *plan);

/* Pin all or none, without waiting. The transaction must have no other queue work. */
extern bool qlog_pins_try(void);

/* Pin all once the dedup ids are claimed. If another transaction has locked one, give the ids back, wait for it, and return false. */
extern bool qlog_pins_take_with_ids(void);

/* Wait for the transactions that have locked answered messages, while nothing is held that they may need. */
extern void qlog_pins_await_lockers(void);

/* Give up all pins, in short holds of the state lock. Those of committed answers leave with their messages, and are only forgotten. */
extern void qlog_pins_release(void);
extern void qlog_pins_forget(void);

#endif							/* QLOG_XACT_PINS_H */
