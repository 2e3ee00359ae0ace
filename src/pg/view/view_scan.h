/*
 * view_scan.h
 *		Running the scan of a view.
 *
 * The plan's custom_exprs are the call of the view's function, and an array of the wanted values. Its custom_private
 * has the number of their column, and its custom_scan_tlist has all columns.
 */
#ifndef QLOG_VIEW_VIEW_SCAN_H
#define QLOG_VIEW_VIEW_SCAN_H

#include "postgres.h"

#include "nodes/extensible.h"

extern const CustomScanMethods qlog_view_scan_methods;

#endif							/* QLOG_VIEW_VIEW_SCAN_H */
