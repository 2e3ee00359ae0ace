/*
 * back_off_end.h
 *		Ending the pauses that refusals have begun (core/delivery/back_off.h), when the transaction commits.
 *
 * Such a pause is neither logged nor stored, so neither is its end.
 */
#ifndef QLOG_CATALOG_BACK_OFF_END_H
#define QLOG_CATALOG_BACK_OFF_END_H

#include "postgres.h"

#include "access/xact.h"

#include "pg/catalog/lookup.h"

/*
 * Have the commit end the pause of a group, or of all groups of the queue if `group` is NULL. The
 * caller also stages a definition, with which the transaction cannot be prepared.
 */
extern void qlog_back_off_end_stage(uint64 queue, const QlogName *group);

/* At commit, end these pauses. Forget them at any end of the transaction. Takes the state lock. */
extern void qlog_back_off_end_event(XactEvent event);

/* Forget what an aborting subtransaction has staged. */
extern void qlog_back_off_end_roll_back(SubTransactionId subtransaction);

#endif							/* QLOG_CATALOG_BACK_OFF_END_H */
