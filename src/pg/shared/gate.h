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

/* Set the gate and wake its waiters. `err` is the reason for QLOG_GATE_FAILED, otherwise NULL. */
extern void qlog_gate_set(QlogGate gate, const QcError *err);

/* Is the gate READY? If so, what the start has written may be read without a lock. Never waits. */
extern bool qlog_gate_is_ready(void);

/*
 * Wait, interruptibly, up to qlog.recovery_wait for the gate to open. Raises 55000 if the library
 * was not preloaded, 57P03 if recovery is still running, and the stored error if the start was
 * refused.
 */
extern void qlog_gate_check(void);

/* Wait like qlog_gate_check, but return false if qlog is out of service. It must be preloaded. */
extern bool qlog_gate_serves(void);

/* Has the start failed? Waits like qlog_gate_check for one that is under way. qlog must be preloaded. */
extern bool qlog_gate_start_fails(void);

/* If this is set, the next qlog_enter or qlog_enter_read on a primary calls it. It stays set until it clears itself. */
extern void (*qlog_at_next_enter) (void);

/* Like qlog_enter, for a function that only reads. It may run in a read-only transaction and on a standby. */
extern void qlog_enter_read(void);

/*
 * Call this first in a function that changes queues. Raises 25006 on a standby or in a read-only
 * transaction, 25000 in parallel mode, 0A000 if the database is not UTF8, and the errors of
 * qlog_gate_check.
 */
extern void qlog_enter(const char *function);

#endif							/* QLOG_SHARED_GATE_H */
