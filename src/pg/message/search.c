/*
 * search.c
 *		Finding a message in the log files by its id (search.h).
 */
#include "pg/message/search.h"

#include "miscadmin.h"

#include "pg/log/flush.h"
#include "pg/files/invalidation.h"
#include "pg/shared/shmem.h"

/* The clock may have been set back between the making of an id and its commit. */
#define CLOCK_SLACK_US INT64CONST(60000000)

/* The state of one call of qlog_search(). */
typedef struct Search
{
	uint64		log;
	const uint8 *id;
	uint8		hash[QC_HASH_SIZE];
	uint8	   *hashes;			/* of one record */
	Size		hashes_cap;
	bool		met;			/* a copy of the message has been seen */
	QlogSearchVisit visit;
	void	   *context;
} Search;

/* Is the wanted message at this position, and does the visitor accept it? */
static bool
search_message(Search *search, uint64 partition, uint64 position, const QcLocation *location)
{
	QlogLocation loc = {.partition = partition, .position = position, .location = *location};
	QcMessage	message;
	int64_t		created_at;

	if (!qlog_fetch_if_there(&loc, &message, &created_at) ||
		memcmp(message.id, search->id, QC_ID_SIZE) != 0)
		return false;
	search->met = true;
	return search->visit(search->context, &loc, &message);
}

/*
 * Does the record hold a copy that the visitor accepts? With by_hash, only the messages with a
 * matching hash are decoded.
 */
static bool
search_record(Search *search, bool by_hash, uint64 partition, const QcLocation *location)
{
	Size		size = (Size) location->count * QC_HASH_SIZE;

	if (by_hash)
	{
		if (size > search->hashes_cap)
		{
			search->hashes = palloc(size);
			search->hashes_cap = size;
		}
		if (!qlog_fetch_bytes(location, QC_RECORD_HEADER_SIZE, search->hashes, size))
			return false;
	}
	for (uint32 i = 0; i < location->count; i++)
	{
		CHECK_FOR_INTERRUPTS();
		if (by_hash &&
			memcmp(search->hashes + (Size) i * QC_HASH_SIZE, search->hash, QC_HASH_SIZE) != 0)
			continue;
		if (search_message(search, partition, location->first + i, location))
			return true;
	}
	return false;
}

/*
 * Search the records written since the id was made. Returns true once the visitor accepts a copy.
 */
static bool
search_walk(Search *search, bool by_hash)
{
	QcReadWalk	walk = {.log = search->log};
	QcLocation	location;
	uint64		partition;

	Assert(!LWLockHeldByMe(&qlog_shared->state_lock));
	walk.since = qc_id_time(search->id) - CLOCK_SLACK_US;

	/* If the clock was set back since, the record may look older than the id. */
	if (qlog_told(walk.since) != walk.since)
		walk.since = 0;
	while (qlog_fetch_walk(&walk, &partition, &location))
	{
		CHECK_FOR_INTERRUPTS();
		if (search_record(search, by_hash, partition, &location))
			return true;
	}
	return false;
}

/*
 * All copies of a message have the same hash, so the second walk is needed only if the first has
 * met none. Files that are rewritten during a walk may be missed: then the search begins again.
 */
bool
qlog_search(uint64 log, const uint8 *id, QlogSearchVisit visit, void *context)
{
	Search		search = {.log = log, .id = id, .visit = visit, .context = context};
	QcMessage	message = {0};
	uint64		count;

	memcpy(message.id, id, QC_ID_SIZE);
	qc_frame_hash(&message, search.hash);
	qlog_write(qlog_newest_seq());
	do
	{
		count = qlog_inval_count();
		search.met = false;
		if (search_walk(&search, true) || (!search.met && search_walk(&search, false)))
			return true;
	} while (count != qlog_inval_count());
	return false;
}
