/*
 * jsonb_parse.h
 *		Parsing the text that was printed from a jsonb quickly.
 */
#ifndef QLOG_BASE_JSONB_PARSE_H
#define QLOG_BASE_JSONB_PARSE_H

#include "postgres.h"

#include "utils/jsonb.h"

/*
 * Return what jsonb_in would for a valid JSON text, palloc'ed. Returns NULL if the text needs that function,
 * as with unsorted keys, exponents, \u escapes or deep nesting.
 */
extern Jsonb *qlog_jsonb_parse(const char *json, size_t len);

#endif							/* QLOG_BASE_JSONB_PARSE_H */
