/*
 * prefetch.h
 *		Reading ahead in a backlog that is not cached.
 *
 * The messages of one key lie far apart in the log, so the kernel does not read ahead for a pop. But their
 * neighbours belong to other keys, which later pops will want. So once a read has waited for the disk, the
 * surroundings of the pop's messages are requested, all at once. A cached backlog causes no request.
 */
#ifndef QLOG_READ_PREFETCH_H
#define QLOG_READ_PREFETCH_H

#include "pg/files/io.h"
#include "pg/read/fetch.h"

/* Request the surroundings of the message that was fetched last, and of the n that follow. No lock may be held. */
extern void qlog_prefetch_around(const QlogLocation *locs, uint32 n);

/* Call this before the first message of a pop is fetched. */
static inline void
qlog_prefetch_begin(void)
{
	qlog_io_has_waited = false;
}

/* Call this after each fetched message, with the n that follow. */
static inline void
qlog_prefetch_if_slow(const QlogLocation *locs, uint32 n)
{
	if (unlikely(qlog_io_has_waited))
		qlog_prefetch_around(locs, n);
}

#endif							/* QLOG_READ_PREFETCH_H */
