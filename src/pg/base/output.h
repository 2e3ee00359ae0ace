/*
 * output.h
 *		Printing rows as text that does not depend on the session's settings.
 *
 * The caller is pg/sql/push_row.c.
 */
#ifndef QLOG_BASE_OUTPUT_H
#define QLOG_BASE_OUTPUT_H

#include "postgres.h"

#include "access/tupdesc.h"

/*
 * Make the output functions for rows of this type print the same in every session: times in UTC
 * and ISO 8601, bytes in hex, floats exactly. Pass the result to qlog_output_end to restore the
 * settings. The abort of the (sub)transaction restores them too.
 */
extern int	qlog_output_begin(TupleDesc desc);
extern void qlog_output_end(int nest_level);

#endif							/* QLOG_BASE_OUTPUT_H */
