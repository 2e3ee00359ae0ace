/*
 * drop_owned.h
 *		DROP OWNED and REASSIGN OWNED for queues.
 */
#ifndef QLOG_CATALOG_DROP_OWNED_H
#define QLOG_CATALOG_DROP_OWNED_H

/* Called by _PG_init while preloading: chains ProcessUtility_hook. */
extern void qlog_drop_owned_init(void);

#endif							/* QLOG_CATALOG_DROP_OWNED_H */
