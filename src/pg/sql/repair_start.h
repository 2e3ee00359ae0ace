/*
 * repair_start.h
 *		qlog_repair(NULL): the way out of a refused start.
 */
#ifndef QLOG_SQL_REPAIR_START_H
#define QLOG_SQL_REPAIR_START_H

#include "postgres.h"

#include "nodes/execnodes.h"

/*
 * While a start is refused, emit rows for the data that salvage would give up. Unless this is a
 * dry run, grant the salvage and wait for the start. Raises XX001 if salvage cannot help or the
 * start is refused again.
 */
extern void qlog_repair_start(ReturnSetInfo *result, bool dry_run);

#endif							/* QLOG_SQL_REPAIR_START_H */
