/*
 * table_sieve.h
 *		Recognizing the conditions on a payload for which a scan can use a sieve (pg/scan/sieve.h).
 *
 * These are `payload->>'f' = x`, also with IN, with #>> or behind a cast to an integer, and `payload::jsonb @> x`.
 * Casts and -> may lead to a part of the payload first. Each condition stays in the plan's filter.
 */
#ifndef QLOG_TABLE_TABLE_SIEVE_H
#define QLOG_TABLE_TABLE_SIEVE_H

#include "postgres.h"

#include "nodes/primnodes.h"

/* The members of the list that describes one condition. */
enum
{
	QLOG_SIEVE_FIELD,			/* a String with its name, or NULL for @> */
	QLOG_SIEVE_IS_ARRAY,		/* a Boolean, like the next */
	QLOG_SIEVE_INTEGERS
};

/*
 * Describe a condition on this column, or return NIL. *value is what it compares with, as text, an array of texts
 * or jsonb. The caller checks that it stays the same during a scan.
 */
extern List *qlog_table_sieve_describe(Index table, AttrNumber payload, Expr *clause, Expr **value);

#endif							/* QLOG_TABLE_TABLE_SIEVE_H */
