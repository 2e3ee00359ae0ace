/*
 * read_index.c
 *		The index of one log file: loading it, building it, and writing .qidx and .qhsh files.
 *
 * If a file has no valid .qidx, its index is built in memory by hopping from one record header to
 * the next. The hops trust the headers, because the reader of a record checks it. A damaged header
 * hides the records behind it, so the last resort of a search scans such a file (index_salvage).
 *
 * An index describes its log file up to `length`, and is complete if no record starts there. This
 * test exposes both a stale .qidx and an active file that has grown.
 *
 * Each process caches a few indexes, without a lock. read_locate.c chooses the file to search.
 */
#include "core/read/read_int.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "core/base/array.h"
#include "core/dir/whole_file.h"
#include "core/read/cell_search.h"
#include "core/read/hashes.h"
#include "core/read/scan.h"

#define HOP_WINDOW	65536
#define ASK_ENTRIES 256			/* loading this many entries costs about as much as one search on
								 * disk */

_Static_assert(sizeof(QcIdxEntry) == QC_IDX_ENTRY_SIZE, "entries are encoded where they were collected");

/* ---- bytes of a log file, read through a window ---- */

/* A window on a log file for hopping over record headers. Its buffer is cache->hop. */
typedef struct Hop
{
	QcReadCache *cache;
	uint64_t	log;
	uint64_t	file;
	uint64_t	file_size;
	uint64_t	begin;			/* file offset of the window */
	size_t		len;
} Hop;

/* Set up an empty window on a log file, and get the file's size. */
static QcStatus
index_hop_open(Hop *hop, QcReadCache *cache, uint64_t log, uint64_t file, QcError *err)
{
	qc_assert(file != 0);
	memset(hop, 0, sizeof(*hop));
	hop->cache = cache;
	hop->log = log;
	hop->file = file;
	if (cache->hop == NULL)
		cache->hop = cache->alloc(cache->alloc_context, HOP_WINDOW);
	if (cache->hop == NULL)
		return qc_error_no_memory(err);
	return qc_files_size(cache->files, log, file, false, &hop->file_size, err);
}

/* Has the file lost its trailing zeros since it was opened? If so, update hop->file_size. */
static bool
index_hop_shrunk(Hop *hop)
{
	uint64_t	size;

	if (qc_files_size(hop->cache->files, hop->log, hop->file, false, &size, NULL) != QC_OK ||
		size >= hop->file_size)
		return false;
	hop->file_size = size;
	return true;
}

/*
 * Point *bytes at `len` bytes of the file, moving the window if needed. They are valid until the
 * next call. *bytes is NULL if the file ends before them.
 */
static QcStatus
index_hop_bytes(Hop *hop, uint64_t position, size_t len, const uint8_t **bytes, QcError *err)
{
	uint64_t	left;
	QcStatus	status;

	qc_assert(len <= HOP_WINDOW);
	*bytes = NULL;
	if (position > hop->file_size || len > hop->file_size - position)
		return QC_OK;
	if (position < hop->begin || position - hop->begin > hop->len ||
		len > hop->len - (size_t) (position - hop->begin))
	{
		left = hop->file_size - position;
		hop->begin = position;
		hop->len = 0;
		status = qc_files_read(hop->cache->files, hop->log, hop->file, position, hop->cache->hop,
							   left < HOP_WINDOW ? (size_t) left : HOP_WINDOW, err);
		if (status == QC_SHORT && index_hop_shrunk(hop))
			return index_hop_bytes(hop, position, len, bytes, err);
		if (status != QC_OK)
			return status;
		hop->len = left < HOP_WINDOW ? (size_t) left : HOP_WINDOW;
	}
	*bytes = hop->cache->hop + (position - hop->begin);
	return QC_OK;
}

/* Do the records end at this offset, with zeros or with the end of the file? */
static QcStatus
index_hop_at_end(Hop *hop, uint64_t position, bool *nothing, QcError *err)
{
	const uint8_t *bytes;
	QcStatus	status = index_hop_bytes(hop, position, 4, &bytes, err);

	qc_assert(position >= QC_FILE_HEADER_SIZE);
	*nothing = status == QC_OK && (bytes == NULL || qc_load_u32(bytes) == 0);
	return status;
}

/* ---- making an index from record headers ---- */

/* Make room for one more entry, keeping the existing ones. */
static QcStatus
index_grow(QcReadCache *cache, QcReadIndex *index, QcError *err)
{
	size_t		need = QC_IDX_HEADER_SIZE + ((size_t) index->count + 1) * sizeof(QcIdxEntry);
	size_t		cap = index->cap * 2 + 4096;
	uint8_t    *more;

	qc_assert(index->count * sizeof(QcIdxEntry) <= index->cap);
	if (need <= index->cap)
		return QC_OK;
	more = cache->alloc(cache->alloc_context, cap);
	if (more == NULL)
		return qc_error_no_memory(err);
	if (index->bytes != NULL)
	{
		memcpy(more, index->bytes, index->cap);
		cache->release(cache->alloc_context, index->bytes);
	}
	index->bytes = more;
	index->cap = cap;
	return QC_OK;
}

bool
qc_read_entry_of(const uint8_t *h, uint64_t position, QcIdxEntry *entry)
{
	uint8_t		kind = h[48] & (uint8_t) ~QC_RECORD_COMPRESSED;

	if (kind != QC_KIND_MESSAGES && kind != QC_KIND_SOLO)
		return false;
	entry->partition = qc_load_u64(h + 20);
	entry->first = qc_load_u64(h + 28);
	entry->count = qc_load_u32(h + 36);
	entry->end = entry->first + entry->count;
	entry->created_at = (int64_t) qc_load_u64(h + 40);
	entry->position = position;
	entry->len = qc_load_u32(h);
	return true;
}

static QcStatus
index_add_entry(QcReadCache *cache, QcReadIndex *index, const QcIdxEntry *entry, QcError *err)
{
	QcStatus	status = index_grow(cache, index, err);

	qc_assert(entry->position >= index->length);
	if (status == QC_OK)
		memcpy(index->bytes + QC_IDX_HEADER_SIZE + index->count++ * sizeof(QcIdxEntry), entry,
			   sizeof(*entry));
	return status;
}

/*
 * Sort the collected QcIdxEntry structs and encode them as a .qidx. Both forms have the same size
 * and share one buffer, so this works from a temporary copy.
 */
static QcStatus
index_encode(QcReadCache *cache, QcReadIndex *index, uint64_t file, QcError *err)
{
	size_t		size = index->count * sizeof(QcIdxEntry);
	QcIdxEntry *entries;

	qc_assert(QC_IDX_HEADER_SIZE + size <= index->cap);
	if (index->count == 0)
		return QC_OK;
	entries = cache->alloc(cache->alloc_context, size);
	if (entries == NULL)
		return qc_error_no_memory(err);
	memcpy(entries, index->bytes + QC_IDX_HEADER_SIZE, size);
	qc_idx_encode(index->bytes, file, index->length, entries, index->count);
	cache->release(cache->alloc_context, entries);
	return QC_OK;
}

/* Turn the encoded entries back into structs, in place, so that more can be added. */
static void
index_decode(QcReadIndex *index)
{
	for (uint32_t i = 0; i < index->count; i++)
	{
		uint8_t    *at = index->bytes + QC_IDX_HEADER_SIZE + i * sizeof(QcIdxEntry);
		QcIdxEntry	entry;

		qc_idx_entry_decode(at, &entry);
		memcpy(at, &entry, sizeof(entry));
	}
}

/*
 * Add the records from index->length on by hopping over their headers. An impossible header is not
 * an error: the index ends there, and bad_position says so. The caller has marked the index as
 * unused, because an error leaves it half decoded.
 */
static QcStatus
index_extend(QcReadCache *cache, Hop *hop, QcReadIndex *index, uint64_t file, QcError *err)
{
	uint64_t	position = index->length;
	uint64_t	size;
	const uint8_t *h;
	QcIdxEntry	entry;
	QcStatus	status = index_grow(cache, index, err);

	qc_assert(index->file == 0);
	qc_assert(hop->file == file);
	if (status != QC_OK)
		return status;
	index_decode(index);
	index->unverified = true;
	if (index->bad_position >= position)
		index->bad_position = QC_NO_BAD_PLACE;
	for (;;)
	{
		bool		nothing;

		status = index_hop_at_end(hop, position, &nothing, err);
		if (status != QC_OK || nothing)
			break;
		status = index_hop_bytes(hop, position, QC_RECORD_HEADER_SIZE, &h, err);
		if (status != QC_OK)
			break;
		if (h == NULL || qc_record_peek(h, QC_RECORD_HEADER_SIZE, &size, NULL) != QC_OK ||
			size > hop->file_size - position)
		{
			if (index->bad_position == QC_NO_BAD_PLACE)
				index->bad_position = position;
			break;
		}
		if (qc_read_entry_of(h, position, &entry))
			status = index_add_entry(cache, index, &entry, err);
		if (status != QC_OK)
			break;
		position += size;
	}
	index->length = position;
	return status == QC_OK ? index_encode(cache, index, file, err) : status;
}

/* ---- finding the records behind a damaged header ---- */

/*
 * Read the next intact record, passing over damage within the index's file and noting its first
 * place. A bad place is read twice, because the first look may have met a write in progress.
 */
static QcStatus
index_next_intact(QcScan *scan, QcReadIndex *index, QcError *err)
{
	QcFiles    *files = scan->files;
	QcStatus	status = qc_scan_next(scan, err);
	uint64_t	bad = scan->position;
	QcScan		again;

	if (status != QC_END || !scan->found || scan->file_ids[scan->found_at] != index->file)
		return status;
	status = qc_scan_begin(&again, files, index->log, index->file, bad, err);
	if (status != QC_OK)
		return status;
	qc_scan_end(scan);
	*scan = again;
	status = qc_scan_next(scan, err);
	if (status != QC_END || !scan->found || scan->position != bad)
		return status;
	if (index->bad_position == QC_NO_BAD_PLACE)
		index->bad_position = bad;
	return qc_scan_resync(scan, err);
}

/* Fill an empty index with all intact records of its file. */
static QcStatus
index_collect_intact(QcReadCache *cache, QcReadIndex *index, QcError *err)
{
	QcScan		scan;
	QcIdxEntry	entry;
	QcStatus	status = qc_scan_begin(&scan, cache->files, index->log, index->file, QC_FILE_HEADER_SIZE, err);

	qc_assert(index->count == 0);
	if (status != QC_OK)
		return status;
	status = index_grow(cache, index, err);
	while (status == QC_OK && (status = index_next_intact(&scan, index, err)) == QC_OK &&
		   qc_scan_file(&scan) == index->file)
	{
		if (qc_read_entry_of(qc_scan_bytes(&scan), scan.position, &entry))
			status = index_add_entry(cache, index, &entry, err);
		index->length = scan.position + scan.size;
	}
	qc_scan_end(&scan);
	return status == QC_OK || status == QC_END ? index_encode(cache, index, index->file, err) : status;
}

QcStatus
qc_read_salvage(QcReadCache *cache, QcReadIndex *index, QcError *err)
{
	QcReadIndex intact = {.log = index->log, .file = index->file, .used = index->used,
		.length = QC_FILE_HEADER_SIZE, .bad_position = QC_NO_BAD_PLACE};
	QcStatus	status = index_collect_intact(cache, &intact, err);
	uint8_t    *unused = intact.bytes;

	qc_assert(index->unverified);
	if (status == QC_OK && intact.bad_position != QC_NO_BAD_PLACE)
	{
		unused = index->bytes;
		*index = intact;
	}
	if (unused != NULL)
		cache->release(cache->alloc_context, unused);
	index->unverified = status != QC_OK;
	return status == QC_DAMAGED || status == QC_SHORT || status == QC_VERSION ? QC_OK : status;
}

/* ---- .qidx files ---- */

/* Make the index's buffer hold `size` bytes. Its content is lost if it has to grow. */
static QcStatus
index_ensure_buffer(QcReadCache *cache, QcReadIndex *index, size_t size, QcError *err)
{
	qc_assert((index->bytes == NULL) == (index->cap == 0));
	if (size <= index->cap)
		return QC_OK;
	if (index->bytes != NULL)
		cache->release(cache->alloc_context, index->bytes);
	index->cap = 0;
	index->bytes = cache->alloc(cache->alloc_context, size);
	if (index->bytes == NULL)
		return qc_error_no_memory(err);
	index->cap = size;
	return QC_OK;
}

/*
 * Read a whole .qidx into the index's buffer, unchecked. Any failure but lack of memory gives
 * QC_NOTFOUND, because the index can be rebuilt from the log file.
 */
static QcStatus
index_read_qidx(QcReadCache *cache, QcReadIndex *index, const char *path, uint64_t size_max, size_t *len,
				QcError *err)
{
	const QcIo *io = cache->files->io;
	QcHandle	handle;
	uint64_t	size = 0;
	QcStatus	status = QC_NOTFOUND;

	*len = 0;
	if (io->open(io->context, path, 0, &handle) != 0)
		return QC_NOTFOUND;
	if (io->size(io->context, handle, &size) == 0 && size >= QC_IDX_HEADER_SIZE &&
		size <= size_max)
		status = index_ensure_buffer(cache, index, (size_t) size, err);
	if (status == QC_OK &&
		io->read(io->context, handle, index->bytes, (size_t) size, 0, len) != 0)
		status = QC_NOTFOUND;
	io->close(io->context, handle);
	return status;
}

static bool
index_entry_matches(const uint8_t *header, const QcIdxEntry *entry)
{
	QcIdxEntry	there;

	return qc_read_entry_of(header, entry->position, &there) && there.partition == entry->partition &&
		there.first == entry->first && there.count == entry->count &&
		there.created_at == entry->created_at && there.len == entry->len;
}

bool
qc_read_entry_right(QcFiles *files, uint64_t log, uint64_t file, const QcIdxEntry *entry)
{
	uint8_t		h[QC_RECORD_HEADER_SIZE];

	return qc_files_read(files, log, file, entry->position, h, sizeof(h), NULL) == QC_OK && index_entry_matches(h, entry);
}

bool
qc_read_entry_ahead(QcReadCache *cache, uint64_t log, uint64_t file, const QcIdxEntry *entry)
{
	QcLocation	span = {.log = log, .file = file, .position = entry->position, .size = entry->len + 4};

	/* The length is unchecked, so it must not cause a large allocation. */
	if (entry->len < QC_RECORD_HEADER_SIZE || entry->len > HOP_WINDOW)
		return qc_read_entry_right(cache->files, log, file, entry);
	qc_read_ahead(cache, &span);
	return cache->ahead.file != 0 && index_entry_matches(cache->record, entry);
}

/*
 * Is the last record that the index names really in the log file? A file that was cut may have
 * grown to its old length again. A cut removes the end, so the last record exposes the stale
 * .qidx.
 */
static bool
index_last_record_matches(const QcReadCache *cache, const Hop *hop, const QcReadIndex *index)
{
	QcIdxEntry	last = {0};

	qc_assert((size_t) index->count * QC_IDX_ENTRY_SIZE < index->cap);
	for (uint32_t i = 0; i < index->count; i++)
	{
		const uint8_t *at = index->bytes + QC_IDX_HEADER_SIZE + (size_t) i * QC_IDX_ENTRY_SIZE;
		QcIdxEntry	entry;

		qc_idx_entry_decode(at, &entry);
		if (entry.position > last.position)
			last = entry;
	}
	return index->count == 0 || qc_read_entry_right(cache->files, hop->log, hop->file, &last);
}

/*
 * Load the file's .qidx. *loaded is set only if it is valid and describes the log file to its end;
 * a missing or stale one is not an error.
 */
static QcStatus
index_load_qidx(QcReadCache *cache, Hop *hop, QcReadIndex *index, bool *loaded, QcError *err)
{
	char		path[QC_PATH_MAX];
	size_t		len;
	uint64_t	length;
	QcStatus	status;

	qc_assert(index->file == 0);
	*loaded = false;
	qc_path_file(path, cache->files->layout, hop->log, hop->file, "qidx");

	/* An entry is smaller than its record, which bounds the size of a valid .qidx. */
	status = index_read_qidx(cache, index, path, QC_IDX_HEADER_SIZE + hop->file_size, &len, err);
	if (status != QC_OK || len < QC_IDX_HEADER_SIZE)
		return status == QC_NOTFOUND ? QC_OK : status;
	length = qc_derived_length(index->bytes);
	if (length < QC_FILE_HEADER_SIZE || length > hop->file_size ||
		qc_idx_check(index->bytes, len, hop->file, length, &index->count, NULL) != QC_OK ||
		!index_last_record_matches(cache, hop, index))
		return QC_OK;
	index->length = length;
	return index_hop_at_end(hop, length, loaded, err);
}

/* ---- searching a .qidx without loading it ---- */

static bool
index_read_exactly(const QcCellFile *qidx, uint64_t position, void *buf, size_t len)
{
	size_t		done = 0;

	return qidx->io->read(qidx->io->context, qidx->handle, buf, len, position, &done) == 0 &&
		done == len;
}

/* Are header and size valid, and does the log file end where the header says? Sets qidx->count. */
static bool
index_header_fits(QcCellFile *qidx, QcFiles *files, uint64_t log, uint64_t file)
{
	uint8_t		header[QC_IDX_HEADER_SIZE];
	uint64_t	size = 0;

	qc_assert(qidx->io == files->io);
	return index_read_exactly(qidx, 0, header, sizeof(header)) &&
		qc_idx_count(header, file, &qidx->count, NULL) == QC_OK &&
		qidx->io->size(qidx->io->context, qidx->handle, &size) == 0 &&
		size == QC_IDX_HEADER_SIZE + (uint64_t) qidx->count * QC_IDX_ENTRY_SIZE &&
		qc_files_ends_at(files, log, file, qc_derived_length(header));
}

bool
qc_read_ask_qidx(QcReadCache *cache, uint64_t log, uint64_t file, uint64_t partition,
				 uint64_t position, QcIdxEntry *found, QcIdxSide *side)
{
	QcCellFile	qidx = {.io = cache->files->io, .offset = QC_IDX_HEADER_SIZE, .size = QC_IDX_ENTRY_SIZE};
	uint8_t		cell[QC_IDX_ENTRY_SIZE];
	char		path[QC_PATH_MAX];
	bool		answered;

	qc_path_file(path, cache->files->layout, log, file, "qidx");
	if (qidx.io->open(qidx.io->context, path, 0, &qidx.handle) != 0)
		return false;
	qidx.outline = qc_cell_outline(cache->outlines, log, file, file);
	answered = (qc_cell_recognize(&qidx) || index_header_fits(&qidx, cache->files, log, file)) &&
		qc_cell_search(&qidx, partition, position, cell, side);
	qidx.io->close(qidx.io->context, qidx.handle);
	if (!answered)
		return false;
	if (*side == QC_IDX_HERE)
		qc_idx_entry_decode(cell, found);
	if (cache->asked_log != log || cache->asked_file != file)
		cache->asks_left = qidx.count / ASK_ENTRIES;
	else if (cache->asks_left > 0)
		cache->asks_left--;
	cache->asked_log = log;
	cache->asked_file = file;
	return true;
}

bool
qc_read_idx_usable(QcFiles *files, uint64_t log, uint64_t file)
{
	QcCellFile	qidx = {.io = files->io};
	char		path[QC_PATH_MAX];
	bool		good;

	qc_path_file(path, files->layout, log, file, "qidx");
	if (qidx.io->open(qidx.io->context, path, 0, &qidx.handle) != 0)
		return false;
	good = index_header_fits(&qidx, files, log, file);
	qidx.io->close(qidx.io->context, qidx.handle);
	return good;
}

bool
qc_read_begun_at(QcFiles *files, uint64_t log, uint64_t file, int64_t *at)
{
	uint8_t		h[QC_RECORD_HEADER_SIZE];

	if (qc_files_read(files, log, file, QC_FILE_HEADER_SIZE, h, sizeof(h), NULL) != QC_OK ||
		qc_load_u32(h) == 0)
		return false;
	*at = qc_record_created_at(h);
	return true;
}

/* ---- looking up ---- */

QcReadIndex *
qc_read_slot(QcReadCache *cache, uint64_t log, uint64_t file)
{
	QcReadIndex *oldest = &cache->indexes[0];

	for (int i = 0; i < QC_READ_INDEXES; i++)
	{
		QcReadIndex *slot = &cache->indexes[i];

		if (slot->file == file && slot->log == log)
			return slot;
		if (slot->file == 0 ? oldest->file != 0 : slot->used < oldest->used && oldest->file != 0)
			oldest = slot;
	}
	return oldest;
}

QcStatus
qc_read_refresh(QcReadCache *cache, QcReadIndex *index, uint64_t log, uint64_t file, QcError *err)
{
	bool		complete = false;
	bool		known = index->file == file && index->log == log;
	Hop			hop;
	QcStatus	status = index_hop_open(&hop, cache, log, file, err);

	qc_assert(index >= cache->indexes && index < cache->indexes + QC_READ_INDEXES);
	if (status == QC_OK && known)
		status = index_hop_at_end(&hop, index->length, &complete, err);
	if (status != QC_OK || complete)
		return status;
	index->file = 0;
	if (!known)
	{
		index->bad_position = QC_NO_BAD_PLACE;
		index->unverified = false;
		status = index_load_qidx(cache, &hop, index, &complete, err);
		if (!complete)
		{
			index->count = 0;
			index->length = QC_FILE_HEADER_SIZE;
		}
	}
	if (status == QC_OK && !complete)
		status = index_extend(cache, &hop, index, file, err);
	if (status == QC_OK)
	{
		index->log = log;
		index->file = file;
		if (!known && !complete && index->bad_position == QC_NO_BAD_PLACE)
		{
			cache->lacking_log = log;
			cache->lacking_file = file;
			cache->lacking_merged = false;
		}
	}
	return status;
}

static bool
index_find_entry(const QcReadIndex *index, uint64_t partition, uint64_t position, QcIdxEntry *found)
{
	qc_assert(index->file != 0);
	return index->count > 0 && qc_idx_find(index->bytes + QC_IDX_HEADER_SIZE, index->count,
										   partition, position, found);
}

QcStatus
qc_read_find_in_file(QcReadCache *cache, uint64_t log, uint64_t file, uint64_t partition,
					 uint64_t position, QcIdxEntry *found, bool *hit, uint64_t *bad_position, QcError *err)
{
	QcReadIndex *index = qc_read_slot(cache, log, file);
	QcStatus	status = QC_OK;

	index->used = ++cache->clock;
	*hit = index->file == file && index->log == log &&
		index_find_entry(index, partition, position, found);
	if (!*hit)
	{
		status = qc_read_refresh(cache, index, log, file, err);
		if (status == QC_OK && index->unverified && !index_find_entry(index, partition, position, found))
			status = qc_read_salvage(cache, index, err);
		*hit = status == QC_OK && index_find_entry(index, partition, position, found);
	}
	*bad_position = index->bad_position;
	return status;
}

/* ---- writing .qidx and .qhsh files ---- */

static void *
index_malloc(void *context, size_t size)
{
	(void) context;
	return malloc(size);
}

static void
index_free(void *context, void *memory)
{
	(void) context;
	free(memory);
}

bool
qc_read_idx_right(QcFiles *files, uint64_t log, uint64_t file)
{
	QcReadCache cache;
	bool		right;

	qc_read_init(&cache, files, index_malloc, index_free, NULL);
	right = qc_read_refresh(&cache, qc_read_slot(&cache, log, file), log, file, NULL) == QC_OK &&
		cache.lacking_file == 0;
	qc_read_end(&cache);
	return right;
}

/* The data collected from a scan of a closed file, from which its derived files are written. */
typedef struct IndexBuild
{
	QcIdxEntry *entries;
	uint32_t	count;
	uint32_t	cap;
	uint64_t	length;
	QcHashesBuild *hashes;		/* the .qhsh to build as well, or NULL */
} IndexBuild;

/* Add an index entry for the scan's current record, if it holds messages. */
static QcStatus
index_collect_entry(IndexBuild *list, const QcScan *scan, QcError *err)
{
	const QcRecord *record = &scan->record;

	qc_assert(scan->end == QC_SCAN_RECORD);
	qc_assert(list->count <= list->cap);
	if (record->kind != QC_KIND_MESSAGES && record->kind != QC_KIND_SOLO)
		return QC_OK;
	if (qc_array_grow(&list->entries, &list->cap, list->count + 1, sizeof(QcIdxEntry), err) != QC_OK)
		return QC_FULL;
	list->entries[list->count++] = (QcIdxEntry)
	{
		record->partition, record->first, record->first + record->count, record->created_at,
		scan->position, record->count, record->len
	};
	return QC_OK;
}

/*
 * Add the scan's current record to the .qhsh. If its messages are damaged, the file gets a .qidx
 * only, and the damage is left for a reader to find.
 */
static QcStatus
index_collect_hashes(IndexBuild *list, const QcScan *scan, QcError *err)
{
	QcStatus	status = list->hashes == NULL ? QC_OK :
		qc_hashes_add(list->hashes, scan->position, qc_scan_bytes(scan), &scan->record, err);

	qc_assert(scan->record.kind != QC_KIND_PAD);
	if (status != QC_DAMAGED)
		return status;
	list->hashes = NULL;
	return QC_OK;
}

/*
 * Collect all message records of one file, verifying their checksums, and find the length of its
 * written part. Returns QC_DAMAGED if this file has a bad place.
 */
static QcStatus
index_scan_file(QcFiles *files, uint64_t log, uint64_t file, IndexBuild *list, QcError *err)
{
	QcScan		scan;
	QcStatus	status = qc_scan_begin(&scan, files, log, file, QC_FILE_HEADER_SIZE, err);

	qc_assert(list->count == 0);
	if (status != QC_OK)
		return status;
	for (;;)
	{
		status = qc_scan_next(&scan, err);
		if (status != QC_OK || qc_scan_file(&scan) != file)
			break;
		status = index_collect_entry(list, &scan, err);
		if (status == QC_OK)
			status = index_collect_hashes(list, &scan, err);
		if (status != QC_OK)
			break;
	}
	if (status == QC_END && scan.end != QC_SCAN_CLEAN && qc_scan_file(&scan) == file)
	{
		if (err != NULL)
			*err = scan.fault;
		status = QC_DAMAGED;
	}
	else if (status == QC_END)
		status = QC_OK;
	list->length = scan.end == QC_SCAN_CLEAN && qc_scan_file(&scan) == file ? scan.position :
		scan.written_end;
	qc_scan_end(&scan);
	return status;
}

/*
 * Durably cut the zeros off the end of a closed file. This comes before the index is written, so a
 * file with a valid index wastes no space.
 */
static QcStatus
index_truncate_zeros(QcFiles *files, uint64_t log, uint64_t file, uint64_t length, QcError *err)
{
	const QcIo *io = files->io;
	char		path[QC_PATH_MAX];
	uint64_t	size;
	QcHandle	handle;
	QcStatus	status = qc_files_size(files, log, file, true, &size, err);
	int			rc;

	if (status != QC_OK || size <= length)
		return status;
	status = qc_files_get(files, log, file, true, &handle, err);
	if (status != QC_OK)
		return status;
	rc = io->truncate(io->context, handle, length);
	if (rc == 0)
		rc = io->sync(io->context, handle);
	qc_path_file(path, files->layout, log, file, "qlog");
	return rc == 0 ? QC_OK : qc_error_sys(err, rc, path, "could not shorten log file");
}

/*
 * Write a derived file durably. QC_MISSING means that the log was dropped with its queue
 * meanwhile, or that another process has just put the same file in place.
 */
static QcStatus
index_write_derived(QcFiles *files, uint64_t log, uint64_t file, const char *suffix, const uint8_t *bytes,
					size_t size, QcError *err)
{
	char		path[QC_PATH_MAX];
	QcError		why;
	QcStatus	status;

	qc_assert(size >= QC_IDX_HEADER_SIZE);
	qc_error_clear(&why);
	qc_path_file(path, files->layout, log, file, suffix);
	status = qc_dir_write_file(files->io, path, bytes, size, &why);
	qc_files_drop_orphan(files, log, file, path);
	if (status == QC_OK)
		return QC_OK;
	if (why.sys_errno == ENOENT)
		status = why.code = QC_MISSING;
	if (err != NULL)
		*err = why;
	return status;
}

/* Encode the collected entries and write them as the file's .qidx. */
static QcStatus
index_write_qidx(QcFiles *files, uint64_t log, uint64_t file, IndexBuild *list, QcError *err)
{
	size_t		size = QC_IDX_HEADER_SIZE + (size_t) list->count * QC_IDX_ENTRY_SIZE;
	uint8_t    *bytes = malloc(size);
	QcStatus	status;

	if (bytes == NULL)
		return qc_error_no_memory(err);
	qc_idx_encode(bytes, file, list->length, list->entries, list->count);
	status = index_write_derived(files, log, file, "qidx", bytes, size, err);
	free(bytes);
	return status;
}

static QcStatus
index_write_qhsh(QcFiles *files, uint64_t log, uint64_t file, IndexBuild *list, QcError *err)
{
	const uint8_t *bytes;
	size_t		len;
	QcStatus	status = qc_hashes_seal(list->hashes, file, list->length, &bytes, &len, err);

	qc_assert(list->hashes->records <= list->count);
	return status == QC_OK ? index_write_derived(files, log, file, "qhsh", bytes, len, err) : status;
}

QcStatus
qc_read_build(QcFiles *files, uint64_t log, uint64_t file, unsigned what, QcError *err)
{
	QcHashesBuild hashes = {0};
	IndexBuild	list = {.hashes = (what & QC_BUILD_HASHES) != 0 ? &hashes : NULL};
	QcStatus	status = index_scan_file(files, log, file, &list, err);

	qc_assert((what & ~(unsigned) (QC_BUILD_IDX | QC_BUILD_HASHES)) == 0);
	if (status == QC_OK)
		status = index_truncate_zeros(files, log, file, list.length, err);
	if (status == QC_OK && (what & QC_BUILD_IDX) != 0)
		status = index_write_qidx(files, log, file, &list, err);
	if (status == QC_OK && list.hashes != NULL)
		status = index_write_qhsh(files, log, file, &list, err);
	qc_hashes_free(&hashes);
	free(list.entries);
	return status;
}

QcStatus
qc_read_build_idx(QcFiles *files, uint64_t log, uint64_t file, QcError *err)
{
	return qc_read_build(files, log, file, QC_BUILD_IDX, err);
}
