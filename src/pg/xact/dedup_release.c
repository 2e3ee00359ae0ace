/*
 * dedup_release.c
 *		The dedup ids that the commit of a delete forgets (dedup_release.h).
 */
#include "pg/xact/dedup_release.h"

#include "pg/base/report.h"
#include "pg/log/dedup_files.h"
#include "pg/shared/shmem.h"

/* An id to forget, unless it has got a new cell from `since` on. */
typedef struct Release
{
	QcDedupCell cell;
	uint64		since;
} Release;

/* In qlog_stage_context(). */
static Release *releases;
static uint32 nreleases;
static uint32 room;

void
qlog_dedup_release_prepare(uint64 scope, const QlogFinish *request)
{
	QcDedupTwin twin;
	uint64		since;
	bool		fits;
	QcError		err;

	qlog_lock_state();
	qlog_dedup_find(qc_dedup_key(qlog_state, scope, request->hash), 0, PG_INT64_MAX, &twin);
	since = qlog_state->dedups.head;
	fits = qc_dedup_room(qlog_state) > nreleases;
	qlog_unlock_state();
	if (twin.verdict != QC_DEDUP_TAKEN || memcmp(twin.cell.id, request->id, QC_ID_SIZE) != 0 ||
		(twin.cell.partition == request->partition && twin.cell.position == request->position))
		return;
	qc_error_clear(&err);
	if (!fits && qlog_dedup_make_room(nreleases + 1, &err) != QC_OK)
		qlog_report(ERROR, &err, "could not free a dedup id");
	twin.cell.kind = QC_DEDUP_FORGOTTEN;
	releases = qlog_stage_grow(releases, nreleases, &room, sizeof(Release), 4);
	releases[nreleases++] = (Release) {twin.cell, since};
}

/* Might the id have been pushed again, as by this transaction? The caller holds the state lock exclusively. */
static bool
release_is_outdated(const Release *release)
{
	if (release->since < qlog_state->dedups.tail)
		return true;
	for (uint64 at = *qc_dedup_bucket(qlog_state, release->cell.key); at >= release->since; at = qc_dedup_slot(qlog_state, at)->older)
	{
		if (qc_dedup_same(qc_dedup_slot(qlog_state, at)->cell.key, release->cell.key))
			return true;
	}
	return false;
}

/* If others have used up the room meanwhile, an id stays taken until its window ends. */
void
qlog_dedup_release_end(bool committed)
{
	for (uint32 i = 0; committed && i < nreleases; i++)
	{
		qlog_lock_state();
		if (!release_is_outdated(&releases[i]) && qc_dedup_room(qlog_state) > 0)
			qc_dedup_enter(qlog_state, &releases[i].cell, 0);
		qlog_unlock_state();
	}
	releases = NULL;
	nreleases = room = 0;
}
