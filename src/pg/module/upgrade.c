/*
 * upgrade.c
 *		Taking over the data directory before redo (doc/internals/protocol.md, V1).
 *
 * Once redo has set a record aside, PostgreSQL may checkpoint past it, and an older library that
 * overlooks it would lose a committed message. So the directory gets its new version first. The
 * postmaster does that, because no other process runs yet. It has no virtual file descriptors.
 *
 * A directory that is unreadable, foreign or in use is left alone here. The start of the queues
 * reports it, and upgrades it once it opens.
 */
#include "pg/module/upgrade.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include "access/xlog.h"
#include "common/file_perm.h"

#include "pg/base/report.h"
#include "pg/base/settings.h"
#include "pg/files/root.h"
#include "pg/log/rmgr_id.h"

#include "core/dir/dir.h"
#include "core/dir/io_posix.h"
#include "core/dir/legacy_stash.h"

/* Record this version and the id of the resource manager, unless IDENTITY has both. */
static void
upgrade_identity(const QcIoPosix *root, QcIdentity *identity)
{
	QcIdentity	before = *identity;
	QcError		err;

	if (qc_dir_upgrade(&root->io, (uint32) qlog_rmgr_id, identity, &err) != QC_OK)
		qlog_report(FATAL, &err, "could not prepare the data directory of qlog for this version and its settings");
	if (before.version == identity->version && before.rmgr_id == identity->rmgr_id)
		return;
	if (fchmodat(root->root, "IDENTITY", (mode_t) pg_file_create_mode, 0) != 0)
		ereport(WARNING, (errcode_for_file_access(), errmsg("could not set the mode of file \"%s/IDENTITY\": %m", qlog_directory())));
	if (before.version != identity->version)
		ereport(LOG,
				(errmsg("qlog: \"%s\" is upgraded from format version %u to %u", qlog_directory(), before.version, identity->version),
				 errdetail("Older versions of qlog refuse it from now on.")));
	if (before.rmgr_id != identity->rmgr_id)
		ereport(LOG,
				(errmsg("qlog: the id of its WAL records changes from %u to %u", before.rmgr_id, identity->rmgr_id),
				 errdetail("Records with the former id are still replayed."),
				 errhint("Give \"qlog.rmgr_id\" the same value on all standbys.")));
}

void
qlog_upgrade_directory(void)
{
	QcIoPosix	root;
	QcIdentity	identity = {0};
	QcError		err;
	QcStatus	status;

	if (qc_io_posix_open(&root, qlog_directory()) != 0)
		return;
	status = qlog_root_is_locked(qlog_directory(), "LOCK") ? QC_BUSY : qc_dir_read_ids(&root.io, &identity, &err);
	if (status == QC_OK && identity.system_identifier == GetSystemIdentifier())
	{
		upgrade_identity(&root, &identity);
		qlog_rmgr_id_recorded(identity.directory_id, (int) identity.former_rmgr_id);
	}

	/* A standby that was copied before its primary had queues has nothing but a stash. */
	if ((status == QC_MISSING || identity.system_identifier == GetSystemIdentifier()) &&
		faccessat(root.root, QC_LEGACY_STASH_PATH, F_OK, 0) == 0 && qc_legacy_stash_import(&root.io, &err) != QC_OK)
		qlog_report(FATAL, &err, "could not take over the stash of an earlier version of qlog");
	qc_io_posix_close(&root);
}
