/*
 * ended.h
 *		Waiting for transactions whose rows show already, but whose entries are not settled yet.
 *
 * PostgreSQL lets others see a commit before it calls our callback. In between, a job can be done
 * by its rows and unfinished by the state (doc/internals/protocol.md, C12).
 */
#ifndef QLOG_XACT_ENDED_H
#define QLOG_XACT_ENDED_H

#include "postgres.h"

/* Has no transaction ended since this process last called qlog_ended_await? */
extern bool qlog_ended_are_settled(void);

/*
 * Wait until the transactions that have ended by now have settled their answers, deletes and purges.
 * They wait for no other transaction any more, so this cannot deadlock. Takes the state lock, shared.
 */
extern void qlog_ended_await(void);

#endif							/* QLOG_XACT_ENDED_H */
