/*
 * events.c
 *		The callbacks for the end of every transaction and subtransaction.
 *
 * Most transactions of a server use no queue. They pay only for what later queue work must know of them.
 */
#include "postgres.h"

#include "access/xact.h"
#include "miscadmin.h"
#include "utils/resowner.h"

#include "pg/base/settings.h"
#include "pg/base/stop.h"
#include "pg/capture/capture.h"
#include "pg/catalog/back_off_end.h"
#include "pg/files/backup.h"
#include "pg/files/open_files.h"
#include "pg/jobs/member_acks.h"
#include "pg/log/audit.h"
#include "pg/log/heartbeat.h"
#include "pg/read/give_back.h"
#include "pg/commit/events.h"
#include "pg/shared/calls.h"
#include "pg/files/dump_cut.h"
#include "pg/shared/shmem.h"
#include "pg/shared/tasks_due.h"
#include "pg/shared/upkeep_call.h"
#include "pg/xact/calls.h"
#include "pg/xact/job.h"
#include "pg/xact/late_writes.h"
#include "pg/xact/require_ack.h"
#include "pg/xact/seen_wal.h"
#include "pg/xact/session_digest.h"
#include "pg/xact/stage.h"
#include "pg/xact/dedup.h"
#include "pg/commit/xact.h"

static bool may_have_files;		/* some transaction of this process has used qlog */
static bool awaits_libraries;	/* our part of this commit follows the callbacks of all libraries */

/*
 * Return the kind of event that the committing transaction is for job_upkeep, the periodic
 * maintenance of qlog_jobs. The caller passes it on, so that upkeep runs only after something has
 * happened. If several kinds apply, the first one covers the others. Call this before qlog_stage
 * is reset.
 */
static QlogUpkeepEvent
events_for_upkeep(void)
{
	/* It has used qlog_jobs and has written rows, which may be rows of qlog_jobs. */
	if (qlog_upkeep_uses_jobs && TransactionIdIsValid(GetTopTransactionIdIfAny()))
		return QLOG_UPKEEP_ROWS;

	/* It has created, altered or dropped a queue. */
	if (qlog_stage.nchanges > 0)
		return QLOG_UPKEEP_QUEUES;

	/* It may have acknowledged, rejected, deleted or rescheduled messages. */
	if (qlog_stage.ndone > 0 || qlog_stage.nfinishes > 0)
		return QLOG_UPKEEP_MESSAGES;
	return QLOG_UPKEEP_NO_EVENT;
}

/* The end of a transaction that has used qlog. */
static pg_noinline void
events_with_queues(XactEvent event)
{
	QlogUpkeepEvent upkeep = event == XACT_EVENT_COMMIT ? events_for_upkeep() : QLOG_UPKEEP_NO_EVENT;

	if (qlog_stage.acks_members && event == XACT_EVENT_PRE_COMMIT)
		qlog_member_acks_pre_commit();
	qlog_capture_before_event(event);
	qlog_audit_before_event(event);
	if (event == XACT_EVENT_COMMIT)
		qlog_calls_show_change();
	qlog_xact_event(event);
	qlog_back_off_end_event(event);
	qlog_tasks_due_event(event);
	if (event == XACT_EVENT_COMMIT)
		QLOG_STOP("before-invalidations");
	if (upkeep != QLOG_UPKEEP_NO_EVENT)
		qlog_upkeep_call(MyDatabaseId, upkeep);
	qlog_audit_after_event(event);
	qlog_seen_wal_event(event);
	qlog_capture_after_event(event);
	may_have_files = true;
	if (event == XACT_EVENT_COMMIT || event == XACT_EVENT_ABORT)
		qlog_give_back_memory();
	if (event == XACT_EVENT_COMMIT || event == XACT_EVENT_ABORT || event == XACT_EVENT_PREPARE)
		qlog_touched = qlog_upkeep_uses_jobs = false;
}

/* The end of a transaction that has not used qlog. */
static pg_noinline void
events_without_queues(XactEvent event)
{
	Assert(qlog_stage.nops == 0 && qlog_stage.ndone == 0 && qlog_stage.nfinishes == 0 && qlog_stage.nchanges == 0);
	qlog_stage.closed = false;
	qlog_seen_wal_event(event);
	if (event != XACT_EVENT_COMMIT && event != XACT_EVENT_ABORT)
		return;
	qlog_heartbeat_end_xact(event == XACT_EVENT_COMMIT);
	qlog_backup_follow();
	if (may_have_files)
		qlog_files_catch_up();
}

static void
events_on_xact(XactEvent event, void *arg)
{
	(void) arg;
	if (unlikely(qlog_cut_is_awaited()) && event == XACT_EVENT_COMMIT)
		qlog_cut_note_commit();
	if (qlog_require_ack && (event == XACT_EVENT_PRE_COMMIT || event == XACT_EVENT_PRE_PREPARE))
		qlog_require_ack_check();
	if (qlog_touched && event == XACT_EVENT_COMMIT && qlog_late_writes_are_possible())
		awaits_libraries = true;
	else if (qlog_touched)
		events_with_queues(event);
	else if (event != XACT_EVENT_PRE_COMMIT)
		events_without_queues(event);
	else
	{
		/* A later callback of another library must get an error for a push, not lose it. */
		qlog_stage.closed = true;
	}
}

/*
 * The resource release callback, which PostgreSQL first calls right after all callbacks of a commit. Citus commits the
 * rows on its workers in such a callback, and a message must not be visible before its rows (C24).
 */
static void
events_on_release(ResourceReleasePhase phase, bool is_commit, bool is_top_level, void *arg)
{
	(void) phase;
	(void) is_commit;
	(void) is_top_level;
	(void) arg;

	/*
	 * PostgreSQL calls this for the children of the transaction's owner first. Settling deletes
	 * one of them, the owner of the spill files, which must not happen while that child is being
	 * released.
	 */
	if (!awaits_libraries || CurrentResourceOwner != TopTransactionResourceOwner)
		return;
	awaits_libraries = false;
	events_with_queues(XACT_EVENT_COMMIT);
}

static void
events_on_subxact(SubXactEvent event, SubTransactionId mine, SubTransactionId parent, void *arg)
{
	(void) parent;
	(void) arg;
	if (event == SUBXACT_EVENT_COMMIT_SUB && qlog_touched)
		qlog_stage_subcommit(GetCurrentTransactionNestLevel());
	if (event != SUBXACT_EVENT_ABORT_SUB)
		return;
	if (qlog_touched)
	{
		qlog_capture_roll_back(mine);
		qlog_audit_roll_back(mine);
		qlog_back_off_end_roll_back(mine);
		qlog_stage_subabort(GetCurrentTransactionNestLevel());
		qlog_dedup_subabort();
		qlog_open_calls_subabort();
	}
	qlog_seen_wal_note();
}

void
qlog_events_init(void)
{
	/* This comes first, so that its callback forgets a transaction's rows only after ours has run. */
	qlog_late_writes_init();
	if (qlog_has_late_writers)
		RegisterResourceReleaseCallback(events_on_release, NULL);
	RegisterXactCallback(events_on_xact, NULL);
	RegisterSubXactCallback(events_on_subxact, NULL);
	qlog_job_init();
	qlog_session_digest_init();
}
