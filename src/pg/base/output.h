/*
 * output.h
 *		Rows as text that does not depend on the settings of whoever writes them.
 *
 * Caller: pg/sql/push_row.c.
 */
#ifndef QLOG_BASE_OUTPUT_H
#define QLOG_BASE_OUTPUT_H

#include "postgres.h"

#include "access/tupdesc.h"

/*
 * From here on output functions of values in such rows print the same in every session: times in UTC and ISO 8601, bytes in
 * hex, floats exactly.	 Returns what ends it; an error ends it too, with its (sub)transaction.
 */
extern int	qlog_output_begin(TupleDesc desc);
extern void qlog_output_end(int nest_level);

#endif							/* QLOG_BASE_OUTPUT_H */
