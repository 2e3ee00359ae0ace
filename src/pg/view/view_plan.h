/*
 * view_plan.h
 *		Planning the scan of a view whose query compares the queue or the lease id by = or = ANY.
 */
#ifndef QLOG_VIEW_VIEW_PLAN_H
#define QLOG_VIEW_VIEW_PLAN_H

extern void qlog_view_plan_init(void);

#endif							/* QLOG_VIEW_VIEW_PLAN_H */
