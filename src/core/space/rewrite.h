/*
 * rewrite.h
 *		Rewriting a closed file with only the records that are still needed.
 *
 * The new file keeps the name, the number and the header of the old one, and its needed message
 * records byte for byte, in order. Entries, pads and trailing zeros are left out. It is written as
 * r*.qlog.tmp, synced, and published by a rename, so a crash leaves one of the two files whole.
 * The old index is recognized as stale because it claims a greater length.
 *
 * No lock is needed. Before publishing, the caller (reclaim) evicts the file from the memory index
 * and keeps base backups out.
 */
#ifndef QC_SPACE_REWRITE_H
#define QC_SPACE_REWRITE_H

#include "core/read/hashes.h"
#include "core/space/file_liveness.h"
#include "core/space/remove.h"

/* A finished copy that waits to be published or dropped. */
typedef struct QcRewrite
{
	QcFiles    *files;
	uint64_t	log;
	uint64_t	file;			/* 0 if there is no copy */
	uint64_t	old_size;
	uint64_t	new_size;
	uint8_t    *idx;			/* the .qidx to come, malloc'ed */
	size_t		idx_len;
	QcHashesBuild hashes;		/* the .qhsh to come, when the old file has one */
	bool		has_hashes;
} QcRewrite;

/* Called every few megabytes. It may sleep, and returns false to stop the copy. */
typedef bool (*QcRewritePause) (void *context);

/*
 * Copy the records that the scan found needed into a temporary file. Returns QC_DAMAGED if one of
 * them is damaged, and QC_INTERRUPTED if `pause` refuses. An error leaves no copy.
 */
extern QcStatus qc_rewrite_copy(QcRewrite *rewrite, const QcLiveness *look, QcRewritePause pause,
								void *pause_context, QcError *err);

/*
 * Replace the old file and its derived files. The copy is used up even after an error. The caller
 * must make all caches forget the file.
 */
extern QcStatus qc_rewrite_publish(QcRewrite *rewrite, QcStepHook step, void *step_context,
								   QcError *err);

/* Delete the copy, if there is one. */
extern void qc_rewrite_drop(QcRewrite *rewrite);

#endif							/* QC_SPACE_REWRITE_H */
