/*
 * xact.h
 *		The transaction callbacks, which turn staged work (stage.h) into committed entries.
 *
 * PRE_COMMIT does everything that can fail: it builds the plan (core/commit/plan.h), pins the
 * answered messages and runs qlog_commit_pre. COMMIT or ABORT finishes the entry. A (sub)transaction
 * that rolls back discards its staged work and releases its leases. PREPARE TRANSACTION is refused
 * if there is any queue work.
 */
#ifndef QLOG_COMMIT_XACT_H
#define QLOG_COMMIT_XACT_H

#include "postgres.h"

#include "access/xact.h"

/* Handle an event of a transaction that has used qlog. */
extern void qlog_xact_event(XactEvent event);

#endif							/* QLOG_COMMIT_XACT_H */
