/*
 * hooks.h
 *		Keeping queues consistent with DROP DATABASE, DROP EXTENSION and DROP ROLE.
 */
#ifndef QLOG_CATALOG_HOOKS_H
#define QLOG_CATALOG_HOOKS_H

/* Called by _PG_init while preloading: chains object_access_hook. */
extern void qlog_hooks_init(void);

#endif							/* QLOG_CATALOG_HOOKS_H */
