/*
 * view_node.h
 *		Telling the custom scan of pg/view from those of other libraries.
 */
#ifndef QLOG_BASE_VIEW_NODE_H
#define QLOG_BASE_VIEW_NODE_H

#include "postgres.h"

#include "nodes/extensible.h"

#define QLOG_VIEW_SCAN_NAME "qlog view"

static inline bool
qlog_is_view_scan(const Plan *plan)
{
	return IsA(plan, CustomScan) && strcmp(((const CustomScan *) plan)->methods->CustomName, QLOG_VIEW_SCAN_NAME) == 0;
}

#endif							/* QLOG_BASE_VIEW_NODE_H */
