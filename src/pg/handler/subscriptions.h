/*
 * subscriptions.h
 *		Counting the subscriptions of logical replication, for whose workers the launcher leaves room.
 *
 * The launcher reads no catalog, so the processes of the pools count for it. The count may be out of date while no
 * such process runs, but then it limits nothing.
 */
#ifndef QLOG_HANDLER_SUBSCRIPTIONS_H
#define QLOG_HANDLER_SUBSCRIPTIONS_H

/* Begin to notice changes of subscriptions. Call this once the process has connected. */
extern void qlog_subscriptions_watch(void);

/* Put the count in the registry, at first and after a change. Call this outside a transaction. Takes the state lock. */
extern void qlog_subscriptions_count(void);

#endif							/* QLOG_HANDLER_SUBSCRIPTIONS_H */
