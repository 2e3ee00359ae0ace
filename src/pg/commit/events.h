/*
 * events.h
 *		The callbacks for the end of every transaction and subtransaction.
 */
#ifndef QLOG_COMMIT_EVENTS_H
#define QLOG_COMMIT_EVENTS_H

/*
 * Register the callbacks, from _PG_init while preloading. This is not left to the first use,
 * because PostgreSQL calls callbacks in reverse order of registration: the first library in
 * shared_preload_libraries commits last.
 */
extern void qlog_events_init(void);

#endif							/* QLOG_COMMIT_EVENTS_H */
