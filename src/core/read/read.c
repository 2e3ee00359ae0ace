/*
 * read.c
 *		From the location of a record to a decoded message. The contract is in read.h.
 *
 * A record is read whole and checked against its checksum and its index entry. All its frames are
 * walked once, so a bad frame counts as damage to the record and not to one message. The cache is
 * emptied before a buffer is filled, so it never holds an invalid record.
 */
#include "core/read/read.h"

#include <assert.h>
#include <string.h>

#include "core/dir/salt.h"
#include "core/format/number.h"

#define PLACES_FROM 32			/* messages of a record; fewer are walked from the first */

void
qc_read_init(QcReadCache *cache, QcFiles *files, QcAlloc alloc,
			 void (*release) (void *context, void *buffer), void *alloc_context)
{
	memset(cache, 0, sizeof(*cache));
	cache->files = files;
	cache->alloc = alloc;
	cache->release = release;
	cache->alloc_context = alloc_context;
}

static void
read_release(QcReadCache *cache, void *buffer)
{
	if (buffer != NULL)
		cache->release(cache->alloc_context, buffer);
}

void
qc_read_shrink(QcReadCache *cache)
{
	read_release(cache, cache->record);
	read_release(cache, cache->raw);
	read_release(cache, cache->places);
	cache->record = cache->raw = cache->places = NULL;
	cache->record_cap = cache->raw_cap = cache->places_cap = 0;
	cache->file = cache->ahead.file = 0;
}

void
qc_read_end(QcReadCache *cache)
{
	read_release(cache, cache->record);
	read_release(cache, cache->raw);
	read_release(cache, cache->places);
	read_release(cache, cache->hop);
	read_release(cache, cache->file_ids);
	for (int i = 0; i < QC_READ_INDEXES; i++)
		read_release(cache, cache->indexes[i].bytes);
	qc_read_init(cache, cache->files, cache->alloc, cache->release, cache->alloc_context);
}

void
qc_read_forget(QcReadCache *cache, uint64_t log, uint64_t file)
{
	if (cache->log == log && (file == 0 || cache->file == file))
		cache->file = 0;
	if (cache->ahead.log == log && (file == 0 || cache->ahead.file == file))
		cache->ahead.file = 0;
	for (int i = 0; i < QC_READ_INDEXES; i++)
		if (cache->indexes[i].log == log && (file == 0 || cache->indexes[i].file == file))
			cache->indexes[i].file = 0;
	qc_cell_forget(cache->outlines, log, file);
}

/* Make the buffer hold at least `size` bytes. Its content is lost if it has to grow. */
static QcStatus
read_ensure_buffer(QcReadCache *cache, uint8_t **buffer, size_t *cap, size_t size, QcError *err)
{
	qc_assert((*buffer == NULL) == (*cap == 0));
	if (size <= *cap)
		return QC_OK;
	read_release(cache, *buffer);
	*cap = 0;
	*buffer = cache->alloc(cache->alloc_context, size);
	if (*buffer == NULL)
		return qc_error_no_memory(err);
	*cap = size;
	return QC_OK;
}

/*
 * Add the record's file and offset to an error about its content, and turn a short read into
 * QC_DAMAGED. I/O errors name their file already.
 */
static QcStatus
read_name_damage(const QcReadCache *cache, const QcLocation *location, QcStatus status, QcError *err)
{
	char		path[QC_PATH_MAX];

	qc_assert(status != QC_OK);
	qc_path_file(path, cache->files->layout, location->log, location->file, "qlog");
	if (status == QC_SHORT)
		return qc_error_at(err, QC_DAMAGED, path, location->position,
						   "log file ends within the record");
	if (err != NULL && status == QC_DAMAGED)
		qc_error_locate(err, path, location->position);
	return status;
}

/* Read a part of a file into cache->record, whose old content is forgotten. */
static QcStatus
read_span(QcReadCache *cache, const QcLocation *span, QcError *err)
{
	QcStatus	status = read_ensure_buffer(cache, &cache->record, &cache->record_cap, span->size, err);

	cache->file = cache->ahead.file = 0;
	if (status != QC_OK)
		return status;
	return qc_files_read(cache->files, span->log, span->file, span->position, cache->record, span->size, err);
}

void
qc_read_ahead(QcReadCache *cache, const QcLocation *span)
{
	QcError		ignored;

	if (read_span(cache, span, &ignored) == QC_OK)
		cache->ahead = *span;
}

/*
 * Decode a record, reading it unless it was read ahead. Returns QC_DAMAGED if its checksum is wrong, or if it is not
 * the record that the location describes.
 */
static QcStatus
read_checked_record(QcReadCache *cache, const QcLocation *location, uint64_t partition, QcRecord *record,
					QcError *err)
{
	const QcLocation *ahead = &cache->ahead;
	uint64_t	offset = 0;
	QcStatus	status = QC_OK;

	qc_assert(cache->file == 0);
	if (ahead->file == location->file && ahead->log == location->log && ahead->position <= location->position &&
		location->position + location->size <= ahead->position + ahead->size)
		offset = location->position - ahead->position;
	else
		status = read_span(cache, location, err);
	if (status != QC_OK)
		return status;
	status = qc_files_decode(cache->files, location->log, location->file, cache->record + offset, location->size, record, err);
	if (status == QC_END)
		return qc_error_set(err, QC_DAMAGED, "no record stands here");
	if (status != QC_OK)
		return status;
	if ((record->kind != QC_KIND_MESSAGES && record->kind != QC_KIND_SOLO) ||
		(uint64_t) record->len + 4 != location->size || record->partition != partition ||
		record->first != location->first || record->count != location->count)
		return qc_error_set(err, QC_DAMAGED, "another record than the index promised stands here");
	return QC_OK;
}

/* Check that the unpacked payload consists of exactly `count` valid frames. */
static QcStatus
read_check_frames(const QcReadCache *cache, uint32_t count, QcError *err)
{
	QcReader	r = cache->all_frames;
	QcStatus	status = QC_OK;
	uint32_t	n = 0;

	while ((status = qc_frame_skip(&r, err)) == QC_OK)
		n++;
	if (status != QC_END)
		return status;
	if (n != count)
		return qc_error_set(err, QC_DAMAGED, "record holds %u messages instead of %u", n, count);
	return QC_OK;
}

/* Set cache->all_frames. The frames of an uncompressed record are used where they are. */
static QcStatus
read_unpack(QcReadCache *cache, const QcRecord *record, QcError *err)
{
	size_t		raw_len = 0;
	QcStatus	status;

	if (!record->compressed)
	{
		qc_reader_init(&cache->all_frames, record->payload, record->payload_len);
		return QC_OK;
	}
	status = qc_record_raw_size(record, &raw_len, err);
	if (status == QC_OK)
		status = read_ensure_buffer(cache, &cache->raw, &cache->raw_cap, raw_len, err);
	if (status != QC_OK)
		return status;
	qc_reader_init(&cache->all_frames, cache->raw, raw_len);
	return qc_record_unpack(record, cache->raw, raw_len, err);
}

/* Read, check and unpack a record, and make it the cached one. An error leaves the cache empty. */
static QcStatus
read_load_record(QcReadCache *cache, const QcLocation *location, uint64_t partition, QcError *err)
{
	QcRecord	record;
	QcStatus	status;

	qc_assert(location->count > 0);
	cache->file = 0;
	status = read_checked_record(cache, location, partition, &record, err);
	if (status == QC_OK)
		status = read_unpack(cache, &record, err);
	if (status == QC_OK)
		status = read_check_frames(cache, record.count, err);
	if (status != QC_OK)
		return read_name_damage(cache, location, status, err);
	cache->log = location->log;
	cache->file = location->file;
	cache->position = location->position;
	cache->partition = partition;
	cache->first = record.first;
	cache->count = record.count;
	cache->seq = record.seq;
	cache->created_at = record.created_at;
	cache->at = 0;
	cache->frames = cache->all_frames;
	cache->has_places = false;
	return QC_OK;
}

bool
qc_read_is_cached(const QcReadCache *cache, const QcLocation *location)
{
	return cache->file == location->file && cache->log == location->log && cache->position == location->position &&
		cache->first == location->first && cache->count == location->count;
}

/* The place of a frame. The array is also a hash table by id, whose chains ascend and end with the record's count. */
typedef struct FramePlace
{
	uint32_t	offset;
	uint32_t	next;			/* in the chain of this frame */
	uint32_t	head;			/* of the chain with this number */
} FramePlace;

static uint32_t
read_chain_of(const QcReadCache *cache, const uint8_t *id)
{
	return (uint32_t) (qc_hash_id(qc_ids_key(id)) >> 32) % cache->count;
}

/* Return the places of the cached record's frames, or NULL if it is too small for that to pay or memory is full. */
static const FramePlace *
read_places(QcReadCache *cache)
{
	FramePlace *places;
	uint32_t	offset = 0;

	if (cache->has_places)
		return (const FramePlace *) cache->places;
	if (cache->count < PLACES_FROM || read_ensure_buffer(cache, &cache->places, &cache->places_cap, cache->count * sizeof(FramePlace), NULL) != QC_OK)
		return NULL;

	/* The frames were checked when the record was loaded. */
	places = (FramePlace *) cache->places;
	for (uint32_t i = 0; i < cache->count; i++)
	{
		places[i] = (FramePlace) {.offset = offset, .head = cache->count};
		offset += qc_frame_encoded_size(cache->all_frames.at + offset);
	}
	for (uint32_t i = cache->count; i-- > 0;)
	{
		FramePlace *chain = &places[read_chain_of(cache, qc_frame_id(cache->all_frames.at + places[i].offset))];

		places[i].next = chain->head;
		chain->head = i;
	}
	cache->has_places = true;
	return places;
}

uint32_t
qc_read_skip_to_id(QcReadCache *cache, const QcLocation *location, const uint8_t id[QC_ID_SIZE], uint32_t from)
{
	const FramePlace *places = qc_read_is_cached(cache, location) ? read_places(cache) : NULL;
	uint32_t	chain;
	uint32_t	at;

	if (places == NULL)
		return from;

	/* Many ids may share a chain, so a search goes on from its last candidate. */
	chain = read_chain_of(cache, id);
	if (from > 0 && read_chain_of(cache, qc_frame_id(cache->all_frames.at + places[from - 1].offset)) == chain)
		return places[from - 1].next;
	for (at = places[chain].head; at < from;)
		at = places[at].next;
	return at;
}

/* Make the reader go on with this frame of the cached record, or with an earlier one. */
static void
read_seek(QcReadCache *cache, uint32_t wanted)
{
	const FramePlace *places = wanted == 0 ? NULL : read_places(cache);

	cache->frames = cache->all_frames;
	cache->at = places == NULL ? 0 : wanted;
	if (places != NULL)
		(void) qc_get_bytes(&cache->frames, places[wanted].offset);
}

QcStatus
qc_read_message(QcReadCache *cache, const QcLocation *location, uint64_t partition,
				uint64_t position, QcMessage *message, int64_t *created_at, QcError *err)
{
	QcStatus	status = QC_OK;
	uint32_t	wanted;

	assert(location->file != 0);
	qc_assert(cache->at <= cache->count);
	if (position < location->first || position - location->first >= location->count)
		return qc_error_set(err, QC_INVALID, "record does not hold the position");
	if (!qc_read_is_cached(cache, location) || cache->partition != partition)
		status = read_load_record(cache, location, partition, err);
	if (status != QC_OK)
		return status;
	wanted = (uint32_t) (position - cache->first);
	if (wanted != cache->at && (wanted < cache->at || cache->has_places))
		read_seek(cache, wanted);
	while (status == QC_OK && cache->at <= wanted)
	{
		status = cache->at < wanted ? qc_frame_skip(&cache->frames, err) : qc_frame_get(&cache->frames, message, err);
		cache->at++;
	}
	*created_at = cache->created_at;
	return status;
}
