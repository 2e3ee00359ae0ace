/*
 * memory_account.h
 *		Refusing the push for which COMMIT would find no state memory, at the call.
 *
 * COMMIT makes the objects of delayed messages, and keeps all partitions that the transaction pushes
 * to in memory until it ends. This file adds that up, and core/commit/forecast.h judges the sum. Nothing
 * is set aside, so another transaction can still take the memory first.
 */
#ifndef QLOG_PUSH_MEMORY_ACCOUNT_H
#define QLOG_PUSH_MEMORY_ACCOUNT_H

#include "pg/xact/stage.h"

/*
 * Raise 53200 unless the transaction can commit with the push that it has just staged. Only if memory is
 * short does this take the state lock, evict partitions and wait for checkpoints.
 */
extern void qlog_memory_account_check(const QlogTarget *target);

#endif							/* QLOG_PUSH_MEMORY_ACCOUNT_H */
