/*
 * jsonb_text.h
 *		Printing jsonb quickly.
 */
#ifndef QLOG_BASE_JSONB_TEXT_H
#define QLOG_BASE_JSONB_TEXT_H

#include "postgres.h"

/*
 * Return the same bytes as a cast of the jsonb to text, palloc'ed. Raises 54000 beyond 1 GB, or if
 * numbers with huge exponents alone exceed qlog.max_message_size.
 */
extern text *qlog_jsonb_text(Datum jsonb);

#endif							/* QLOG_BASE_JSONB_TEXT_H */
