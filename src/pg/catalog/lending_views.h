/*
 * lending_views.h
 *		Views on tables of messages that lend their owner's privileges, without having been told to.
 */
#ifndef QLOG_CATALOG_LENDING_VIEWS_H
#define QLOG_CATALOG_LENDING_VIEWS_H

/* Return the names of this database's views that set security_invoker neither way, with commas between them, or "". */
extern char *qlog_lending_views(void);

#endif							/* QLOG_CATALOG_LENDING_VIEWS_H */
