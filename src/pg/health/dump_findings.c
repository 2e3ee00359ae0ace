/*
 * dump_findings.c
 *		Dumps with gaps, dumps that keep files, and incomplete restores (dump_findings.h).
 */
#include "pg/health/dump_findings.h"

#include "access/xlog.h"
#include "catalog/pg_authid.h"
#include "miscadmin.h"
#include "utils/timestamp.h"

#include "pg/base/times.h"
#include "pg/catalog/acl.h"
#include "pg/catalog/extension.h"
#include "pg/dump_messages/gaps.h"
#include "pg/dump_messages/restore_notes.h"

/* Add a finding about the queue of this name, which need not exist. With NULL or "", it is about the database. */
static void
findings_add_by_name(Health *health, const char *queue, Severity severity, Finding finding)
{
	QlogStatName name = {.name_len = queue == NULL ? 0 : (uint16) strnlen(queue, QLOG_NAME_MAX)};

	if (name.name_len > 0)
	{
		memcpy(name.name, queue, name.name_len);
		health->queue = &name;
	}
	qlog_health_add(health, severity, finding.code, finding.detail, finding.hint);
	health->queue = NULL;
}

/* Add the finding dump_incomplete if the database's last dump had a gap. */
static void
findings_judge_last_dump(Health *health)
{
	QlogDumpGaps gaps = qlog_gaps_of_last_dump();
	Finding		finding = {.code = "dump_incomplete"};

	if (gaps.count == 0)
		return;
	finding.detail = psprintf("The dump of %s lacks the messages of %s. %s", timestamptz_to_str(qlog_timestamptz(gaps.ended_at)),
							  gaps.queue[0] == '\0' ? "all queues" : qlog_health_count(gaps.count, "queue"),
							  qlog_gap_text(gaps.first)->detail);

	/* A standby cannot make a complete dump. */
	finding.hint = psprintf("%s %s", qlog_gap_text(gaps.first)->hint,
							RecoveryInProgress() ? "This finding lasts until this standby restarts." :
							"A complete dump ends this finding.");
	findings_add_by_name(health, gaps.queue, SEVERITY_WARNING, finding);
}

/* Add the finding restore_incomplete for each problem that a restore has noted. */
static void
findings_judge_restores(Health *health)
{
	List	   *notes = qlog_restore_notes_read();

	for (int i = 0; i < list_length(notes); i++)
	{
		const QlogRestoreNote *note = list_nth(notes, i);
		Finding		finding = {.code = "restore_incomplete", .hint = QLOG_RESTORE_AGAIN_HINT};

		if (note->problem == NULL)
			continue;
		finding.detail = psprintf("The messages were not restored. %s", note->problem);
		findings_add_by_name(health, note->queue, SEVERITY_CRITICAL, finding);
	}
}

/* Add the finding dump_keeps_files for the oldest such dump of any database, unless it is recent. */
static void
findings_judge_running_dumps(Health *health)
{
	int64		age_us;
	int			pid = qlog_dumps_oldest(&age_us);

	if (pid != 0 && age_us >= health->idle_us)
		qlog_health_add(health, SEVERITY_INFO, "dump_keeps_files",
						psprintf("The dump of pid %d keeps the log files that existed when it began.", pid),
						"The files are reclaimed once the dump has read the messages, or if the disk fills up.");
}

void
qlog_health_judge_dumps(Health *health)
{
	if (qlog_acl_monitors())
		findings_judge_running_dumps(health);
	else if (!has_privs_of_role(GetUserId(), ROLE_PG_DATABASE_OWNER))
		return;
	if (!OidIsValid(qlog_extension_find(QLOG_EXTENSION_DUMP_MESSAGES)))
		return;
	findings_judge_last_dump(health);
	findings_judge_restores(health);
}
