/*
 * start_retry.c
 *		Waiting for a refused start to be worth another try (contract in start_retry.h).
 */
#include "pg/worker/start_retry.h"

#include "pg/base/settings.h"
#include "pg/base/times.h"
#include "pg/damage/refused_start.h"
#include "pg/files/adoption.h"
#include "pg/files/io.h"
#include "pg/files/root.h"
#include "pg/shared/shmem.h"

#define FIRST_MS	1000
#define LAST_MS		60000
#define LOOK_MS		2000		/* longest interval between two cheap checks */

/* Can this error pass by itself? Damage, versions and settings need a person and a restart. */
static bool
retry_may_help(QcStatus code)
{
	return code == QC_IO || code == QC_NOSPACE || code == QC_BUSY || code == QC_MISSING || code == QC_FOREIGN;
}

/* Can this file or directory of ours be opened? */
static bool
retry_can_open(const char *path)
{
	const QcIo *io = qlog_io();
	QcHandle	handle;
	int			rc = io->open(io->context, path, 0, &handle);

	if (rc != 0)
		return rc == EISDIR;
	io->close(io->context, handle);
	return true;
}

/*
 * Does a cheap check show that the cause of the refused start persists? It covers the root
 * directory and files that could not be opened. In doubt, the answer is false.
 */
static bool
retry_obstacle_remains(const QcError *refused)
{
	QcError		now;

	qc_error_clear(&now);
	if (qlog_root_make(&now) != QC_OK)
		return strcmp(now.file, refused->file) == 0 && strcmp(now.text, refused->text) == 0 &&
			now.sys_errno == refused->sys_errno;
	return refused->file[0] != '\0' && !is_absolute_path(refused->file) &&
		(refused->code == QC_MISSING || refused->sys_errno == ENOENT || refused->sys_errno == EACCES ||
		 refused->sys_errno == EPERM || refused->sys_errno == ENOTDIR) &&
		!retry_can_open(refused->file);
}

void
qlog_retry_wait(QlogWorker *worker, const QcError *refused)
{
	bool		allow_gap = qlog_allow_gap;
	bool		retry = retry_may_help(refused->code);
	int64		delay_ms = Min((int64) FIRST_MS << Min(qlog_shared->start_retries, 6), LAST_MS);
	int64		again = qlog_monotonic() + delay_ms * 1000;

	qlog_shared->start_retries++;
	qlog_worker_state(worker, retry ? "refused, tries again" : "refused");
	while (!qlog_worker_shutdown() && qlog_allow_gap <= allow_gap && !qlog_refused_start_granted())
	{
		if (retry && qlog_monotonic() >= again && !retry_obstacle_remains(refused))
			return;
		if (qlog_adoption_helps(refused) && retry_can_open(QC_ADOPT_NAME))
			return;
		qlog_worker_sleep(retry ? (long) Min(delay_ms, LOOK_MS) : -1);
	}
}

void
qlog_retry_done(void)
{
	qlog_shared->start_retries = 0;
}
