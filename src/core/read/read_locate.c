/*
 * read_locate.c
 *		Finding a record that the memory index does not cover, and walking over log files.
 *
 * A few merged indexes say which of thousands of closed files holds a position. Without them, a
 * binary search over the files is used, since a partition's positions ascend from file to file. If
 * a file has nothing of the partition, its neighbour is tried. Each probe of a .qidx costs a few
 * short reads.
 *
 * These probes skip the checksums. So a hit is compared with the record's header, and after a miss
 * all files are searched with verified indexes. No lock is needed.
 */
#include "core/read/read_int.h"

#include <errno.h>
#include <inttypes.h>
#include <string.h>

#include "core/read/merged_index.h"

/* ---- the files of a log ---- */

/* A listing of the log files numbered `from` and higher. The numbers are in cache->file_ids. */
typedef struct FileList
{
	QcReadCache *cache;
	uint64_t	from;
	size_t		count;
	bool		failed;
} FileList;

/* Directory visitor: collect the number of a log file. Stops if memory is short. */
static bool
locate_list_visit(void *context, const char *name, bool is_directory)
{
	FileList   *list = context;
	QcReadCache *cache = list->cache;
	uint64_t	id;

	qc_assert(list->count <= cache->file_ids_cap);
	if (is_directory || !qc_name_parse_file(name, "qlog", &id) || id == 0 || id < list->from)
		return true;
	if (list->count == cache->file_ids_cap)
	{
		size_t		cap = cache->file_ids_cap * 2 + 64;
		uint64_t   *more = cache->alloc(cache->alloc_context, cap * sizeof(uint64_t));

		list->failed = more == NULL;
		if (list->failed)
			return false;
		if (cache->file_ids != NULL)
		{
			memcpy(more, cache->file_ids, list->count * sizeof(uint64_t));
			cache->release(cache->alloc_context, cache->file_ids);
		}
		cache->file_ids = more;
		cache->file_ids_cap = cap;
	}
	cache->file_ids[list->count++] = id;
	return true;
}

/* Heapsort the file numbers into ascending order; a directory lists them in any order. */
static void
locate_sort_files(FileList *list)
{
	uint64_t   *ids = list->cache->file_ids;
	size_t		end = list->count;

	qc_assert(!list->failed);
	for (size_t start = end / 2; end > 1;)
	{
		size_t		root;
		uint64_t	moving;

		if (start > 0)
			moving = ids[--start];
		else
		{
			moving = ids[--end];
			ids[end] = ids[0];
		}
		for (root = start; 2 * root + 1 < end;)
		{
			size_t		child = 2 * root + 1;

			if (child + 1 < end && ids[child + 1] > ids[child])
				child++;
			if (ids[child] <= moving)
				break;
			ids[root] = ids[child];
			root = child;
		}
		ids[root] = moving;
	}
}

/* List the files of a log in ascending order. Returns QC_MISSING if its directory is gone. */
static QcStatus
locate_list_files(FileList *list, uint64_t log, QcError *err)
{
	const QcIo *io = list->cache->files->io;
	char		path[QC_PATH_MAX];
	int			rc;

	qc_assert(list->count == 0);
	qc_path_log(path, list->cache->files->layout, log);
	rc = io->list(io->context, path, locate_list_visit, list);
	if (list->failed)
		return qc_error_no_memory(err);
	if (rc == ENOENT)
		return qc_error_at(err, QC_MISSING, path, UINT64_MAX, "log directory does not exist");
	if (rc != 0)
		return qc_error_sys(err, rc, path, "could not list log directory");
	locate_sort_files(list);
	return QC_OK;
}

/* ---- binary search over the files ---- */

/* The position that is searched for, and the result. */
typedef struct Search
{
	QcReadCache *cache;
	uint64_t	log;
	uint64_t	partition;
	uint64_t	position;
	QcIdxEntry	found;
	uint64_t	file;			/* the file probed last; after a hit, that of `found` */
} Search;

/* Search an index that is in memory. */
static QcIdxSide
locate_in_index(Search *s, const QcReadIndex *index)
{
	qc_assert(index->log == s->log && index->file != 0);
	if (index->count == 0)
		return QC_IDX_NOWHERE;
	return qc_idx_seek(index->bytes + QC_IDX_HEADER_SIZE, index->count, s->partition, s->position,
					   &s->found);
}

/* Is the index of this file in memory, and does it know the position? */
static bool
locate_in_cache(Search *s, uint64_t file)
{
	QcReadIndex *index = qc_read_slot(s->cache, s->log, file);

	if (file == 0 || index->file != file || index->log != s->log || locate_in_index(s, index) != QC_IDX_HERE)
		return false;
	index->used = ++s->cache->clock;
	s->file = file;
	return true;
}

/*
 * Find out whether the position lies in, before or after this file. The first probe of a file
 * searches its .qidx on disk. The index is loaded or built if that fails, or if the same file has
 * been probed so often in a row that loading pays. A deleted file gives QC_IDX_NOWHERE.
 */
static QcStatus
locate_probe_file(Search *s, uint64_t file, QcIdxSide *side, QcError *err)
{
	QcReadCache *cache = s->cache;
	QcReadIndex *index = qc_read_slot(cache, s->log, file);
	bool		loaded = index->file == file && index->log == s->log;
	bool		again = cache->asked_file == file && cache->asked_log == s->log && cache->asks_left == 0;
	QcStatus	status = QC_OK;

	qc_assert(file != 0);
	s->file = file;

	/* A refresh would only add entries, and would sort them all whenever the file has grown. */
	if (locate_in_cache(s, file))
	{
		*side = QC_IDX_HERE;
		return QC_OK;
	}
	if (!loaded && !again &&
		qc_read_ask_qidx(cache, s->log, file, s->partition, s->position, &s->found, side))
	{
		if (*side != QC_IDX_HERE || qc_read_entry_ahead(cache, s->log, file, &s->found))
			return QC_OK;
	}
	index->used = ++cache->clock;
	status = qc_read_refresh(cache, index, s->log, file, err);
	*side = status == QC_OK ? locate_in_index(s, index) : QC_IDX_NOWHERE;

	/* It was removed after the directory was listed. */
	return status == QC_MISSING ? QC_OK : status;
}

/* Binary search in files [low, high) of the list. *side is QC_IDX_HERE after a hit. */
static QcStatus
locate_bisect(Search *s, const uint64_t *files, size_t low, size_t high, QcIdxSide *side,
			  QcError *err)
{
	qc_assert(low <= high && high <= s->cache->file_ids_cap);
	*side = QC_IDX_NOWHERE;
	while (low < high)
	{
		size_t		middle = low + (high - low) / 2;
		size_t		at = middle + 1;

		/* Find the nearest file at or below the middle that has records of the partition. */
		do
		{
			QcStatus	status = locate_probe_file(s, files[--at], side, err);

			if (status != QC_OK)
				return status;
		}
		while (*side == QC_IDX_NOWHERE && at > low);
		if (*side == QC_IDX_HERE || *side == QC_IDX_GAP)
			return QC_OK;
		if (*side == QC_IDX_EARLIER)
			high = at;
		else
			low = middle + 1;
	}
	return QC_OK;
}

/*
 * Search the listed files up to last_file. If the caller has named a first file, the first two are
 * the likeliest, and are probed before the binary search.
 */
static QcStatus
locate_in_list(Search *s, const FileList *list, uint64_t last_file, QcIdxSide *side, QcError *err)
{
	const uint64_t *files = list->cache->file_ids;
	size_t		high = list->count;
	size_t		low = 0;

	qc_assert(high == 0 || files[0] >= list->from);
	while (last_file != 0 && high > 0 && files[high - 1] > last_file)
		high--;
	*side = QC_IDX_LATER;
	while (list->from != 0 && low < 2 && low < high && *side == QC_IDX_LATER)
	{
		QcStatus	status = locate_probe_file(s, files[low++], side, err);

		if (status != QC_OK || *side == QC_IDX_HERE)
			return status;
	}
	return locate_bisect(s, files, low, high, side, err);
}

/* ---- searching merged indexes ---- */

#define MISSES_MAX	64			/* missing merged indexes before the search gives up */
#define SINGLES_MAX	16			/* files without a merged index, likewise */

/* A search through the tree of merged indexes over files [from, last]. */
typedef struct MergedSearch
{
	Search	   *s;
	uint64_t	from;
	uint64_t	last;
	uint32_t	answers;
	uint32_t	misses;
	uint32_t	nsingles;
	uint64_t	singles[SINGLES_MAX];	/* files that must be probed one by one */
	bool		scattered;		/* one of the two limits was exceeded */
} MergedSearch;

/* Note the files of a missing merged index for probing, or give up if there are too many. */
static void
locate_note_singles(MergedSearch *tree, const QcMergedIndex *merged)
{
	qc_assert(merged->level == 1);
	qc_assert(tree->nsingles <= SINGLES_MAX);
	for (uint64_t file = merged->first; file <= merged->last; file++)
	{
		if (file < tree->from || file > tree->last)
			continue;
		if (tree->nsingles == SINGLES_MAX)
			tree->scattered = true;
		else
			tree->singles[tree->nsingles++] = file;
	}
}

/*
 * Search the merged index of this level that begins at file `first`, or its children if it is
 * missing. *file is valid for QC_MERGED_HERE. QC_MERGED_EARLIER also ends a search that has given
 * up.
 */
static QcMergedAnswer
locate_in_subtree(MergedSearch *tree, uint32_t level, uint64_t first, uint64_t *file)
{
	QcMergedIndex merged = qc_merged_of(level, first);
	QcMergedAnswer answer;
	uint64_t	each = (merged.last - merged.first + 1) / QC_MERGED_FAN;

	qc_assert(merged.first == first);
	if (merged.last < tree->from || merged.first > tree->last)
		return QC_MERGED_ELSEWHERE;
	answer = qc_merged_ask(tree->s->cache, tree->s->log, &merged, tree->s->partition,
						   tree->s->position, file);
	tree->answers += answer != QC_MERGED_NONE;
	if (answer != QC_MERGED_NONE)
		return answer;
	if (level == 1)
		locate_note_singles(tree, &merged);
	if (++tree->misses > MISSES_MAX)
		tree->scattered = true;
	for (uint64_t at = merged.first; level > 1 && at <= merged.last; at += each)
	{
		if (tree->scattered)
			return QC_MERGED_EARLIER;
		answer = locate_in_subtree(tree, level - 1, at, file);
		if (answer != QC_MERGED_ELSEWHERE)
			return answer;
	}
	return QC_MERGED_ELSEWHERE;
}

/* Was this file probed last, or is its index cached? */
static bool
locate_was_recent(const QcReadCache *cache, uint64_t log, uint64_t file)
{
	if (file == 0)
		return false;
	if (cache->asked_log == log && cache->asked_file == file)
		return true;
	for (int i = 0; i < QC_READ_INDEXES; i++)
		if (cache->indexes[i].file == file && cache->indexes[i].log == log)
			return true;
	return false;
}

/*
 * Search files [from, last] without listing the directory. If `from` was used recently, it and its
 * successor are probed first. Then come the merged indexes, and then the files that have none.
 *
 * *side is QC_IDX_HERE after a hit. After a miss the record may still exist; *sure says whether
 * that would prove a merged index wrong.
 */
static QcStatus
locate_by_merged(Search *s, uint64_t from, uint64_t last, QcIdxSide *side, bool *sure, QcError *err)
{
	MergedSearch tree = {.s = s, .from = from == 0 ? 1 : from, .last = last};
	uint32_t	level = 1;
	uint64_t	file = 0;
	QcStatus	status = QC_OK;

	qc_assert(last != 0 && !*sure);
	*side = QC_IDX_LATER;
	for (uint64_t near = from; locate_was_recent(s->cache, s->log, from) && near < from + 2 && near <= last; near++)
	{
		status = locate_probe_file(s, near, side, err);
		if (status != QC_OK || *side == QC_IDX_HERE)
			return status;
	}
	*side = QC_IDX_NOWHERE;
	while (level < QC_MERGED_LEVELS && qc_merged_of(level, 1).last < last)
		level++;
	if (locate_in_subtree(&tree, level, 1, &file) == QC_MERGED_HERE)
	{
		status = locate_probe_file(s, file, side, err);
		if (status != QC_OK || *side == QC_IDX_HERE)
			return status;
	}
	*sure = tree.answers > 0 && !tree.scattered;
	*side = QC_IDX_NOWHERE;
	for (uint32_t i = 0; i < tree.nsingles && !tree.scattered; i++)
	{
		status = locate_probe_file(s, tree.singles[i], side, err);
		if (status != QC_OK || *side == QC_IDX_HERE || *side == QC_IDX_EARLIER)
			return status;
	}
	return QC_OK;
}

/* ---- the exhaustive search ---- */

/*
 * The last resort: search every listed file with a verified index. A miss gives QC_DAMAGED if some
 * file could not be indexed to its end, and QC_NOTFOUND otherwise.
 */
static QcStatus
locate_in_every_file(Search *s, const FileList *list, QcError *err)
{
	uint64_t	bad_file = 0;
	uint64_t	first_bad = 0;
	char		path[QC_PATH_MAX];

	qc_assert(list->cache == s->cache);
	for (size_t i = 0; i < list->count; i++)
	{
		uint64_t	bad_position;
		bool		hit;
		QcStatus	status;

		s->file = list->cache->file_ids[i];
		status = qc_read_find_in_file(s->cache, s->log, s->file, s->partition, s->position, &s->found, &hit,
									  &bad_position, err);
		if (status == QC_MISSING)
			continue;			/* removed after the directory was listed */
		if (status != QC_OK || hit)
			return status;
		if (bad_file == 0 && bad_position != QC_NO_BAD_PLACE)
		{
			bad_file = s->file;
			first_bad = bad_position;
		}
	}
	if (bad_file == 0)
	{
		qc_path_log(path, s->cache->files->layout, s->log);
		return qc_error_at(err, QC_NOTFOUND, path, UINT64_MAX,
						   "no record in its files holds position %" PRIu64, s->position);
	}
	qc_path_file(path, s->cache->files->layout, s->log, bad_file, "qlog");
	return qc_error_at(err, QC_DAMAGED, path, first_bad, "records cannot be followed from here on");
}

QcStatus
qc_read_locate(QcReadCache *cache, uint64_t log, uint64_t partition, uint64_t position,
			   uint64_t from_file, uint64_t last_file, QcLocation *location, QcError *err)
{
	Search		s = {.cache = cache, .log = log, .partition = partition, .position = position};
	FileList	list = {cache, from_file, 0, false};
	bool		known = locate_in_cache(&s, from_file);
	QcIdxSide	side = known ? QC_IDX_HERE : QC_IDX_NOWHERE;
	bool		sure = false;
	QcStatus	status = QC_OK;

	/* Partitions that were filled one after the other are mostly read in that order too. */
	if (!known && cache->hit_twice && cache->hit_log == log && cache->hit_file > from_file)
		status = locate_probe_file(&s, cache->hit_file, &side, err);
	if (status == QC_OK && side != QC_IDX_HERE && last_file != 0)
		status = locate_by_merged(&s, from_file, last_file, &side, &sure, err);
	if (status == QC_OK && side != QC_IDX_HERE)
	{
		status = locate_list_files(&list, log, err);
		if (status == QC_OK)
			status = locate_in_list(&s, &list, last_file, &side, err);
		if (status == QC_OK && side != QC_IDX_HERE)
			status = locate_in_every_file(&s, &list, err);

		/*
		 * An index has missed the record. Its replacement may have the same size, so its ends must
		 * be read again.
		 */
		if (status == QC_OK && (sure || side != QC_IDX_HERE))
			qc_cell_forget(cache->outlines, log, s.file);

		/* The merged indexes missed the record, so the one over this file is wrong. */
		if (status == QC_OK && sure && cache->lacking_file == 0)
		{
			cache->lacking_log = log;
			cache->lacking_file = s.file;
			cache->lacking_merged = true;
		}
	}
	if (status != QC_OK)
		return status;
	cache->hit_twice = cache->hit_log == log && cache->hit_file == s.file;
	cache->hit_log = log;
	cache->hit_file = s.file;
	*location = (QcLocation)
	{
		.log = log, .file = s.file, .position = s.found.position, .size = s.found.len + 4,
		.count = s.found.count, .first = s.found.first
	};
	return QC_OK;
}

/* ---- walking over records ---- */

/*
 * Find the next record of the walk in its current file. After the last one, returns QC_END, or
 * QC_DAMAGED if the file could not be indexed to its end.
 */
static QcStatus
locate_walk_file(QcReadCache *cache, QcReadWalk *walk, uint64_t *partition, QcLocation *location,
				 QcError *err)
{
	QcReadIndex *index = qc_read_slot(cache, walk->log, walk->file);
	QcStatus	status;
	char		path[QC_PATH_MAX];

	qc_assert(walk->file != 0);
	index->used = ++cache->clock;

	/* A refresh reorders the entries, so do it only at the start or after an eviction. */
	if (walk->entry == 0 || index->file != walk->file || index->log != walk->log)
	{
		walk->entry = 0;
		status = qc_read_refresh(cache, index, walk->log, walk->file, err);
		if (status == QC_OK && index->unverified && index->length < walk->end)
			status = qc_read_salvage(cache, index, err);
		if (status != QC_OK)
			return status;
	}
	while (walk->entry < index->count)
	{
		QcIdxEntry	entry;

		qc_idx_entry_decode(index->bytes + QC_IDX_HEADER_SIZE + walk->entry++ * QC_IDX_ENTRY_SIZE,
							&entry);
		if (entry.created_at < walk->since)
			continue;
		*partition = entry.partition;
		walk->created_at = entry.created_at;
		*location = (QcLocation)
		{
			.log = walk->log, .file = walk->file, .position = entry.position, .size = entry.len + 4,
			.count = entry.count, .first = entry.first
		};
		return QC_OK;
	}
	if (index->bad_position == QC_NO_BAD_PLACE)
		return QC_END;
	qc_path_file(path, cache->files->layout, walk->log, walk->file, "qlog");
	return qc_error_at(err, QC_DAMAGED, path, index->bad_position,
					   "records cannot be followed from here on");
}

QcStatus
qc_read_walk(QcReadCache *cache, QcReadWalk *walk, uint64_t *partition, QcLocation *location,
			 QcError *err)
{
	QcStatus	status = walk->file == 0 ? QC_END :
		locate_walk_file(cache, walk, partition, location, err);

	/* A file that is missing was removed after it was listed. */
	while (status == QC_END || status == QC_MISSING)
	{
		FileList	list = {cache, walk->file + 1, 0, false};

		if (walk->last_file != 0 && walk->file >= walk->last_file)
			return QC_END;
		status = locate_list_files(&list, walk->log, err);
		if (status != QC_OK)
			return status;
		walk->file = list.count == 0 ? 0 : cache->file_ids[0];
		walk->entry = 0;
		if (walk->file == 0)
			return QC_END;
		status = locate_walk_file(cache, walk, partition, location, err);
	}
	return status;
}
