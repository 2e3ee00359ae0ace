/*
 * search_path.h
 *		The search path of a handler, and the schemas that are left out of it because they are not trusted.
 *
 * The current role is the handler's owner. Call these functions in a transaction.
 */
#ifndef QLOG_HANDLER_SEARCH_PATH_H
#define QLOG_HANDLER_SEARCH_PATH_H

#include "postgres.h"

#include "nodes/pg_list.h"

/*
 * Return a search path of these schemas, followed by those of the owner's own path. The OIDs of the schemas in which a
 * role that is not trusted can create objects go into *left_out instead. If the function is going to use the path, this
 * warns of objects that such a role has left on it.
 */
extern char *qlog_search_path_build(const Oid *first, int n, bool is_used, List **left_out);

/* Warn of each schema that is left out. */
extern void qlog_search_path_warn(const List *left_out);

/* If the error is about a name that one of these schemas has, return the reason for which the handler is held, else NULL. */
extern char *qlog_search_path_explain(const List *left_out, const ErrorData *error);

#endif							/* QLOG_HANDLER_SEARCH_PATH_H */
