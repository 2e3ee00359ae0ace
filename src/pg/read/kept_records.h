/*
 * kept_records.h
 *		The unpacked records that a session keeps for reads of single messages.
 *
 * A record of a bulk push can have thousands of messages. Calls that name them one by one, in no order, would
 * unpack a whole record for each. Records are kept only once such reads return to one, and go with the
 * other buffers (give_back.h). Only fetch.c calls these functions, without a lock.
 */
#ifndef QLOG_READ_KEPT_RECORDS_H
#define QLOG_READ_KEPT_RECORDS_H

#include "postgres.h"

#include "core/read/read.h"

/*
 * The cache is about to read a message of this record. Give it the record if that is kept, and perhaps keep the one that it has.
 * Returns true if that takes more memory.
 */
extern bool qlog_kept_recall(QcReadCache *cache, const QcLocation *location);

/* Like qc_read_forget(), for the kept records. */
extern void qlog_kept_forget(uint64 log, uint64 file);

/* Free all kept records. */
extern void qlog_kept_give_back(void);

#endif							/* QLOG_READ_KEPT_RECORDS_H */
