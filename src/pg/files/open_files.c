/*
 * open_files.c
 *		The log files that this process has open, and closing those that reclaim has removed.
 */
#include "pg/files/open_files.h"

#include "pg/base/settings.h"
#include "pg/files/io.h"
#include "pg/files/sleepers.h"
#include "pg/shared/shmem.h"

static QlogForgetFile forget_cached[2]; /* of the caches of records and of ids, once they are used */
static int	ncaches;

QcFiles *
qlog_files(void)
{
	static QcFiles files;

	if (files.io == NULL)
		qc_files_init(&files, qlog_io(), (QcLayout) qlog_directory_layout);
	files.directory_id = qlog_state->directory_id;
	return &files;
}

static bool
has_files(void)
{
	const QcFiles *files = qlog_files();

	for (int i = 0; i < QC_FILES_MAX; i++)
		if (files->open[i].file != 0)
			return true;
	return false;
}

void
qlog_files_on_forget(QlogForgetFile callback)
{
	Assert(ncaches < (int) lengthof(forget_cached));
	forget_cached[ncaches++] = callback;
}

void
qlog_files_forget(uint64 log, uint64 file)
{
	if (log == QLOG_ALL_LOGS)
		qc_files_close(qlog_files());
	else
		qc_files_forget(qlog_files(), log, file);
	for (int i = 0; i < ncaches; i++)
		forget_cached[i] (log, file);
}

void
qlog_files_catch_up(void)
{
	if (qlog_inval_receive(qlog_files_forget))
		qlog_inval_caught_up(qlog_sleepers_catch_up() || has_files());
}
