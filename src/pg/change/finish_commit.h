/*
 * finish_commit.h
 *		Turning a transaction's deletes and reschedules into operations, at PRE_COMMIT.
 */
#ifndef QLOG_CHANGE_FINISH_COMMIT_H
#define QLOG_CHANGE_FINISH_COMMIT_H

/* Add the steps to the end of transactions (pg/xact/xact.h), from _PG_init. */
extern void qlog_finish_init(void);

#endif							/* QLOG_CHANGE_FINISH_COMMIT_H */
