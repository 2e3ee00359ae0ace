/*
 * alter.c
 *		Staging new definitions of queues (alter.h).
 */
#include "pg/catalog/alter.h"

#include "access/xact.h"
#include "utils/array.h"
#include "utils/memutils.h"

#include "pg/base/times.h"
#include "pg/catalog/namelock.h"
#include "pg/catalog/partition.h"
#include "pg/catalog/tasks_follow.h"
#include "pg/shared/shmem.h"
#include "pg/xact/dedup.h"

/* Raise 42501 unless the current role may alter the queue. */
static void
alter_check_privilege(const QlogQueue *queue, bool by_owner, QlogName name)
{
	if (by_owner)
		qlog_acl_check_owner(queue, name);
	else
		qlog_acl_check(queue, QLOG_MANAGE, name);
}

void
qlog_alter_begin(QlogName name, bool by_owner, LOCKMODE mode, QlogQueue *queue)
{
	/*
	 * Check first, so that an unprivileged role cannot take the lock. Check again after the wait,
	 * because the name may then mean another queue, or none.
	 */
	qlog_queue_require(name, queue);
	alter_check_privilege(queue, by_owner, name);
	qlog_lock_name(name, mode);
	qlog_queue_require(name, queue);
	alter_check_privilege(queue, by_owner, name);
}

/* Convert an ACL, which may be NULL, into a palloc'd array of grants. Raises 54000 if too long. */
static QcQueueAlterItem *
alter_acl_items(const Acl *acl, uint32 *nitems)
{
	uint32		n = acl == NULL ? 0 : (uint32) ACL_NUM(acl);
	QcQueueAlterItem *items = palloc(Max(n, 1) * sizeof(QcQueueAlterItem));

	if (n > QLOG_GRANTS_MAX)
		ereport(ERROR,
				(errcode(ERRCODE_PROGRAM_LIMIT_EXCEEDED),
				 errmsg("too many roles have privileges on the queue"),
				 errdetail("At most %d roles may be granted privileges on one queue.",
						   QLOG_GRANTS_MAX),
				 errhint("Grant the privileges to a role, and the role to its members.")));
	for (uint32 i = 0; i < n; i++)
		items[i] = qlog_acl_item(acl, i);
	*nitems = n;
	return items;
}

/*
 * If these options lengthen the dedup window, return where the old one begins, else 0. A queue whose
 * ids ended with their messages has no window to speak of. Takes the state lock.
 */
static int64
alter_old_window_start(uint64 id, const QcOptions *options)
{
	const QcQueue *queue;
	int64		since = 0;

	qlog_lock_state();
	queue = qc_queue_by_id(qlog_state, id);
	if (queue != NULL)
	{
		int64		window = qc_options_dedup_window(&queue->options);

		if (qc_options_until_done(&queue->options) && !qc_options_until_done(options))
			since = qlog_now();
		else if (qc_options_dedup_window(options) > window)
			since = qlog_now() - window;
	}
	qlog_unlock_state();

	/* Message ids tell the time in milliseconds, so a later push must not share one with `since`. */
	if (since > 0 && since / 1000 == qlog_now() / 1000)
		pg_usleep(1000);
	return since;
}

/*
 * Stage a definition under which dedup ids from before `since` do not count. They may already be
 * forgotten, and neither a longer window nor a restart must bring them back.
 */
static void
alter_stage_since(const QlogQueue *queue, QlogName name, int64 since)
{
	QlogQueue	changed = *queue;
	QcQueueAlter alter = {.queue = queue->id, .owner = queue->owner};
	uint8		options[QC_OPTIONS_ENCODED_MAX];
	QcWriter	w;
	uint32		nitems;
	QcQueueAlterItem *items = alter_acl_items(queue->acl, &nitems);

	changed.flags &= (uint8) ~QC_QUEUE_HAS_ACL;
	if (queue->acl != NULL)
	{
		changed.flags |= QC_QUEUE_HAS_ACL;
		changed.acl = MemoryContextAlloc(qlog_stage_context(), ACL_SIZE(queue->acl));
		memcpy(changed.acl, queue->acl, ACL_SIZE(queue->acl));
	}
	if (since > changed.options.value[QC_OPT_DEDUP_SINCE])
	{
		changed.options.value[QC_OPT_DEDUP_SINCE] = since;
		changed.options.set |= QC_OPTION_BIT(QC_OPT_DEDUP_SINCE);
	}
	qc_writer_init(&w, options, sizeof(options));
	qc_options_put(&w, &changed.options);
	alter.flags = changed.flags;
	alter.name.bytes = (const uint8_t *) name.text;
	alter.name.len = name.len;
	alter.options.bytes = options;
	alter.options.len = (uint16) w.len;
	(void) GetCurrentTransactionId();
	qlog_stage_alter(&alter, items, nitems);
	qlog_stage_change(QLOG_CHANGE_ALTERED, &changed, name);
	pfree(items);
}

void
qlog_alter_stage(const QlogQueue *queue, QlogName name)
{
	qlog_partition_check_order(queue, name);
	alter_stage_since(queue, name, alter_old_window_start(queue->id, &queue->options));
}

void
qlog_alter_pre_commit(void)
{
	for (uint32 i = 0, n = qlog_stage.nchanges; i < n; i++)
	{
		QlogChange	change = qlog_stage.changes[i]; /* staging moves the array */
		int64		since = change.kind == QLOG_CHANGE_ALTERED ? alter_old_window_start(change.queue.id, &change.queue.options) : 0;
		int64		own;

		if (since == 0 || qlog_stage_find_queue_id(change.queue.id) != &qlog_stage.changes[i])
			continue;
		own = qlog_dedup_oldest(change.queue.id);
		alter_stage_since(&change.queue, (QlogName) {change.name, change.name_len}, Min(since, own));
	}
}

void
qlog_alter_rename(const QlogQueue *queue, QlogName name, QlogName new_name)
{
	qlog_stage_change(QLOG_CHANGE_RENAMED, queue, name);
	qlog_alter_stage(queue, new_name);
	qlog_tasks_rename_queue(name, new_name);
}

void
qlog_alter_owner(QlogQueue *queue, Oid owner)
{
	qlog_acl_lock_role(owner);
	if (queue->acl != NULL)
		queue->acl = aclnewowner(queue->acl, queue->owner, owner);
	queue->owner = owner;
}

void
qlog_alter_acl(QlogQueue *queue, Oid role, AclMode privileges, bool add)
{
	Acl		   *acl = queue->acl != NULL ? queue->acl : qlog_acl_default(queue->owner);
	AclItem		item = {.ai_grantee = role, .ai_grantor = queue->owner};

	if (add && OidIsValid(role))
		qlog_acl_lock_role(role);
	ACLITEM_SET_PRIVS_GOPTIONS(item, privileges, ACL_NO_RIGHTS);
	queue->acl = aclupdate(acl, &item, add ? ACL_MODECHG_ADD : ACL_MODECHG_DEL, queue->owner,
						   DROP_RESTRICT);
}
