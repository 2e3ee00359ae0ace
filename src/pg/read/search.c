/*
 * search.c
 *		Finding a message in the log files by its id (search.h).
 */
#include "pg/read/search.h"

#include "miscadmin.h"
#include "nodes/pg_list.h"

#include "pg/base/report.h"
#include "pg/base/stop.h"
#include "pg/log/flush.h"
#include "pg/files/id_indexes.h"
#include "pg/files/invalidation.h"
#include "pg/files/open_files.h"
#include "pg/shared/shmem.h"

#include "core/format/number.h"

/* The state of one call of qlog_search(). */
typedef struct Search
{
	uint64		log;
	uint64		active;			/* the log's newest file, and the end of its records */
	uint64		tail;
	const uint8 *id;
	uint64		number;			/* if not 0, any id with this number is wanted */
	QlogName	dedup_id;		/* if not empty, any message with it is wanted, and `id` is its
								 * hash */
	uint8		hash[QC_HASH_SIZE];
	uint8	   *hashes;			/* of one record */
	Size		hashes_cap;
	uint32		met;			/* copies of the message that this pass has seen */
	QlogSearchVisit visit;
	void	   *context;
} Search;

static bool
search_is_by_dedup_id(const Search *search)
{
	return search->dedup_id.len > 0;
}

static bool
search_wants(const Search *search, const QcMessage *message)
{
	if (search_is_by_dedup_id(search))
		return message->dedup_len == search->dedup_id.len && memcmp(message->dedup_id, search->dedup_id.text, message->dedup_len) == 0;
	return search->number != 0 ? qc_id_number(message->id) == search->number : memcmp(message->id, search->id, QC_ID_SIZE) == 0;
}

/* Is the wanted message at this position, and does the visitor accept it? */
static bool
search_message(Search *search, uint64 partition, uint64 position, const QcLocation *location)
{
	QlogLocation loc = {.partition = partition, .position = position, .location = *location};
	QcMessage	message;
	int64_t		created_at;

	if (!qlog_fetch_if_there(&loc, &message, &created_at) || !search_wants(search, &message))
		return false;
	search->met++;
	return search->visit(search->context, &loc, &message);
}

/* Return the number of the first message of a record, from this one on, that may be the wanted one. */
static uint32
search_skip(const Search *search, const QcLocation *location, uint32 from)
{
	return search_is_by_dedup_id(search) ? from : qlog_fetch_skip_to_id(location, search->id, from);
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
	for (uint32 i = 0; (i = search_skip(search, location, i)) < location->count; i++)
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

/* Search every record of a file. Returns true once the visitor accepts a copy. */
static bool
search_walk(Search *search, uint64 file, bool by_hash)
{
	QcReadWalk	walk = {.log = search->log, .file = file, .last_file = file, .end = UINT64_MAX};
	QcLocation	location;
	uint64		partition;

	while (qlog_fetch_walk(&walk, &partition, &location))
	{
		CHECK_FOR_INTERRUPTS();
		if (search_record(search, by_hash, partition, &location))
			return true;
	}
	return false;
}

/*
 * Search a file that has no index because it is damaged. The hashes in front of the messages come
 * first, so that damage elsewhere does not hide an intact message. A message with a dedup id is
 * hashed by that id instead, so a second walk decodes them all.
 */
static bool
search_damaged_file(Search *search, uint64 file)
{
	return search_walk(search, file, true) || (search->met == 0 && search_walk(search, file, false));
}

/* Describe the record at an offset that an index names. Returns false unless it is an intact one. */
static bool
search_describe_record(const Search *search, uint64 file, uint64 offset, QlogLocation *loc)
{
	QcMessage	message;
	int64		created_at;
	QcError		ignored;

	loc->location = (QcLocation) {.log = search->log, .file = file, .position = offset};
	if (!qc_ids_describe(qlog_files(), &loc->location, &loc->partition))
		return false;
	loc->position = loc->location.first;
	qlog_fetch_prepare_single(loc);
	return qlog_fetch_try(loc, &message, &created_at, &ignored) == QC_OK;
}

/*
 * Search the records that the file's index names. Returns true once the visitor accepts a copy.
 * Damage in a file that is older than the id is no reason to fail.
 */
static bool
search_file(Search *search, QcIdIndex *index, bool older)
{
	uint64		file = index->file;
	QcIdOffsets found = {0};
	QcError		err;
	volatile QcStatus status;
	volatile bool accepted = false;

	qc_error_clear(&err);
	status = qc_ids_find(index, qlog_files(), file == search->active ? search->tail : QC_IDS_CLOSED, search->id, &found, &err);
	PG_TRY();
	{
		if (status != QC_OK && status != QC_DAMAGED && status != QC_SHORT && status != QC_MISSING)
			qlog_report(ERROR, &err, "could not search a log");
		for (uint32 i = 0; i < found.n && status == QC_OK && !accepted; i++)
		{
			QlogLocation loc = {0};

			if (search_describe_record(search, file, found.offsets[i], &loc))
				accepted = search_record(search, false, loc.partition, &loc.location);
			else
				status = QC_DAMAGED;
		}

		/*
		 * The damage may lie among finished messages, so a search for a dedup id gives up instead
		 * of failing.
		 */
		if (!accepted && status != QC_OK && status != QC_MISSING && !older)
			accepted = search_is_by_dedup_id(search) || search_damaged_file(search, file);
	}
	PG_FINALLY();
	{
		qc_ids_free_offsets(&found);
	}
	PG_END_TRY();
	return accepted;
}

/* Would the file have to be indexed first, although it was closed before the id was made? */
static bool
search_may_wait(const Search *search, QcIdIndex *index)
{
	int64_t		closed_at;

	return !index->by_dedup && index->file < search->active && !qc_ids_open(index, qlog_files()) &&
		qc_read_begun_at(qlog_files(), search->log, index->file + 1, &closed_at) && closed_at < qc_id_time(search->id);
}

/*
 * Search all files. An id can be younger than its record only after an import or if the clock was
 * set, so the files that cost most and promise least come last.
 */
static bool
search_files(Search *search)
{
	List	   *waiting = NIL;
	ListCell   *cell;
	QcIdIndex  *index;

	for (uint64 file = 0; (index = qlog_id_index_after(search->log, search_is_by_dedup_id(search), file, search->active)) != NULL;)
	{
		CHECK_FOR_INTERRUPTS();
		file = index->file;
		if (search_may_wait(search, index))
			waiting = lappend_int(waiting, (int) (search->active - file));
		else if (search_file(search, index, false))
			return true;
	}
	foreach(cell, waiting)
	{
		uint64		file = search->active - (uint64) lfirst_int(cell);

		CHECK_FOR_INTERRUPTS();
		index = qlog_id_index_after(search->log, false, file - 1, search->active);
		if (index != NULL && index->file == file && search_file(search, index, true))
			return true;
	}
	return false;
}

/*
 * Note the end of the log, and write it out. Returns false if the log is gone or has not grown since
 * the last call. Takes the state lock, shared.
 */
static bool
search_note_end(Search *search)
{
	const QcLog *log;
	uint64		seq;
	bool		grown;

	qlog_lock_state_shared();
	log = qc_log_by_id(qlog_state, search->log);
	grown = log != NULL && (log->file != search->active || log->tail != search->tail);
	if (grown)
	{
		search->active = log->file;
		search->tail = log->tail;
	}
	seq = qlog_state->seq;
	qlog_unlock_state();
	qlog_write(seq);
	return grown;
}

/*
 * A copy that was refused may just have moved on, out of a side queue or into one. Its successor
 * lies behind the end that was noted, so the search is repeated with the new end until it meets no
 * further copy. Files that are rewritten during a search may be missed, and then it begins again too.
 */
static bool
search_log(Search *search)
{
	uint32		known = 0;

	Assert(!LWLockHeldByMe(&qlog_shared->state_lock));
	if (!search_note_end(search))
		return false;
	for (;;)
	{
		uint64		count = qlog_inval_count();

		search->met = 0;
		QLOG_STOP("search-before-files");
		if (search_files(search))
			return true;
		if (count != qlog_inval_count())
		{
			(void) search_note_end(search);
			known = 0;
		}
		else if (search->met <= known || !search_note_end(search))
			return false;
		else
			known = search->met;
	}
}

static bool
search_for_id(uint64 log, const uint8 *id, uint64 number, QlogSearchVisit visit, void *context)
{
	Search		search = {.log = log, .id = id, .number = number, .visit = visit, .context = context};
	QcMessage	message = {0};

	memcpy(message.id, id, QC_ID_SIZE);
	qc_frame_hash(&message, search.hash);
	return search_log(&search);
}

bool
qlog_search(uint64 log, const uint8 *id, QlogSearchVisit visit, void *context)
{
	return search_for_id(log, id, 0, visit, context);
}

bool
qlog_search_number(uint64 log, uint64 number, QlogSearchVisit visit, void *context)
{
	uint8		id[QC_ID_SIZE];

	qc_id_for_number(id, number);
	return number != 0 && search_for_id(log, id, number, visit, context);
}

bool
qlog_search_dedup_id(uint64 log, QlogName dedup_id, QlogSearchVisit visit, void *context)
{
	Search		search = {.log = log, .dedup_id = dedup_id, .visit = visit, .context = context};
	QcMessage	message = {.dedup_id = (const uint8 *) dedup_id.text, .dedup_len = dedup_id.len};

	qc_frame_hash(&message, search.hash);
	search.id = search.hash;
	return dedup_id.len == 0 || !search_log(&search);
}
