/*
 * create.c
 *		Building the entries of creations (create.h).
 *
 * A push that creates a missing object logs the creation as an entry of its own, and in the WAL
 * too. Any joint transaction may refer to the object, and its WAL record must not be restored
 * without the creation. A backend briefly takes the object's lock before its first use, so its own
 * WAL records follow that of the creation.
 */
#include "pg/catalog/create.h"

#include "miscadmin.h"
#include "nodes/value.h"
#include "utils/memutils.h"

#include "pg/base/report.h"
#include "pg/catalog/acl.h"
#include "pg/catalog/group_definition.h"
#include "pg/catalog/options.h"
#include "pg/log/commit.h"
#include "pg/log/heartbeat.h"
#include "pg/log/room.h"
#include "pg/xact/stage_answer.h"

/* Encode an effect in the current memory context. Only a queue_alter has an ACL. */
static QcOp
create_op(QcEffectKind kind, const void *fixed, const Acl *acl)
{
	uint32		nitems = acl == NULL ? 0 : (uint32) ACL_NUM(acl);
	size_t		size = qc_effect_size(kind, fixed, nitems);
	QcWriter	w;

	qc_writer_init(&w, palloc(size), size);
	qc_effect_put(&w, kind, fixed, nitems);
	for (uint32 i = 0; i < nitems; i++)
	{
		QcQueueAlterItem item = qlog_acl_item(acl, i);

		qc_effect_put_item(&w, kind, &item);
	}
	return (QcOp) {.kind = QC_OP_EFFECT, .effect = w.buf, .effect_len = size};
}

/* Commit operations as one immediate entry, whose plan is left in the current memory context. */
static void
create_submit(const QcOp *ops, size_t nops)
{
	QcPlan	   *plan = palloc(sizeof(QcPlan));
	QcError		err;

	Assert(!LWLockHeldByMe(&qlog_shared->state_lock));
	qc_error_clear(&err);
	if (qlog_plan_build(plan, ops, nops, 0, QC_ENTRY_CARRIED, &err) != QC_OK)
		qlog_report(ERROR, &err, "could not log the creation");
	plan->immediate = true;
	plan->grows = plan->grows && !ops[0].moved;
	plan->spares_reserve = ops[0].moved && qlog_stage_spares_reserve();
	plan->pid = (uint32) MyProcPid;
	qlog_commit_in_wal(plan);
}

void
qlog_submit_catalog(QcEffectKind kind, const void *fixed, bool moves)
{
	MemoryContext context = AllocSetContextCreate(CurrentMemoryContext, "qlog creation", ALLOCSET_DEFAULT_SIZES);
	MemoryContext caller = MemoryContextSwitchTo(context);
	QcOp		op = create_op(kind, fixed, NULL);

	op.moved = moves;
	create_submit(&op, 1);

	/* One call of an SQL function may create any number of partitions. */
	MemoryContextSwitchTo(caller);
	MemoryContextDelete(context);
}

void
qlog_create_describe(const QcOptions *options, QlogQueue *queue)
{
	*queue = (QlogQueue) {.owner = GetUserId(), .options = *options};
	qlog_options_inherit(&queue->options);
}

QcQueueCreate
qlog_create_effect(QlogName name, QlogQueue *queue, uint8 bytes[QC_OPTIONS_ENCODED_MAX])
{
	QcQueueCreate create = {.database = MyDatabaseId, .owner = queue->owner};
	QcWriter	w;

	qlog_acl_lock_roles(queue);
	qlog_lock_state();
	queue->id = qlog_state->next_queue_id++;
	queue->default_partition = qlog_state->next_partition_id++;
	qlog_unlock_state();
	queue->log = qc_log_of_queue(qlog_state->shards, queue->id);
	qc_writer_init(&w, bytes, QC_OPTIONS_ENCODED_MAX);
	qc_options_put(&w, &queue->options);
	create.options = (QcStr) {bytes, (uint16) w.len};
	create.queue = queue->id;
	create.log = queue->log;
	create.default_partition = queue->default_partition;
	create.name = (QcStr) {(const uint8_t *) name.text, name.len};
	return create;
}

/* Fill `ops` with the effects that make a queue and its groups, and return their number. */
static size_t
create_queue_ops(const QcQueueCreate *create, const QlogQueue *queue, List *groups, QcOp *ops)
{
	QcQueueAlter alter = {.queue = queue->id, .owner = queue->owner, .flags = queue->flags,
		.name = create->name, .options = create->options};
	QcGroupDrop drop = {.queue = queue->id, .group = QC_DEFAULT_GROUP};
	size_t		n = 0;

	ops[n++] = create_op(QC_EFFECT_QUEUE_CREATE, create, NULL);
	if (queue->flags != 0)
		ops[n++] = create_op(QC_EFFECT_QUEUE_ALTER, &alter, queue->acl);
	if (!list_member(groups, makeString("")))
		ops[n++] = create_op(QC_EFFECT_GROUP_DROP, &drop, NULL);
	for (int i = 0; i < list_length(groups); i++)
	{
		const char *name = strVal(list_nth(groups, i));
		QcGroupCreate group = {.queue = queue->id, .group = QC_DEFAULT_GROUP + 1 + i, .start = QC_START_OLDEST,
			.name = {(const uint8_t *) name, (uint16) strlen(name)}};

		if (name[0] != '\0')
			ops[n++] = create_op(QC_EFFECT_GROUP_CREATE, &group, NULL);
	}
	return n;
}

void
qlog_create_at_once(QlogName name, QlogQueue *queue, List *groups, const List *definitions)
{
	MemoryContext context = AllocSetContextCreate(CurrentMemoryContext, "qlog creation", ALLOCSET_DEFAULT_SIZES);
	MemoryContext caller = MemoryContextSwitchTo(context);
	uint8		bytes[QC_OPTIONS_ENCODED_MAX];
	QcQueueCreate create = qlog_create_effect(name, queue, bytes);
	QcOp	   *ops = palloc((3 + list_length(groups) + list_length(definitions)) * sizeof(QcOp));
	size_t		nops = create_queue_ops(&create, queue, groups, ops);

	for (int i = 0; i < list_length(definitions); i++)
	{
		uint8		options[QC_OPTIONS_ENCODED_MAX];
		QcGroupAlter alter = qlog_group_alter_effect(queue->id, list_nth(definitions, i), options);

		ops[nops++] = create_op(QC_EFFECT_GROUP_ALTER, &alter, NULL);
	}
	qlog_heartbeat_await(&queue->options, false);
	qlog_log_make(queue->log);
	PG_TRY();
	{
		create_submit(ops, nops);
	}
	PG_CATCH();
	{
		qlog_log_abandon(queue->log);
		PG_RE_THROW();
	}
	PG_END_TRY();
	MemoryContextSwitchTo(caller);
	MemoryContextDelete(context);
}
