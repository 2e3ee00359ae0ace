/*
 * last_stop.c
 *		Reading and writing the file STOPPED (last_stop.h).
 */
#include "pg/files/last_stop.h"

#include <sys/stat.h>

#include "access/htup_details.h"
#include "catalog/pg_database.h"
#include "common/controldata_utils.h"
#include "common/file_perm.h"
#include "miscadmin.h"
#include "utils/syscache.h"

#include "pg/base/report.h"
#include "pg/base/settings.h"
#include "pg/files/io.h"
#include "pg/shared/shmem.h"

#include "core/dir/dir.h"
#include "core/dir/io_posix.h"
#include "core/dir/text_file.h"

QcStatus
qlog_last_stop_read(const QcIo *io, QlogLastStop *stop, QcError *err)
{
	QcTextField fields[] = {{.key = "next_xid"}, {.key = "seq"}};
	QcStatus	status = qc_text_read(io, QC_STOPPED_NAME, fields, lengthof(fields), err);

	if (status == QC_OK && !(qc_text_number(fields[0].value, &stop->next_xid) && qc_text_number(fields[1].value, &stop->seq)))
		return qc_text_damaged(QC_STOPPED_NAME, err);
	return status;
}

/*
 * After pg_upgrade: did the old cluster run transactions after the stop that the file STOPPED
 * records? If so, qlog's directory is older than the upgraded tables.
 *
 * The stop is compared with datfrozenxid of template0. pg_upgrade sets that to the old cluster's
 * next transaction id, and only a vacuum against wraparound changes it again.
 */
bool
qlog_last_stop_is_outdated(const QlogLastStop *stop)
{
	HeapTuple	tuple = SearchSysCache1(DATABASEOID, ObjectIdGetDatum(Template0DbOid));
	bool		later;

	if (tuple == NULL)
		return false;
	later = TransactionIdFollows(((Form_pg_database) GETSTRUCT(tuple))->datfrozenxid, (TransactionId) stop->next_xid);
	ReleaseSysCache(tuple);
	return later;
}

static void
last_stop_write(const QcIo *io, uint64 next_xid, uint64 seq)
{
	char		lines[80];
	QcError		err;

	snprintf(lines, sizeof(lines), "next_xid = " UINT64_FORMAT "\nseq = " UINT64_FORMAT "\n", next_xid, seq);
	qc_error_clear(&err);
	if (qc_text_write(io, QC_STOPPED_NAME, lines, &err) != QC_OK)
		qlog_report(LOG, &err, "qlog could not note in its directory whether the server runs");
}

void
qlog_last_stop_clear(void)
{
	last_stop_write(qlog_io(), 0, 0);
}

/* No other process is left, so the state needs no lock. The postmaster has no virtual file descriptors. */
void
qlog_last_stop_note(int code, Datum arg)
{
	const ControlFileData *control;
	bool		intact;
	QcIoPosix	root;

	(void) arg;
	if (code != 0 || qlog_shared == NULL || pg_atomic_read_u32(&qlog_shared->gate) != QLOG_GATE_READY)
		return;

	/* An immediate stop exits with 0 too, but the WAL may then have work that the directory lacks. */
	control = get_controlfile(DataDir, &intact);
	if (!intact || control->state != DB_SHUTDOWNED || qc_io_posix_open(&root, qlog_directory()) != 0)
		return;
	last_stop_write(&root.io, U64FromFullTransactionId(control->checkPointCopy.nextXid), qlog_state->seq);
	if (fchmodat(root.root, QC_STOPPED_NAME, (mode_t) pg_file_create_mode, 0) != 0)
		ereport(LOG, (errcode_for_file_access(), errmsg("could not set the mode of file \"%s/" QC_STOPPED_NAME "\": %m", qlog_directory())));
	qc_io_posix_close(&root);
}
