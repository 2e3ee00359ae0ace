/*
 * verify_progress.c
 *		The progress slots of verifications. The contract is in verify_progress.h.
 */
#include "pg/damage/verify_progress.h"

#include "access/xact.h"
#include "miscadmin.h"
#include "storage/ipc.h"
#include "utils/timestamp.h"

/* Free all slots of this process. No other process writes to them, so no lock is needed. */
static void
verify_progress_release(void)
{
	for (int i = 0; i < QLOG_VERIFY_PROGRESS_MAX; i++)
	{
		if (qlog_shared->verify_progress[i].pid == MyProcPid)
			qlog_shared->verify_progress[i].pid = 0;
	}
}

static void
verify_progress_at_exit(int code, Datum arg)
{
	(void) code;
	(void) arg;
	verify_progress_release();
}

static void
verify_progress_at_xact_end(XactEvent event, void *arg)
{
	(void) arg;
	if (event == XACT_EVENT_ABORT || event == XACT_EVENT_COMMIT)
		verify_progress_release();
}

QlogVerifyProgress *
qlog_verify_progress_begin(const char *what)
{
	static bool registered = false;
	QlogVerifyProgress *found = NULL;

	if (!registered)
	{
		on_shmem_exit(verify_progress_at_exit, 0);
		RegisterXactCallback(verify_progress_at_xact_end, NULL);
	}
	registered = true;
	LWLockAcquire(&qlog_shared->damage_lock, LW_EXCLUSIVE);
	for (int i = 0; i < QLOG_VERIFY_PROGRESS_MAX && found == NULL; i++)
	{
		if (qlog_shared->verify_progress[i].pid == 0)
			found = &qlog_shared->verify_progress[i];
	}
	if (found != NULL)
	{
		memset(found, 0, sizeof(*found));
		strlcpy(found->what, what, sizeof(found->what));
		found->started_at = GetCurrentTimestamp();
		found->pid = MyProcPid;
	}
	LWLockRelease(&qlog_shared->damage_lock);
	return found;
}

void
qlog_verify_progress_end(QlogVerifyProgress *progress)
{
	if (progress != NULL)
		progress->pid = 0;
}
