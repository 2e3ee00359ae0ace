/*
 * xact.h
 *		The transaction callbacks, which turn staged work (stage.h) into committed entries.
 *
 * PRE_COMMIT does everything that can fail: it builds the plan (core/commit/plan.h), pins the
 * answered messages and runs qlog_commit_pre. COMMIT or ABORT finishes the entry. A (sub)transaction
 * that rolls back discards its staged work and releases its leases. PREPARE TRANSACTION is refused
 * if there is any queue work.
 */
#ifndef QLOG_XACT_XACT_H
#define QLOG_XACT_XACT_H

#include "postgres.h"

#include "access/xact.h"

/* The steps that higher rooms add to the end of a transaction, to delete messages, to replace queues and to store definitions. */
typedef struct QlogXactSteps
{
	void		(*finish) (void);	/* at PRE_COMMIT, to stage the requested deletes and
									 * reschedules */
	void		(*claim_ids) (void);	/* later, to claim the dedup ids and the messages that
										 * pushes replace */
	void		(*finished) (bool committed);	/* after the entries are settled; must not raise */
	void		(*prepare) (void);	/* at PRE_COMMIT, while work can still be staged */
	void		(*logged) (void);	/* at the end of PRE_COMMIT */
	void		(*ended) (bool committed);	/* after the entries are settled; must not raise */
	void		(*record) (void);	/* before a joint entry is logged, or after another is planned */
} QlogXactSteps;

extern QlogXactSteps qlog_xact_steps;

/* Handle an event of a transaction that has used qlog. */
extern void qlog_xact_event(XactEvent event);

/* In the step `finish`, pin all answered messages or none, without waiting. The transaction must have no other queue work. */
extern bool qlog_xact_try_pin(void);

/*
 * In the step `claim_ids`, pin all answered messages once the dedup ids are claimed. If another transaction has
 * locked one, give the ids back, wait for it, and return false.
 */
extern bool qlog_xact_pin_with_ids(void);

#endif							/* QLOG_XACT_XACT_H */
