/*
 * filing.h
 *		Appending rows to the open file of each series.
 */
#ifndef QLOG_PAST_FILING_H
#define QLOG_PAST_FILING_H

#include "pg/past/draft.h"

/* Encode a row for a series of rows, and a copy for that of texts if it has a text. With QC_SERIES_TEXTS there is only the copy. */
extern void qlog_filing_add(QcPastSeries series, const QcPastRow *row);

/*
 * Write the rows that have been added. They count as the oldest so many bytes of the buffer, which are freed. Returns false
 * if some rows are lost instead. This may save the draft, and pointers to files become invalid.
 */
extern bool qlog_filing_write(QlogDraft *draft, Size buffered);

/* Move the oldest records of the buffer into the files, or drop them if that is not possible now. */
extern void qlog_filing_empty_buffer(QlogDraft *draft);

/* Close all open files, or only those that take no further rows. */
extern void qlog_filing_close(QlogDraft *draft, bool all);

/* End the gap that has been open since rows were last dropped, if writing is possible again. Returns whether one is open. */
extern bool qlog_filing_end_gap(QlogDraft *draft);

/* Return the time for which a file of texts may stay, in microseconds. */
extern int64 qlog_past_text_lifetime(void);

#endif							/* QLOG_PAST_FILING_H */
