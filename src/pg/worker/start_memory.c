/*
 * start_memory.c
 *		The memory settings of the last successful start.
 */
#include "pg/worker/start_memory.h"

#include "access/xlog.h"
#include "lib/stringinfo.h"

#include "pg/base/ceiling.h"
#include "pg/base/report.h"
#include "pg/files/io.h"

#include "core/dir/text_file.h"

#define MEMORY_PATH "MEMORY"

/* Read the noted sizes in kB, in the order of qlog_memory_settings. An unknown size is 0. */
static void
start_memory_read(uint64_t kb[QLOG_MEMORY_SETTINGS])
{
	QcTextField fields[QLOG_MEMORY_SETTINGS] = {0};
	QcError		ignored;
	QcStatus	status;

	for (int i = 0; i < QLOG_MEMORY_SETTINGS; i++)
		fields[i].key = qlog_memory_settings[i].name;
	status = qc_text_read(qlog_io(), MEMORY_PATH, fields, QLOG_MEMORY_SETTINGS, &ignored);
	for (int i = 0; i < QLOG_MEMORY_SETTINGS; i++)
	{
		if (status != QC_OK || !qc_text_number(fields[i].value, &kb[i]))
			kb[i] = 0;
	}
}

void
qlog_start_memory_note(void)
{
	uint64_t	noted[QLOG_MEMORY_SETTINGS];
	StringInfoData lines;
	QcError		ignored;
	bool		changed = false;

	start_memory_read(noted);
	initStringInfo(&lines);
	for (int i = 0; i < QLOG_MEMORY_SETTINGS; i++)
	{
		const QlogMemorySetting *setting = &qlog_memory_settings[i];
		uint64_t	kb = (uint64_t) *setting->kb;

		/* A copy keeps the larger size of its primary, whose further work it has yet to replay. */
		if (RecoveryInProgress())
			kb = Max(kb, noted[i]);
		changed = changed || noted[i] != kb;
		appendStringInfo(&lines, "%s = %llu\n", setting->name, (unsigned long long) kb);
	}
	if (changed)
		(void) qc_text_write(qlog_io(), MEMORY_PATH, lines.data, &ignored);
	pfree(lines.data);
}

void
qlog_start_memory_explain(QcError *err)
{
	const QlogMemorySetting *setting = qlog_memory_setting_in(err->text);
	uint64_t	noted[QLOG_MEMORY_SETTINGS];
	uint64_t	before;

	if (err->code != QC_FULL || setting == NULL)
		return;
	start_memory_read(noted);
	before = noted[setting - qlog_memory_settings];
	if (before > (uint64_t) *setting->kb)
		(void) qc_error_set(err, QC_FULL, "%s is too small: %s %d kB, and these queues last ran with %llu kB",
							setting->name, setting->kb == &qlog_ceiling.kb && qlog_state_grows() ? "qlog.max_state_memory lets it grow to" : "it is",
							*setting->kb, (unsigned long long) before);
}
