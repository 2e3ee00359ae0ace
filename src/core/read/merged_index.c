/*
 * merged_index.c
 *		Searching, building and removing merged indexes. The contract is in merged_index.h.
 *
 * The merged indexes of a log are the inner nodes of a tree over its file numbers. Only the
 * topmost complete nodes exist on disk.
 */
#include "core/read/merged_index.h"

#include <assert.h>
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "core/base/array.h"
#include "core/dir/dir.h"
#include "core/dir/whole_file.h"
#include "core/format/derived.h"
#include "core/read/cell_search.h"
#include "core/read/read.h"

#define HEAD_SIZE	(QC_DERIVED_HEAD_SIZE + QC_MERGED_CELL)

static const QcDerived merged_kind = {"QQDIR1\0", QC_MERGED_CELL, "directory"};

/* ---- names ---- */

/* The number of log files that a merged index of this level covers. */
static uint64_t
merged_span(uint32_t level)
{
	qc_assert(level > 0 && level <= QC_MERGED_LEVELS);
	return UINT64_C(1) << (2 * level);
}

QcMergedIndex
qc_merged_of(uint32_t level, uint64_t file)
{
	uint64_t	before = (file - 1) / merged_span(level) * merged_span(level);

	assert(file > 0 && level > 0 && level <= QC_MERGED_LEVELS);
	return (QcMergedIndex) {level, before + 1, before + merged_span(level)};
}

void
qc_merged_path(char out[QC_PATH_MAX], QcLayout layout, uint64_t log, const QcMergedIndex *merged)
{
	char		directory[QC_PATH_MAX];

	qc_assert(merged->first < merged->last);
	qc_path_log(directory, layout, log);
	(void) snprintf(out, QC_PATH_MAX, "%.100s/dirx-%08" PRIu64 "-%08" PRIu64 ".qdx", directory,
					merged->first, merged->last);
}

/* Parse up to 18 decimal digits and advance *at. Returns false if there are fewer than 8. */
static bool
merged_parse_number(const char **at, uint64_t *number)
{
	int			n = 0;

	*number = 0;
	for (; **at >= '0' && **at <= '9' && n < 18; (*at)++, n++)
		*number = *number * 10 + (uint64_t) (**at - '0');
	return n >= 8;
}

bool
qc_merged_parse(const char *name, QcMergedIndex *merged)
{
	const char *at = name + 5;
	uint64_t	first;
	uint64_t	last;
	char		right[64];

	if (strncmp(name, "dirx-", 5) != 0 || !merged_parse_number(&at, &first) || *at++ != '-' ||
		!merged_parse_number(&at, &last) || strcmp(at, ".qdx") != 0 || first == 0)
		return false;
	for (uint32_t level = 1; level <= QC_MERGED_LEVELS; level++)
	{
		*merged = qc_merged_of(level, first);
		if (merged->first == first && merged->last == last)
		{
			(void) snprintf(right, sizeof(right), "dirx-%08" PRIu64 "-%08" PRIu64 ".qdx", first, last);
			return strcmp(name, right) == 0;
		}
	}
	return false;
}

/* ---- searching ---- */

static bool
merged_read_exactly(const QcIo *io, QcHandle handle, uint64_t position, void *buf, size_t len)
{
	size_t		done = 0;

	return io->read(io->context, handle, buf, len, position, &done) == 0 && done == len;
}

/* Open a merged index, or return false. The caller must close cells->handle. */
static bool
merged_open(const QcFiles *files, uint64_t log, const QcMergedIndex *merged, QcCellFile *cells)
{
	char		path[QC_PATH_MAX];

	qc_assert(merged->last - merged->first + 1 == merged_span(merged->level));
	*cells = (QcCellFile) {.io = files->io, .offset = HEAD_SIZE, .size = QC_MERGED_CELL};
	qc_merged_path(path, files->layout, log, merged);
	return files->io->open(files->io->context, path, 0, &cells->handle) == 0;
}

/*
 * Read the head of an open merged index, and set cells->count to the number of cells after the
 * first. Returns false if its head or size is wrong.
 */
static bool
merged_read_head(QcCellFile *cells, const QcMergedIndex *merged, uint8_t head[HEAD_SIZE])
{
	uint64_t	size = 0;
	uint32_t	all;

	if (!merged_read_exactly(cells->io, cells->handle, 0, head, HEAD_SIZE) ||
		qc_derived_count(head, &merged_kind, merged->first, &all, NULL) != QC_OK || all == 0)
		return false;
	cells->count = all - 1;
	return qc_derived_length(head) == merged->last && qc_load_u64(head + QC_DERIVED_HEAD_SIZE) == merged->last &&
		cells->io->size(cells->io->context, cells->handle, &size) == 0 &&
		size == QC_DERIVED_HEAD_SIZE + (uint64_t) all * QC_MERGED_CELL;
}

/*
 * Turn the result of a search into an answer. The cell is unchecked, so a file number outside the
 * index's range makes the index unusable.
 */
static QcMergedAnswer
merged_answer(QcIdxSide side, const uint8_t *cell, const QcMergedIndex *merged, uint64_t *file)
{
	switch (side)
	{
		case QC_IDX_HERE:
			*file = qc_load_u64(cell + 24);
			return *file >= merged->first && *file <= merged->last ? QC_MERGED_HERE : QC_MERGED_NONE;
		case QC_IDX_EARLIER:
		case QC_IDX_GAP:
			return QC_MERGED_EARLIER;
		default:
			return QC_MERGED_ELSEWHERE;
	}
}

QcMergedAnswer
qc_merged_ask(QcReadCache *cache, uint64_t log, const QcMergedIndex *merged, uint64_t partition,
			  uint64_t position, uint64_t *file)
{
	uint8_t		head[HEAD_SIZE];
	uint8_t		cell[QC_MERGED_CELL];
	QcCellFile	cells;
	QcIdxSide	side;
	bool		answered;

	if (!merged_open(cache->files, log, merged, &cells))
		return QC_MERGED_NONE;
	cells.outline = qc_cell_outline(cache->outlines, log, merged->first, merged->last);
	answered = (qc_cell_recognize(&cells) || merged_read_head(&cells, merged, head)) &&
		qc_cell_search(&cells, partition, position, cell, &side);
	cells.io->close(cells.io->context, cells.handle);
	return answered ? merged_answer(side, cell, merged, file) : QC_MERGED_NONE;
}

/* ---- reading the parts ---- */

/* One input of a merge, in memory: a .qidx or a smaller merged index. */
typedef struct MergePart
{
	uint8_t    *bytes;			/* malloc'ed */
	const uint8_t *cells;
	size_t		stride;
	uint32_t	count;
	uint32_t	at;
	uint64_t	file;			/* log file of a .qidx; 0 if each cell names its own */
	uint64_t	length;			/* of the written part of the last file */
} MergePart;

/*
 * Read a whole derived file. Returns QC_NOTFOUND if it is unreadable, shorter than a head or
 * longer than max. The caller frees *bytes, even after an error.
 */
static QcStatus
merged_read_whole(const QcIo *io, const char *path, uint8_t **bytes, size_t *len, size_t max, QcError *err)
{
	QcHandle	handle;
	uint64_t	size = 0;
	QcStatus	status = QC_OK;

	*bytes = NULL;
	if (io->open(io->context, path, 0, &handle) != 0)
		return QC_NOTFOUND;
	if (io->size(io->context, handle, &size) != 0 || size < QC_DERIVED_HEAD_SIZE || size > max)
		status = QC_NOTFOUND;
	else if ((*bytes = malloc((size_t) size)) == NULL)
		status = qc_error_no_memory(err);
	else if (!merged_read_exactly(io, handle, 0, *bytes, (size_t) size))
		status = QC_NOTFOUND;
	io->close(io->context, handle);
	*len = (size_t) size;
	return status;
}

/*
 * Load the .qidx of a closed log file as a part. A deleted log file gives an empty part. Returns
 * QC_NOTFOUND if the file has no index that fits.
 */
static QcStatus
merged_load_qidx(const QcMergedMake *make, uint64_t file, MergePart *part, QcError *err)
{
	const QcIo *io = make->files->io;
	char		path[QC_PATH_MAX];
	size_t		len;
	uint64_t	size;
	QcStatus	status = qc_files_size(make->files, make->log, file, false, &size, err);

	qc_assert(file >= make->first_file && file < make->active);
	*part = (MergePart) {.stride = QC_IDX_ENTRY_SIZE, .file = file};
	if (status == QC_MISSING)
		return QC_OK;
	if (status != QC_OK || !qc_read_idx_usable(make->files, make->log, file))
		return QC_NOTFOUND;
	qc_path_file(path, make->files->layout, make->log, file, "qidx");

	/* No size limit here: many entries may merge into a few cells. */
	status = merged_read_whole(io, path, &part->bytes, &len, SIZE_MAX, err);
	if (status != QC_OK)
		return status;
	part->length = qc_derived_length(part->bytes);
	part->cells = part->bytes + QC_DERIVED_HEAD_SIZE;
	return qc_idx_check(part->bytes, len, file, part->length, &part->count, NULL) == QC_OK ?
		QC_OK : QC_NOTFOUND;
}

/*
 * Load a smaller merged index as a part. Returns QC_NOTFOUND if it is missing, too large or
 * corrupt. A corrupt one is removed, so that it can be built again.
 */
static QcStatus
merged_load_child(const QcMergedMake *make, const QcMergedIndex *merged, MergePart *part, QcError *err)
{
	char		path[QC_PATH_MAX];
	size_t		len;
	uint32_t	cells;
	QcStatus	status;

	qc_assert(merged->level > 0);
	*part = (MergePart) {.stride = QC_MERGED_CELL};
	qc_merged_path(path, make->files->layout, make->log, merged);
	status = merged_read_whole(make->files->io, path, &part->bytes, &len, make->max_bytes, err);
	if (status != QC_OK)
		return status;
	if (qc_derived_check(part->bytes, len, &merged_kind, merged->first, merged->last, &cells, NULL) != QC_OK || cells == 0)
	{
		(void) make->files->io->unlink(make->files->io->context, path);
		return QC_NOTFOUND;
	}
	part->length = qc_load_u64(part->bytes + QC_DERIVED_HEAD_SIZE + 8);
	part->cells = part->bytes + HEAD_SIZE;
	part->count = cells - 1;
	return QC_OK;
}

/* ---- building one merged index ---- */

/* A merged index that is being built, and its inputs. */
typedef struct Merge
{
	MergePart	parts[QC_MERGED_FAN];
	uint8_t    *bytes;
	uint32_t	count;			/* cells without the first */
	uint32_t	cap;
} Merge;

/*
 * Return the part whose next cell sorts first, by partition and then by first position, or NULL if
 * all parts are used up. The earlier part wins a tie. qc_cells_begun serves as the comparison: over
 * a single cell it returns 0 if that cell sorts after the given partition and position.
 */
static MergePart *
merged_next_part(Merge *merge)
{
	MergePart  *best = NULL;

	for (int i = 0; i < QC_MERGED_FAN; i++)
	{
		MergePart  *part = &merge->parts[i];
		const uint8_t *cell = part->cells + part->at * part->stride;

		if (part->at < part->count &&
			(best == NULL ||
			 qc_cells_begun(best->cells + best->at * best->stride, QC_MERGED_CELL, 1, qc_load_u64(cell), qc_load_u64(cell + 8)) == 0))
			best = part;
	}
	return best;
}

/*
 * Move the next cell of a part to the output. All records of a partition in one file become a
 * single cell. Returns QC_LIMIT if the buffer must grow although it has reached max_bytes.
 */
static QcStatus
merged_take_cell(Merge *merge, MergePart *part, size_t max_bytes, QcError *err)
{
	const uint8_t *cell = part->cells + part->at++ * part->stride;
	uint64_t	file = part->file != 0 ? part->file : qc_load_u64(cell + 24);
	uint8_t    *last = merge->bytes + HEAD_SIZE + ((size_t) merge->count - 1) * QC_MERGED_CELL;

	qc_assert(part->at <= part->count);
	qc_assert(merge->count <= merge->cap);
	if (merge->count > 0 && qc_load_u64(last) == qc_load_u64(cell) && qc_load_u64(last + 24) == file)
	{
		qc_store_u64(last + 16, qc_load_u64(cell + 16));
		return QC_OK;
	}
	if (merge->count == merge->cap)
	{
		uint32_t	cap = merge->cap * 2 + 256;
		uint8_t    *bytes;

		if (HEAD_SIZE + (size_t) merge->count * QC_MERGED_CELL >= max_bytes)
			return QC_LIMIT;
		bytes = realloc(merge->bytes, HEAD_SIZE + (size_t) cap * QC_MERGED_CELL);
		if (bytes == NULL)
			return qc_error_no_memory(err);
		merge->bytes = bytes;
		merge->cap = cap;
	}
	last = merge->bytes + HEAD_SIZE + (size_t) merge->count++ * QC_MERGED_CELL;
	memcpy(last, cell, 24);
	qc_store_u64(last + 24, file);
	return QC_OK;
}

/* The i-th quarter of a merged index. A child of level 0 is a single log file. */
static QcMergedIndex
merged_child(const QcMergedIndex *merged, int i)
{
	uint64_t	each = (merged->last - merged->first + 1) / QC_MERGED_FAN;

	qc_assert(i >= 0 && i < QC_MERGED_FAN);
	qc_assert(merged->level > 0);
	return (QcMergedIndex) {merged->level - 1, merged->first + (uint64_t) i * each, merged->first + (uint64_t) (i + 1) * each - 1};
}

/* Load the four inputs: .qidx files at level 1, smaller merged indexes above it. */
static QcStatus
merged_load_parts(const QcMergedMake *make, const QcMergedIndex *merged, Merge *merge, QcError *err)
{
	QcStatus	status = QC_OK;

	qc_assert(merge->count == 0);
	for (int i = 0; i < QC_MERGED_FAN && status == QC_OK; i++)
	{
		QcMergedIndex child = merged_child(merged, i);

		/* All files of this part have been deleted. */
		if (child.last < make->first_file)
			continue;
		status = merged->level == 1 ? merged_load_qidx(make, child.first, &merge->parts[i], err) :
			merged_load_child(make, &child, &merge->parts[i], err);
	}
	return status;
}

/*
 * Merge four parts into one durable file, and remove the smaller merged indexes that it replaces.
 * Nothing is written if a part is unusable (QC_NOTFOUND) or the result is too large (QC_LIMIT).
 */
static QcStatus
merged_build(const QcMergedMake *make, const QcMergedIndex *merged, QcError *err)
{
	const QcIo *io = make->files->io;
	Merge		merge = {0};
	MergePart  *part;
	char		path[QC_PATH_MAX];
	QcStatus	status = merged_load_parts(make, merged, &merge, err);

	qc_assert(merged->last >= make->first_file && merged->last < make->active);
	if (status == QC_OK && (merge.bytes = malloc(HEAD_SIZE)) == NULL)
		status = qc_error_no_memory(err);
	while (status == QC_OK && (part = merged_next_part(&merge)) != NULL)
		status = merged_take_cell(&merge, part, make->max_bytes, err);
	if (status == QC_OK)
	{
		memset(merge.bytes + QC_DERIVED_HEAD_SIZE, 0, QC_MERGED_CELL);
		qc_store_u64(merge.bytes + QC_DERIVED_HEAD_SIZE, merged->last);
		qc_store_u64(merge.bytes + QC_DERIVED_HEAD_SIZE + 8, merge.parts[QC_MERGED_FAN - 1].length);
		qc_derived_seal(merge.bytes, &merged_kind, merged->first, merged->last, merge.count + 1);
		qc_merged_path(path, make->files->layout, make->log, merged);
		status = qc_dir_write_file(io, path, merge.bytes, HEAD_SIZE + (size_t) merge.count * QC_MERGED_CELL, err);
	}
	for (int i = 0; i < QC_MERGED_FAN && status == QC_OK && merged->level > 1; i++)
	{
		QcMergedIndex child = merged_child(merged, i);

		qc_merged_path(path, make->files->layout, make->log, &child);
		(void) io->unlink(io->context, path);
	}
	for (int i = 0; i < QC_MERGED_FAN; i++)
		free(merge.parts[i].bytes);
	free(merge.bytes);
	return status;
}

/* ---- removing useless merged indexes ---- */

/* The merged indexes found in a log's directory. */
typedef struct MergedList
{
	QcMergedIndex *merged;
	uint32_t	n;
	uint32_t	cap;
	QcStatus	status;
} MergedList;

/* Directory visitor: add the name to the list if it is that of a merged index. */
static bool
merged_list_visit(void *context, const char *name, bool is_directory)
{
	MergedList *list = context;
	QcMergedIndex merged;

	qc_assert(list->n <= list->cap);
	if (is_directory || !qc_merged_parse(name, &merged))
		return true;
	list->status = qc_array_grow(&list->merged, &list->cap, list->n + 1, sizeof(QcMergedIndex), NULL);
	if (list->status == QC_OK)
		list->merged[list->n++] = merged;
	return list->status == QC_OK;
}

/* List the merged indexes of a log. The caller frees list->merged, even after an error. */
static QcStatus
merged_list(QcFiles *files, uint64_t log, MergedList *list, QcError *err)
{
	char		path[QC_PATH_MAX];
	int			rc;

	*list = (MergedList) {.status = QC_OK};
	qc_path_log(path, files->layout, log);
	rc = files->io->list(files->io->context, path, merged_list_visit, list);
	if (list->status != QC_OK)
		return qc_error_no_memory(err);
	return rc == 0 ? QC_OK : qc_error_sys(err, rc, path, "could not list log directory");
}

static QcStatus
merged_unlink(QcFiles *files, uint64_t log, const QcMergedIndex *merged, QcError *err)
{
	char		path[QC_PATH_MAX];
	int			rc;

	qc_merged_path(path, files->layout, log, merged);
	rc = files->io->unlink(files->io->context, path);
	return rc == 0 || rc == ENOENT ? QC_OK :
		qc_error_sys(err, rc, path, "could not remove directory of files");
}

/* Should this merged index be removed? The list holds all merged indexes of the log. */
typedef bool (*MergedFilter) (const MergedList *list, const QcMergedIndex *merged, const void *context);

/* Remove each merged index of the log that the filter selects. */
static QcStatus
merged_remove_if(QcFiles *files, uint64_t log, MergedFilter useless, const void *context, QcError *err)
{
	MergedList	list;
	QcStatus	status = merged_list(files, log, &list, err);

	for (uint32_t i = 0; i < list.n && status == QC_OK; i++)
		if (useless(&list, &list.merged[i], context))
			status = merged_unlink(files, log, &list.merged[i], err);
	free(list.merged);
	return status;
}

/*
 * A merged index is outdated in three cases. A larger one covers it, which a crash during a merge
 * leaves behind. All of its files are deleted. Or it covers a file that is not closed, which
 * happens in a copy of the directory that caught a later content.
 */
static bool
merged_is_outdated(const MergedList *list, const QcMergedIndex *merged, const void *context)
{
	const QcMergedMake *make = context;

	qc_assert(merged >= list->merged && merged < list->merged + list->n);
	for (uint32_t i = 0; i < list->n; i++)
		if (list->merged[i].level > merged->level && list->merged[i].first <= merged->first &&
			list->merged[i].last >= merged->last)
			return true;
	return merged->last < make->first_file || merged->last >= make->active;
}

static bool
merged_ends_before(const MergedList *list, const QcMergedIndex *merged, const void *context)
{
	(void) list;
	return merged->last < *(const uint64_t *) context;
}

static bool
merged_covers_file(const MergedList *list, const QcMergedIndex *merged, const void *context)
{
	uint64_t	file = *(const uint64_t *) context;

	(void) list;
	return merged->first <= file && merged->last >= file;
}

QcStatus
qc_merged_trim(QcFiles *files, uint64_t log, uint64_t first_file, QcError *err)
{
	return merged_remove_if(files, log, merged_ends_before, &first_file, err);
}

QcStatus
qc_merged_forget(QcFiles *files, uint64_t log, uint64_t file, QcError *err)
{
	return merged_remove_if(files, log, merged_covers_file, &file, err);
}

/* ---- building all merged indexes of a log ---- */

/*
 * Does a usable merged index exist? With make->check, it is also compared with its last log file,
 * and removed if that file has grown.
 */
static bool
merged_exists(const QcMergedMake *make, const QcMergedIndex *merged)
{
	const QcIo *io = make->files->io;
	uint8_t		head[HEAD_SIZE];
	char		path[QC_PATH_MAX];
	QcCellFile	cells;
	bool		valid;
	uint64_t	size;

	qc_assert(merged->last < make->active);
	if (!merged_open(make->files, make->log, merged, &cells))
		return false;
	valid = merged_read_head(&cells, merged, head);
	io->close(io->context, cells.handle);
	if (!valid)
		return false;

	/* Deleting or rewriting a file adds no records, so only a longer file is a mismatch. */
	if (!make->check || qc_files_size(make->files, make->log, merged->last, false, &size, NULL) != QC_OK ||
		size <= qc_load_u64(head + QC_DERIVED_HEAD_SIZE + 8))
		return true;
	qc_merged_path(path, make->files->layout, make->log, merged);
	(void) io->unlink(io->context, path);
	return false;
}

/*
 * Build the missing merged indexes below this one, and then this one if all its files are closed.
 * *whole is set if it can serve as a part: it exists, or all its files are deleted. Returns QC_END
 * if the caller's go_on refuses.
 */
static QcStatus
merged_make_subtree(const QcMergedMake *make, const QcMergedIndex *merged, bool *whole, QcError *err)
{
	bool		below = true;
	bool		complete = merged->last < make->active;
	QcStatus	status = QC_OK;

	qc_assert(merged->level > 0 && (merged->first - 1) % merged_span(merged->level) == 0);
	*whole = merged->last < make->first_file || (complete && merged_exists(make, merged));
	if (*whole || merged->first >= make->active)
		return QC_OK;
	for (int i = 0; i < QC_MERGED_FAN && merged->level > 1 && status == QC_OK; i++)
	{
		QcMergedIndex child = merged_child(merged, i);
		bool		there;

		status = merged_make_subtree(make, &child, &there, err);
		below &= there;
	}

	/* If most of its files are deleted, it is not worth building; the parts will soon go too. */
	if (status != QC_OK || !complete || !below ||
		make->first_file > merged->first + (merged->last - merged->first) / 2 + 1)
		return status;

	/*
	 * Finding that one is too large may take all the time of a call, and the later ones would
	 * never get theirs.
	 */
	if (merged->last <= *make->too_large)
		return QC_OK;
	if (!make->go_on(make->context))
		return QC_END;
	status = merged_build(make, merged, err);
	if (status == QC_LIMIT)
		*make->too_large = merged->last;
	*whole = status == QC_OK;
	return status == QC_NOTFOUND || status == QC_LIMIT ? QC_OK : status;
}

QcStatus
qc_merged_make(const QcMergedMake *make, QcError *err)
{
	uint32_t	level = 1;
	bool		whole;
	QcMergedIndex top;
	QcStatus	status = merged_remove_if(make->files, make->log, merged_is_outdated, make, err);

	while (level < QC_MERGED_LEVELS && merged_span(level) < make->active)
		level++;
	top = qc_merged_of(level, 1);

	return status == QC_OK ? merged_make_subtree(make, &top, &whole, err) : status;
}
