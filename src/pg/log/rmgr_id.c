/*
 * rmgr_id.c
 *		Registering the resource manager, and finding our records under any id (rmgr_id.h).
 *
 * PostgreSQL has no hook for records of an unknown id. Each process has its own copy of RmgrTable,
 * so the startup process changes that for the time of redo.
 */
#include "pg/log/rmgr_id.h"

#include "access/xlogreader.h"
#include "miscadmin.h"

#include "pg/base/settings.h"

#include "core/format/wal_owner.h"
#include "core/past/change.h"

static const RmgrData *ours;
static shmem_request_hook_type previous_request_hook;
static uint64_t directory;		/* the id that our records name, or 0 if it is not known yet */
static RmgrData registered[RM_N_CUSTOM_IDS];	/* the table as it is outside redo */
static int	replayed_id;		/* of the latest record that was proven ours, or 0 */

/* The shmem_request_hook, which is the first call after all libraries are loaded. */
static void
rmgr_id_register(void)
{
	if (previous_request_hook != NULL)
		previous_request_hook();
	if (RmgrIdExists((RmgrId) qlog_rmgr_id))
		ereport(FATAL,
				(errcode(ERRCODE_DUPLICATE_OBJECT),
				 errmsg("qlog cannot use the WAL resource manager id %d", qlog_rmgr_id),
				 errdetail("The resource manager \"%s\" of another library has this id.", RmgrTable[qlog_rmgr_id].rm_name),
				 errhint("Set \"qlog.rmgr_id\" to a free id from %d to %d, on this server and on its standbys. No message is lost.",
						 RM_MIN_CUSTOM_ID, RM_MAX_CUSTOM_ID)));
	process_shared_preload_libraries_in_progress = true;
	RegisterCustomRmgr((RmgrId) qlog_rmgr_id, (RmgrData *) ours);
	process_shared_preload_libraries_in_progress = false;
}

void
qlog_rmgr_id_init(const RmgrData *rmgr)
{
	ours = rmgr;
	previous_request_hook = shmem_request_hook;
	shmem_request_hook = rmgr_id_register;
}

/* Stop redo at the record of a library that is not loaded, with PostgreSQL's own error. */
static void
rmgr_id_redo_unknown(XLogReaderState *record)
{
	RmgrNotFound(XLogRecGetRmid(record));
}

/* If nobody has this id, let it describe our records. */
static void
rmgr_id_fill_vacancy(int id, const char *name)
{
	if (!RmgrIdExists((RmgrId) id))
		RmgrTable[id] = (RmgrData)
	{
		.rm_name = name, .rm_redo = rmgr_id_redo_unknown, .rm_desc = ours->rm_desc, .rm_identify = ours->rm_identify
	};
}

/* A logical slot may still have to pass records of the former id, and would stop at an unknown one. */
void
qlog_rmgr_id_recorded(uint64 directory_id, int former_id)
{
	directory = directory_id;
	if (former_id != 0)
		rmgr_id_fill_vacancy(former_id, "qlog_former");
}

/* Note the id of one of our records, and warn if it is not the setting's. */
static void
rmgr_id_note(int id)
{
	if (id != replayed_id && id != qlog_rmgr_id)
		ereport(WARNING,
				(errmsg("qlog: the WAL has its records under the id %d, but \"qlog.rmgr_id\" is %d", id, qlog_rmgr_id),
				 errdetail("They are replayed anyway."),
				 errhint("Unless this WAL is from before a change of the setting, give it the value that the primary has.")));
	replayed_id = id;
}

/*
 * rm_redo of every custom id. A record of our id that is not provably ours may come from a newer
 * version, so it is stashed, and recovery judges it. But not if the writer gave qlog another id:
 * the record is then another library's, which must not be passed over.
 */
static void
rmgr_id_redo(XLogReaderState *record)
{
	int			id = XLogRecGetRmid(record);
	QcStashRecord content = {.kind = (QcWalKind) (XLogRecGetInfo(record) & ~XLR_INFO_MASK),
		.body = (const uint8 *) XLogRecGetData(record), .body_len = XLogRecGetDataLen(record)};

	if (id == qlog_rmgr_id && id == replayed_id)
		ours->rm_redo(record);
	else if (qc_wal_is_ours(&content, &directory) ||
			 (content.kind == QC_WAL_PAST && qc_past_change_get(content.body, content.body_len, &(QcPastChange) {0})))
	{
		rmgr_id_note(id);
		ours->rm_redo(record);
	}
	else if (id == qlog_rmgr_id && replayed_id != 0)
		ereport(FATAL,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("the WAL has a record of another library under the id %d, which is qlog's on this server", id),
				 errdetail("The server that wrote this WAL gave qlog the id %d.", replayed_id),
				 errhint("Set \"qlog.rmgr_id\" to %d, preload the other library, and start the server again. Nothing is lost.", replayed_id)));
	else
		registered[id - RM_MIN_CUSTOM_ID].rm_redo(record);
}

void
qlog_rmgr_id_begin_redo(void)
{
	for (int id = RM_MIN_CUSTOM_ID; id <= RM_MAX_CUSTOM_ID; id++)
	{
		RmgrData   *before = &registered[id - RM_MIN_CUSTOM_ID];

		*before = RmgrTable[id];
		if (before->rm_name == NULL)
			before->rm_redo = rmgr_id_redo_unknown;
		rmgr_id_fill_vacancy(id, "unregistered");
		RmgrTable[id].rm_redo = rmgr_id_redo;
	}
}

void
qlog_rmgr_id_end_redo(void)
{
	memcpy(&RmgrTable[RM_MIN_CUSTOM_ID], registered, sizeof(registered));
}
