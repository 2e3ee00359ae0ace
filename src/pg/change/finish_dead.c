/*
 * finish_dead.c
 *		Checking the requests that make dead letters, and staging their letters (finish_dead.h).
 */
#include "pg/change/finish_dead.h"

#include "miscadmin.h"
#include "utils/builtins.h"

#include "pg/catalog/lookup.h"
#include "pg/catalog/partition.h"
#include "pg/answer/dead_letter.h"
#include "pg/shared/shmem.h"
#include "pg/xact/stage_finish.h"

/* Raise 55000 unless the group could keep this copy as a dead letter. */
static void
dead_check(const QlogQueue *queue, QlogName name, const QlogCopy *copy, uint64 group)
{
	const char *detail;
	const char *hint;

	if (copy->loc.partition == 0)
	{
		detail = "The transaction that has pushed it has not committed yet.";
		hint = "Commit the push first, or delete the message.";
	}
	else if (copy->side == QC_SIDE_DELAY)
	{
		detail = "A delayed message has not entered its partition yet.";
		hint = "Delete the message instead.";
	}
	else if (group == QC_NO_GROUP)
	{
		detail = "A dead letter belongs to a consumer group, and the queue has none.";
		hint = "Delete the message instead.";
	}
	else if (queue->options.value[QC_OPT_DEAD_LETTERS] == 0)
	{
		detail = "Its queue keeps no dead letters.";
		hint = psprintf("Delete the message, or first call queue_set(%s, 'dead_letters', 'on').", quote_literal_cstr(pnstrdup(name.text, name.len)));
	}
	else
		return;
	ereport(ERROR,
			(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
			 errmsg("cannot make a dead letter of this message"),
			 errdetail_internal("%s", detail),
			 errhint("%s", hint)));
}

/*
 * Return a group's side queue, or 0. `name` gets the queue's name without any rename of this transaction, by which the side
 * queue is locked. Raises 40001 if the queue or the group is gone. Takes the state lock, shared.
 */
static uint64
dead_find_side(uint64 queue_id, uint64 group_id, char name[QLOG_NAME_MAX], uint16 *name_len)
{
	const QcQueue *queue;
	const QcGroup *group;
	uint64		side = 0;
	bool		is_live;

	qlog_lock_state_shared();
	queue = qc_queue_by_id(qlog_state, queue_id);
	group = queue == NULL || queue->state != QC_QUEUE_LIVE ? NULL : qc_group_by_id(qlog_state, queue, group_id);
	if ((is_live = group != NULL && group->state == QC_GROUP_LIVE))
	{
		side = group->dead_partition;
		*name_len = queue->name_len;
		memcpy(name, qc_name_at(qlog_state, queue->name), queue->name_len);
	}
	qlog_unlock_state();
	if (!is_live)
		ereport(ERROR,
				(errcode(ERRCODE_T_R_SERIALIZATION_FAILURE),
				 errmsg("could not make a dead letter, because its consumer group has changed"),
				 errhint("Retry the transaction.")));
	return side;
}

/* PRE_COMMIT could not create the side queue: a seek or a drop that waits for this transaction holds the locks for that. */
void
qlog_finish_dead_prepare(const QlogQueue *queue, QlogName name, const QlogCopy *copy, uint64 group)
{
	char		stored_name[QLOG_NAME_MAX];
	uint16		len;
	uint64		side;

	dead_check(queue, name, copy, group);

	/* The second call fails if another transaction has renamed the queue since the first. */
	do
	{
		CHECK_FOR_INTERRUPTS();
		(void) dead_find_side(queue->id, group, stored_name, &len);
	} while (!qlog_dead_side(MyDatabaseId, queue->id, (QlogName) {stored_name, len}, group, true, &side));
}

/* Copy the name of a partition that has a locked message. Takes the state lock, shared. */
static QlogName
dead_partition_name(uint64 id, char name[QLOG_NAME_MAX])
{
	const QcPartition *partition;
	uint16		len = 0;

	qlog_lock_state_shared();
	if ((partition = qc_resident_by_id(qlog_state, id)) != NULL)
	{
		len = partition->name_len;
		memcpy(name, qc_name_at(qlog_state, partition->name), len);
	}
	qlog_unlock_state();
	return (QlogName) {name, len};
}

/* Stage the letter of a request, unless a later request has overridden it. */
static void
dead_stage_letter(const QlogQueue *queue, const QlogFinish *request)
{
	QlogTarget	side = {.queue = queue->id, .log = queue->log, .level = qlog_queue_level(queue)};
	QcDead		dead = {.group = QC_NO_GROUP, .partition = request->partition, .position = request->position, .cause = QC_DEAD_REJECTED};
	QcStr		reason = {0};
	const QlogHolder *holder;
	QlogCopy	copy;
	QcMessage	message;
	int64		created_at;
	int64		due;
	char		name[QLOG_NAME_MAX];
	uint16		len;

	Assert(request->dies);
	if (qlog_stage_find_finish(queue->id, request->id, request->partition, request->position, request->group) != request)
		return;
	qlog_copy_init(&copy, queue->id, request->partition, request->position, request->id);

	/*
	 * The group may have been dropped, and a replaced message ends with its lease although it is
	 * locked.
	 */
	if (!qlog_copy_look(&copy) || (holder = qlog_copy_holder(&copy, request->group)) == NULL)
		return;
	if (qlog_copy_fate(queue->id, request->id, &copy.loc, holder, qlog_stage_finishes(), &due) == QLOG_ENDED)
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("cannot make a dead letter of a message that the transaction also acknowledges"),
				 errhint("A job gives up with queue_reject(), with Reject in a runner, or with SQLSTATE QL005 in a handler.")));
	dead.attempt = holder->attempt;
	dead.side = side.partition = dead_find_side(queue->id, request->group, name, &len);
	Assert(dead.side != 0);
	if (holder->failure.cause != 0)
		reason = qlog_failure_text(holder->failure);
	qlog_fetch(&copy.loc, &message, &created_at);
	qlog_dead_frame(&message, &dead, dead_partition_name(request->partition, name), reason);
	qlog_stage_letter(&dead, &side, &message);
}

void
qlog_finish_dead_stage(void)
{
	for (const QlogFinish *request = qlog_stage.finishes; request < qlog_stage.finishes + qlog_stage.nfinishes; request++)
	{
		QlogQueue	queue;

		CHECK_FOR_INTERRUPTS();

		/* The queue is locked, so it is missing only if this transaction drops it. */
		if (request->dies && qlog_queue_by_id(request->queue, &queue))
			dead_stage_letter(&queue, request);
	}
}
