/*
 * table_page.h
 *		ORDER BY with LIMIT on a table of messages: the scan returns only rows that can be on the page (pg/scan/page.h).
 *
 * The plan keeps its Sort, its Limit and the conditions on the sorted column. The scan need only deliver at least
 * the right rows, so it counts each row that meets all conditions. That rules out whatever could drop a row later,
 * such as a join or a row lock. Such a statement still gets a page without a limit from its bounds on the place.
 */
#ifndef QLOG_TABLE_TABLE_PAGE_H
#define QLOG_TABLE_TABLE_PAGE_H

#include "postgres.h"

#include "foreign/fdwapi.h"

#include "pg/scan/backlog.h"

/*
 * Describe the page of a query for fdw_private, and append its expressions to *values. Returns NIL if it has none.
 * `orders` has the QlogOrder of each column, or -1.
 */
extern List *qlog_table_page_plan(PlannerInfo *root, const RelOptInfo *rel, const int *orders, List *clauses, List **values);

/* Make the page of one pass from that description and the ExprStates of all fdw_exprs. Returns NULL if it has none. */
extern QlogPage *qlog_table_page_begin(ForeignScanState *node, const List *plan, const List *values);

/* Does the row in the scan's slot meet the conditions? Then it is counted. Otherwise its memory is freed. */
extern bool qlog_table_page_keeps(ForeignScanState *node, QlogBacklog *backlog);

extern void qlog_table_page_explain(ForeignScanState *node, const List *plan, struct ExplainState *explain);

#endif							/* QLOG_TABLE_TABLE_PAGE_H */
