/*
 * utility.h
 *		What this room does before and after a utility statement.
 */
#ifndef QLOG_CATALOG_UTILITY_H
#define QLOG_CATALOG_UTILITY_H

/* Called by _PG_init while preloading: chains ProcessUtility_hook. */
extern void qlog_utility_init(void);

#endif							/* QLOG_CATALOG_UTILITY_H */
