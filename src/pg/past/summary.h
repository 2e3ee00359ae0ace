/*
 * summary.h
 *		What the sweeper derives from the rows of its files: their filters, and the totals.
 */
#ifndef QLOG_PAST_SUMMARY_H
#define QLOG_PAST_SUMMARY_H

#include "pg/past/draft.h"

/* Close a file: note what it holds, and write its filter. Without the filter, a search reads the whole file. */
extern void qlog_summary_close(QlogDraft *draft, QcPastFile *file);

/* Are so many rows not counted yet that they would slow a query of the totals down, or is one of their files closed? */
extern bool qlog_summary_is_due(const QlogDraft *draft);

/* Are there so many that they could be evicted before they are counted? */
extern bool qlog_summary_is_urgent(const QlogDraft *draft);

/* Write a file of totals that counts them. Pointers to files become invalid. */
extern void qlog_summary_count(QlogDraft *draft);

#endif							/* QLOG_PAST_SUMMARY_H */
