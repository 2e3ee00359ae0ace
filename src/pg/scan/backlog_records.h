/*
 * backlog_records.h
 *		The records of a queue's log that may hold messages of a page by id or by number.
 *
 * The indexes of ids (core/read/id_index.h) name them, in about the order of the page. They know nothing of the
 * state, so many records may have no wanted message. The caller holds no lock.
 */
#ifndef QLOG_SCAN_BACKLOG_RECORDS_H
#define QLOG_SCAN_BACKLOG_RECORDS_H

#include "pg/read/fetch.h"
#include "pg/scan/page.h"

typedef struct QlogRecords QlogRecords;

typedef enum QlogRecordsResult
{
	QLOG_RECORDS_FOUND,
	QLOG_RECORDS_END,			/* no other record has a key in the page's range */
	QLOG_RECORDS_UNKNOWN		/* the indexes cannot tell */
} QlogRecordsResult;

/* Begin in the current memory context, before the scan reads any message. */
extern QlogRecords *qlog_records_begin(uint64 log, const QlogPage *page);

/*
 * Tell where the scan has left off in a partition: at this record, or with NULL anywhere. In the direction of the
 * page, no record before the first such place is named.
 */
extern void qlog_records_left_at(QlogRecords *records, const QcLocation *record);

/* Find the next record, which may be unsettled or belong to another queue. */
extern QlogRecordsResult qlog_records_next(QlogRecords *records, uint64 *partition, QcLocation *location);

#endif							/* QLOG_SCAN_BACKLOG_RECORDS_H */
