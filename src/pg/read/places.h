/*
 * places.h
 *		A shared cache from the number of a message to its place, which saves a search of the log.
 *
 * Reads fill it, so that the delete that follows finds its message from any session. It has a fixed
 * size and is never stored. A position never holds another message, so an old entry does no harm: the
 * state says that the message is not unfinished there, and the caller searches. No lock is needed.
 */
#ifndef QLOG_READ_PLACES_H
#define QLOG_READ_PLACES_H

#include "pg/read/fetch.h"

#include "core/format/number.h"

/* A message in an ordinary partition. */
typedef struct QlogPlace
{
	uint8		id[QC_ID_SIZE];
	uint64		partition;
	uint64		position;
} QlogPlace;

extern Size qlog_places_size(void);
extern void qlog_places_init(void *block, bool fresh);

/* Note where a message lies, unless it has a dedup id or is for one group, which takes its frame to know. */
extern void qlog_place_note(uint64 queue, const QlogLocation *loc, const QcMessage *message);
extern bool qlog_place_find(uint64 queue, uint64 number, QlogPlace *place);

#endif							/* QLOG_READ_PLACES_H */
