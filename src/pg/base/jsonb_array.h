/*
 * jsonb_array.h
 *		Building a long jsonb array in little more memory than the result has.
 *
 * PostgreSQL's own builder keeps a tree of all values until the end, which is ten times as large.
 */
#ifndef QLOG_BASE_JSONB_ARRAY_H
#define QLOG_BASE_JSONB_ARRAY_H

#include "postgres.h"

#include "lib/stringinfo.h"
#include "utils/jsonb.h"

/* An array in the making, in the two parts of its stored form. */
typedef struct QlogJsonbArray
{
	StringInfoData entries;		/* a JEntry for each element */
	StringInfoData elements;
} QlogJsonbArray;

/* Begin an empty array in the current memory context. */
extern void qlog_jsonb_array_begin(QlogJsonbArray *array);

/* Append a copy of an object or array. Raises 54000 beyond the 256 MB that jsonb allows. */
extern void qlog_jsonb_array_add(QlogJsonbArray *array, const Jsonb *element);

/* Return the array, palloc'ed, and free its parts. */
extern Jsonb *qlog_jsonb_array_end(QlogJsonbArray *array);

#endif							/* QLOG_BASE_JSONB_ARRAY_H */
