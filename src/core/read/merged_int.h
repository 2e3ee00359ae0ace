/*
 * merged_int.h
 *		What building and pruning merged indexes share. The contract is in merged_index.h.
 */
#ifndef QC_READ_MERGED_INT_H
#define QC_READ_MERGED_INT_H

#include "core/read/merged_index.h"

/* The merged indexes found in a log's directory. */
typedef struct QcMergedList
{
	QcMergedIndex *merged;
	uint32_t	n;
	uint32_t	cap;
	QcStatus	status;
} QcMergedList;

/* List the merged indexes of a log. The caller frees list->merged, even after an error. */
extern QcStatus qc_merged_list(QcFiles *files, uint64_t log, QcMergedList *list, QcError *err);

/* Return the number of cells in a merged index, judged by its size. It is 0 if the index cannot be opened. */
extern uint64_t qc_merged_cells(const QcMergedMake *make, const QcMergedIndex *merged);

/* Return the number of records in a closed log file, judged by the size of its .qidx. It is 0 if there is none. */
extern uint64_t qc_merged_records(const QcMergedMake *make, uint64_t file);

/* The log files that existed when they were first asked for, in ascending order. Zero it first, and free `ids`. */
typedef struct QcMergedFiles
{
	uint64_t   *ids;
	uint32_t	n;
	bool		listed;
} QcMergedFiles;

/* Find the files that a merged index covers. They are files->ids[*from] up to, but without, files->ids[*to]. */
extern QcStatus qc_merged_find_files(const QcMergedMake *make, const QcMergedIndex *merged, QcMergedFiles *files,
									 uint32_t *from, uint32_t *to, QcError *err);

/* A merged index in memory, before it is written. Zero it first, and free `bytes`. */
typedef struct QcMergedDraft
{
	uint8_t    *bytes;			/* room for the head, and then the cells */
	uint32_t	count;			/* cells without the first */
	uint32_t	cap;
	uint64_t	length;			/* of the written part of the last file; 0 if that is deleted */
} QcMergedDraft;

/*
 * Add the cells of one log file to a draft of `merged`. A deleted file adds none. Returns QC_NOTFOUND
 * if the file has no usable .qidx.
 */
extern QcStatus qc_merged_add_file(const QcMergedMake *make, const QcMergedIndex *merged, uint64_t file,
								   QcMergedDraft *draft, QcError *err);

/* Sort the cells that qc_merged_add_file has added. */
extern void qc_merged_sort(QcMergedDraft *draft);

/* Write a sorted draft durably. It replaces an existing index of that name by a rename. */
extern QcStatus qc_merged_write(const QcMergedMake *make, const QcMergedIndex *merged, QcMergedDraft *draft,
								QcError *err);

#endif							/* QC_READ_MERGED_INT_H */
