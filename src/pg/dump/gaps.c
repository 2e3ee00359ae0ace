/*
 * gaps.c
 *		Why a dump fails (gaps.h).
 */
#include "pg/dump/gaps.h"

#include "pg/catalog/extension.h"

static const QlogGapText texts[] = {
	[QLOG_GAP_UNANNOUNCED] = {
		"The transaction has taken its snapshot before qlog could notice it.",
		"Begin it with BEGIN ISOLATION LEVEL REPEATABLE READ."
	},
	[QLOG_GAP_STANDBY] = {
		"The queues of this standby do not catch up with its tables.",
		"qlog_stat_follower says why."
	},
	[QLOG_GAP_OUT_OF_SERVICE] = {
		"The queues are not in service.",
		"qlog_check_setup() says why."
	},
	[QLOG_GAP_PRIVILEGE] = {
		"The dumping role may not read the messages.",
		"The queue's owner can give the role the privilege pop with queue_grant(), or a superuser can make it a member of pg_read_all_data."
	},
	[QLOG_GAP_IMPORTED_SNAPSHOT] = {
		"The snapshot comes from a transaction under READ COMMITTED, and the queues have changed since that began.",
		"Export it under REPEATABLE READ."
	},
	[QLOG_GAP_NO_CHECKPOINT] = {
		"qlog had no usable snapshot of its checkpoint.",
		"Make room on the disk, call qlog_checkpoint(true), and repeat the dump."
	},
	[QLOG_GAP_OVERTAKEN] = {
		"Too many transactions committed between the dump's snapshot and its first query.",
		"Repeat the dump."
	},
	[QLOG_GAP_DISK_SPACE] = {
		"The disk was too full for a temporary copy of this database's state.",
		"Make room on the disk, and repeat the dump."
	},
	[QLOG_GAP_MEMORY] = {
		"The server had too little free memory for a second copy of this database's state.",
		"Give the server more memory, or take a physical backup."
	},
	[QLOG_GAP_DAMAGE] = {
		"A file of qlog is damaged, or could not be read.",
		"Examine the queues with qlog_verify(). If no message is damaged, call qlog_checkpoint(true) and repeat the dump."
	}
};

const QlogGapText *
qlog_gap_text(QlogGap gap)
{
	Assert(gap != QLOG_GAP_NONE);
	return &texts[gap];
}

void
qlog_gap_raise(const char *queue, QlogGap gap, const char *detail)
{
	ereport(ERROR,
			(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
			 queue == NULL ? errmsg("cannot dump the messages of the queues") :
			 errmsg("cannot dump the messages of queue \"%s\"", queue),
			 errdetail_internal("%s", detail),
			 errhint("%s To dump without any messages, add --exclude-table-data='*.%s'.", qlog_gap_text(gap)->hint, QLOG_DUMPED_MESSAGES)));
}
