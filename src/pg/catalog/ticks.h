/*
 * ticks.h
 *		The table qlog_ticks, in which the runners of the packages keep the last tick of each schedule.
 */
#ifndef QLOG_CATALOG_TICKS_H
#define QLOG_CATALOG_TICKS_H

#include "pg/base/args.h"

/* Delete the ticks of a queue that the transaction drops. The caller has checked the privileges. */
extern void qlog_ticks_drop_queue(QlogName queue);

#endif							/* QLOG_CATALOG_TICKS_H */
