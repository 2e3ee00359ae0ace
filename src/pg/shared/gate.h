/*
 * gate.h
 *		The gate: may a function of qlog run here and now?
 *
 * The gate stays closed until the queues are recovered, and keeps the reason if the start was
 * refused. Only the checkpointer moves it. Every SQL function passes it first, holding no lock.
 */
#ifndef QLOG_SHARED_GATE_H
#define QLOG_SHARED_GATE_H

#include "postgres.h"

#include "pg/shared/shmem.h"

#include "core/base/error.h"

/* Set the gate and wake who waits for it; the error belongs to QLOG_GATE_FAILED. */
extern void qlog_gate_set(QlogGate gate, const QcError *err);

/*
 * Wait up to qlog.recovery_wait until functions may work.	55000 when not preloaded (HINT), 57P03 when still
 * recovering, the gate's error when it failed.	 Interruptible.
 */
extern void qlog_gate_check(void);

/* As qlog_enter for a function that only looks: allowed in read-only transactions. */
extern void qlog_enter_read(const char *function);

/*
 * A function that changes queues begins: 55000 when not preloaded, 25006 on a standby or in a read-only transaction,
 * 25000 in a parallel worker, 0A000 in a database that is not UTF8, 57P03 when qlog is still recovering after qlog.recovery_wait.
 */
extern void qlog_enter(const char *function);

#endif							/* QLOG_SHARED_GATE_H */
