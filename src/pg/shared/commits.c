/*
 * commits.c
 *		Writing the rings of recent commits (commits.h).
 */
#include "pg/shared/commits.h"

#include "miscadmin.h"
#include "storage/proc.h"

#include "pg/base/compat.h"
#include "pg/shared/shmem.h"

QlogCommits *qlog_commits;
uint64	   *qlog_commits_lost;

/* This process's last transaction that moved messages. A large one has their copies in later entries. */
static uint64 moving_xid;

Size
qlog_commits_size(void)
{
	return QLOG_COMMITS_RINGS * sizeof(QlogCommits) + MaxBackends * sizeof(uint64);
}

void
qlog_commits_init(void *block, bool fresh)
{
	qlog_commits = block;
	qlog_commits_lost = (uint64 *) &qlog_commits[QLOG_COMMITS_RINGS];
	if (!fresh)
		return;
	for (int i = 0; i < QLOG_COMMITS_RINGS; i++)
		memset(&qlog_commits[i], 0, offsetof(QlogCommits, slots));
	memset(qlog_commits_lost, 0, MaxBackends * sizeof(uint64));
}

static void
commits_add(QlogCommits *ring, const QlogCommit *commit)
{
	QlogCommit *slot = &ring->slots[ring->count % QLOG_COMMITS];

	if (ring->count++ >= QLOG_COMMITS && slot->xid != 0)
		qlog_commits_lost[slot->process] = slot->xid;
	*slot = *commit;
	slot->process = QLOG_PROC_NUMBER();
	Assert(slot->xid == 0 || slot->process < MaxBackends);
}

void
qlog_commits_note(const QcUnsettled *unsettled)
{
	QlogCommits *ring = &qlog_commits[unsettled->xid != 0 ? QLOG_COMMITS_JOINT : QLOG_COMMITS_DUE];
	QlogCommit	commit = {.seq = unsettled->seq, .settled_at = qlog_state->seq, .xid = unsettled->xid};

	Assert(qlog_holds_state_exclusive());
	if (unsettled->xid == 0 && !unsettled->moved)
		return;
	for (const QcUnsettledItem *item = QC_AT(qlog_state, QcUnsettledItem, unsettled->items); item != NULL;
		 item = QC_AT(qlog_state, QcUnsettledItem, item->next))
	{
		QlogCommit	run = commit;

		if (item->kind == QC_UNSETTLED_REDRIVE || item->kind == QC_UNSETTLED_FINISH_COPIED)
			moving_xid = unsettled->xid;
		if (item->kind != QC_UNSETTLED_FINISH || item->due == 0)
			continue;
		Assert(item->count <= PG_UINT16_MAX);
		run.partition = item->partition;
		run.first = item->first;
		run.count = (uint16) item->count;
		commits_add(ring, &run);
	}
	if (unsettled->pendings == 0)
		return;
	commit.moves = unsettled->moved || unsettled->xid == moving_xid;
	ring->longest = Max(ring->longest, commit.settled_at - commit.seq);
	commits_add(ring, &commit);
}
