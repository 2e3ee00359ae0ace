/*
 * standby_commits.c
 *		Transactions whose rows a standby shows while their queue work is still undecided there.
 */
#include "pg/shared/standby_commits.h"

#include "access/transam.h"
#include "utils/snapmgr.h"

#include "pg/base/compat.h"
#include "pg/shared/shmem.h"

#include "core/state/walk.h"

bool
qlog_standby_xid_ended(void *context, uint64_t xid, bool *committed)
{
	uint64		next = U64FromFullTransactionId(ReadNextFullTransactionId());
	TransactionId short_xid = (TransactionId) xid;

	(void) context;

	/* An entry that was sent again has an xid that never commits, and the commit log is finite. */
	if (xid >= next || next - xid > PG_INT32_MAX || !TransactionIdIsNormal(short_xid) ||
		TransactionIdPrecedes(short_xid, QLOG_OLDEST_CLOG()))
		return false;
	*committed = TransactionIdDidCommit(short_xid);
	return *committed || TransactionIdDidAbort(short_xid);
}

/* Copy the xids of the next undecided entries above *after, and advance it. Returns their number. */
static uint32
standby_copy_xids(uint64 *after, uint64 xids[QC_WALK_SLICE])
{
	uint32		n = 0;

	qlog_lock_state_shared();
	for (const QcUnsettled *entry = QC_AT(qlog_state, QcUnsettled, qlog_state->unsettled.head);
		 entry != NULL && n < QC_WALK_SLICE; entry = QC_AT(qlog_state, QcUnsettled, entry->all.next))
	{
		if (entry->seq <= *after || entry->xid == 0)
			continue;
		xids[n++] = entry->xid;
		*after = entry->seq;
	}
	qlog_unlock_state();
	return n;
}

bool
qlog_standby_lacks_commit(void)
{
	uint64		xids[QC_WALK_SLICE];
	uint64		after = 0;
	uint32		n = QC_WALK_SLICE;

	while (ActiveSnapshotSet() && n == QC_WALK_SLICE)
	{
		n = standby_copy_xids(&after, xids);
		for (uint32 i = 0; i < n; i++)
		{
			bool		committed;

			if (qlog_standby_xid_ended(NULL, xids[i], &committed) && committed &&
				!XidInMVCCSnapshot((TransactionId) xids[i], GetActiveSnapshot()))
				return true;
		}
	}
	return false;
}
