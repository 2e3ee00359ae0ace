/*
 * replace.c
 *		Bringing a queue to rest and staging its successor, at PRE_COMMIT (see replace.h).
 *
 * The transaction has altered the queue, so it holds a lock on the name that keeps the queue from
 * being dropped or altered by others.
 */
#include "pg/replace/replace.h"

#include "postgres.h"

#include "miscadmin.h"
#include "storage/proc.h"
#include "utils/memutils.h"

#include "pg/base/ceiling.h"
#include "pg/base/pause.h"
#include "pg/base/times.h"
#include "pg/catalog/alter.h"
#include "pg/catalog/definition.h"
#include "pg/catalog/group_definition.h"
#include "pg/xact/chains.h"
#include "pg/xact/xact_leases.h"
#include "pg/replace/copy.h"
#include "pg/replace/copy_batch.h"
#include "pg/read/fetch.h"
#include "pg/group/group.h"
#include "pg/shared/shmem.h"

#include "core/state/succession.h"

#define POLL_MS		10			/* between two looks at a busy queue */
#define GRACE_MS	50			/* for short transactions that have pushed to commit */
#define RETRY_LIMIT_MAX 1000000
#define SLACK_US	(5 * QC_SECOND) /* for an expired lease to be released */

/* A queue that the committing transaction replaces. */
typedef struct Replacement
{
	struct Replacement *next;
	QlogChange	change;			/* the old ids with the new definition */
	QlogName	name;
	QlogQueue	successor;
	bool		is_for_restore;
	bool		discards;		/* nothing is copied */
} Replacement;

/* The facts about the committed queue that a replacement needs, as of one hold of the lock. */
typedef struct Survey
{
	QcQueue		queue;			/* a copy; all zero if there is no such queue */
	uint64		leased;			/* messages */
	uint64		lag;			/* of all groups together */
	bool		has_default_group;
	uint64		timed_group;	/* a group that starts at a time, or QC_NO_GROUP */
	uint32		nsides;
	uint64		sides[QC_GROUPS_MAX];	/* for dead letters */
} Survey;

/* The replacements of the current transaction, in qlog_stage_context(). */
static Replacement *replacements;

/* The successors that get only named groups, as QlogQueues in that context. */
static List *without_default;

/* The staged operations by their queue, as of the transaction's first replacement. */
static QlogChains ops_by_queue;

/*
 * Return the newest staged operation that may be one of this queue, or QLOG_CHAIN_END. One index serves all
 * replacements: no savepoint can roll back at PRE_COMMIT, and none of them stages anything for the queue of another.
 */
static uint32
replace_newest_op(uint64 queue)
{
	if (ops_by_queue.count == 0)
	{
		for (uint32 i = 0; i < qlog_stage.nops; i++)
			qlog_chains_add(&ops_by_queue, i, qlog_chains_hash_id(qlog_stage_op(i)->queue));
	}

	/* The transaction has altered each queue that it replaces, so there is an operation. */
	return qlog_chains_newest(&ops_by_queue, ops_by_queue.count, qlog_chains_hash_id(queue));
}

/* Inside ereport(): say what has failed. */
static int
replace_errmsg(const Replacement *r)
{
	if (r->is_for_restore)
		return errmsg("could not restore the messages of queue \"%.*s\"", QLOG_NAME(r->name));
	return errmsg("could not switch on the replication of queue \"%.*s\"", QLOG_NAME(r->name));
}

/* Look at a queue. Takes the state lock in shared mode. */
static Survey
replace_survey(uint64 id)
{
	Survey		survey = {.timed_group = QC_NO_GROUP};
	const QcQueue *queue;

	qlog_lock_state_shared();
	queue = qc_queue_by_id(qlog_state, id);
	if (queue != NULL)
		survey.queue = *queue;
	for (const QcGroup *group = QC_AT(qlog_state, QcGroup, survey.queue.groups); group != NULL;
		 group = QC_AT(qlog_state, QcGroup, group->next))
	{
		if (group->state != QC_GROUP_LIVE)
			continue;
		survey.leased += group->nleased;
		survey.lag += qc_group_lag(group);
		survey.has_default_group |= group->name_len == 0;
		if (group->start == QC_START_TIME)
			survey.timed_group = group->id;
		if (group->dead_partition != 0)
			survey.sides[survey.nsides++] = group->dead_partition;
	}
	qlog_unlock_state();
	return survey;
}

/* Move the queue to a stage of its handover, and make all sessions check their cached names. */
static void
replace_set_stage(const Replacement *r, QcHandover stage)
{
	qlog_lock_state();
	qc_handover_set(qlog_state, qc_queue_by_id(qlog_state, r->change.queue.id), stage);
	qlog_unlock_state();
	pg_atomic_fetch_add_u32(&qlog_shared->catalog_generation, 1);
}

/*
 * Wait until the queue has no leases and, if it is frozen, no pushes that are committing. The
 * deadlock detector cannot see this wait, so it always has a limit: lock_timeout if that is set,
 * and otherwise the time in which an ordinary lease expires.
 */
static void
replace_await_rest(const Replacement *r)
{
	int64		begun = qlog_monotonic();

	for (;;)
	{
		Survey		now = replace_survey(r->change.queue.id);
		int64		limit = LockTimeout > 0 ? LockTimeout * INT64CONST(1000) :
			now.queue.options.value[QC_OPT_LEASE] + SLACK_US;
		bool		in_commit = now.queue.pins > 0 || now.queue.unsettled_bytes > 0;

		if (now.queue.damaged)
			qlog_refuse_damaged(r->name, now.queue.log_id, now.queue.damage_file, now.queue.damage_position);
		if (now.leased == 0 && !(in_commit && now.queue.handover == QC_HANDOVER_FROZEN))
			return;
		if (qlog_monotonic() - begun > limit)
			ereport(ERROR,
					(errcode(ERRCODE_LOCK_NOT_AVAILABLE),
					 replace_errmsg(r),
					 now.leased > 0 ? errdetail("Consumers still hold messages of the queue.") :
					 errdetail("A push to the queue is still committing."),
					 errhint("Try again, or set lock_timeout to wait longer. The view qlog_leases shows the consumers.")));
		qlog_pause(POLL_MS, QLOG_PAUSE_INTERRUPTIBLE, QLOG_WAIT_EVENT("QlogQueueIdle"));
	}
}

/*
 * Raise 25001 if the transaction has queue work other than alters, and changes to the definitions
 * of other queues. Work on the old queue would be lost, and the rest would hold up its consumers
 * during the copy.
 */
static void
replace_check_alone(const Replacement *r)
{
	bool		alone = qlog_xact_leases_count() == 0;

	for (uint32 i = 0; i < qlog_stage.nops && alone; i++)
	{
		const QlogStaged *staged = qlog_stage_op(i);

		alone = staged->effect == QC_EFFECT_QUEUE_ALTER ||
			(staged->op.kind == QC_OP_EFFECT && staged->queue != 0 && staged->queue != r->change.queue.id);
	}
	if (!alone)
		ereport(ERROR,
				(errcode(ERRCODE_ACTIVE_SQL_TRANSACTION),
				 replace_errmsg(r),
				 errdetail("The transaction also works on messages, or on the consumer groups of this queue."),
				 errhint("Change the option in a transaction of its own.")));
}

/*
 * Keep everybody else from changing a drained queue. The locks wait for transactions that change
 * its groups, purge it or take its dead letters. Groups that start at a time are placed now,
 * because the copied records will have other times.
 */
static void
replace_freeze(const Replacement *r)
{
	uint64		id = r->change.queue.id;
	Survey		survey;

	qlog_lock_name(r->name, ExclusiveLock);
	qlog_lock_queue(&r->change.queue);
	survey = replace_survey(id);
	for (uint32 i = 0; i < survey.nsides; i++)
		qlog_lock_side(survey.sides[i]);
	replace_set_stage(r, QC_HANDOVER_CLOSING);

	/* A restore may have thousands of queues, and expects no pushes. */
	if (!r->is_for_restore)
		qlog_pause(GRACE_MS, QLOG_PAUSE_INTERRUPTIBLE, QLOG_WAIT_EVENT("QlogQueueIdle"));
	replace_set_stage(r, QC_HANDOVER_FROZEN);
	replace_await_rest(r);
	for (; survey.timed_group != QC_NO_GROUP; survey = replace_survey(id))
	{
		CHECK_FOR_INTERRUPTS();
		if (!qlog_group_look_ahead(id, survey.timed_group))
			ereport(ERROR,
					(errcode(ERRCODE_OUT_OF_MEMORY),
					 replace_errmsg(r),
					 errdetail("qlog.state_memory is full."),
					 errhint("Raise qlog.state_memory.%s", qlog_ceiling_reminder())));
	}
}

/* The copy makes the successor's groups later, but its stored row needs their names and definitions now. */
static void
replace_note_groups(const Replacement *r, List *groups, const List *definitions)
{
	qlog_stage_group(QLOG_GROUP_DROPPED, r->successor.id, QC_DEFAULT_GROUP, true, (QlogName) {"", 0});
	for (int i = 0; i < list_length(groups); i++)
	{
		const char *name = strVal(list_nth(groups, i));

		qlog_stage_group(QLOG_GROUP_CREATED, r->successor.id, 0, true, (QlogName) {name, (uint16) strlen(name)});
	}
	for (int i = 0; i < list_length(definitions); i++)
		qlog_group_definition_note(r->successor.id, 0, true, list_nth(definitions, i));
}

/* Return the options of the successor. It goes on with the history of the old queue, which lacks the past of restored jobs. */
static QcOptions
replace_inherit_history(const Replacement *r)
{
	const QlogQueue *old = &r->change.queue;
	QcOptions	options = old->options;

	if (!old->own)
		qc_options_assign(&options, QC_OPT_HISTORY_OF, (int64) qc_options_past_id(&options, old->id));
	if (r->is_for_restore || (!old->own && replace_survey(old->id).queue.options.value[QC_OPT_HISTORY] == 0))
		qc_options_assign(&options, QC_OPT_HISTORY_SINCE, qlog_now());
	return options;
}

/* Withdraw the queue's alters, and stage its drop and a successor that has the new definition. */
static void
replace_stage(Replacement *r, List *groups)
{
	const QlogQueue *old = &r->change.queue;
	QcOptions	inherited = replace_inherit_history(r);
	QcOptions	options = inherited;
	List	   *definitions = qlog_group_definitions(old->id);

	for (uint32 i = replace_newest_op(old->id); i != QLOG_CHAIN_END; i = qlog_chains_previous(&ops_by_queue, i))
		if (qlog_stage_op(i)->queue == old->id)
			qlog_stage_edit(i)->superseded = true;
	qlog_drop_queue(old, r->name);

	/* After queue_reset the option is not set, and qlog.default_replication must not fill it in. */
	options.set |= QC_OPTION_BIT(QC_OPT_REPLICATION);

	/*
	 * Give the successor a retry limit until the alter below commits. Without a limit, a numbered
	 * queue would make its inherited retries due at once.
	 */
	if (options.value[QC_OPT_NUMBERED] != 0 && options.value[QC_OPT_RETRY_LIMIT] < 0)
		options.value[QC_OPT_RETRY_LIMIT] = RETRY_LIMIT_MAX;
	qlog_create_queue(r->name, &options);
	qlog_queue_require(r->name, &r->successor);
	r->successor.owner = old->owner;
	r->successor.flags = old->flags;
	r->successor.acl = old->acl;
	r->successor.options = inherited;
	qlog_alter_stage(&r->successor, r->name);

	/* Without any group, the messages are what the default group leaves behind at the commit. */
	if (groups == NIL)
	{
		QcGroupDrop drop = {.queue = r->successor.id, .group = QC_DEFAULT_GROUP};

		qlog_stage_effect(drop.queue, QC_EFFECT_GROUP_DROP, &drop);
	}
	else if (!list_member(groups, makeString("")))
	{
		MemoryContext caller = MemoryContextSwitchTo(qlog_stage_context());

		without_default = lappend(without_default, &r->successor);
		MemoryContextSwitchTo(caller);
	}
	replace_note_groups(r, groups, definitions);
}

/* A queue that this transaction creates needs no copy: its staged creation gets the final value. */
static void
replace_amend_creation(const QlogQueue *queue)
{
	QlogStaged *staged;
	uint32		number = 0;
	uint8		encoded[QC_OPTIONS_ENCODED_MAX];
	QcEffect	effect;
	QcQueueCreate *create = &effect.u.queue_create;
	QcReader	r;
	QcWriter	w;

	while (qlog_stage_op(number)->queue != queue->id)
		number++;
	staged = qlog_stage_edit(number);
	qc_reader_init(&r, staged->op.effect, staged->op.effect_len);
	if (qc_effect_get(&r, &effect, NULL) != QC_OK || effect.kind != QC_EFFECT_QUEUE_CREATE)
		elog(ERROR, "the first operation on a new queue is not its creation");
	qc_writer_init(&w, encoded, sizeof(encoded));
	qc_options_put(&w, &queue->options);
	create->options = (QcStr) {encoded, (uint16) w.len};
	staged->op.effect_len = qc_effect_size(effect.kind, create, 0);
	qc_writer_init(&w, MemoryContextAlloc(qlog_stage_context(), staged->op.effect_len), staged->op.effect_len);
	qc_effect_put(&w, effect.kind, create, 0);
	staged->op.effect = w.buf;
}

static bool
replace_is_none(const QcOptions *options)
{
	return options->value[QC_OPT_REPLICATION] == QC_REPLICATION_NONE;
}

/* Collect the queues whose replication the transaction switches on. Only the last change counts. */
static void
replace_collect(void)
{
	for (uint32 i = 0; i < qlog_stage.nchanges; i++)
	{
		const QlogChange *change = &qlog_stage.changes[i];
		Replacement *r;
		Survey		committed;

		if (change->kind == QLOG_CHANGE_CREATED && replace_is_none(&change->queue.options))
		{
			const QlogChange *last = qlog_stage_find_queue_id(change->queue.id);

			if (!replace_is_none(&last->queue.options))
				replace_amend_creation(&last->queue);
		}
		if (change->kind != QLOG_CHANGE_ALTERED || replace_is_none(&change->queue.options))
			continue;
		committed = replace_survey(change->queue.id);
		if (!replace_is_none(&committed.queue.options) || qlog_stage_find_queue_id(change->queue.id) != change)
			continue;
		r = MemoryContextAllocZero(qlog_stage_context(), sizeof(Replacement));
		r->change = *change;
		r->name = (QlogName) {r->change.name, change->name_len};
		r->next = replacements;
		replacements = r;
		replace_check_alone(r);
	}
}

/*
 * Before the transaction's entry is planned: bring the queues to rest. All are drained before any
 * is frozen, because the consumer of one may have to push to another.
 */
void
qlog_replace_stage(void)
{
	Assert(replacements == NULL);
	replace_collect();
	for (Replacement *r = replacements; r != NULL; r = r->next)
		replace_set_stage(r, QC_HANDOVER_DRAINING);
	for (Replacement *r = replacements; r != NULL; r = r->next)
		replace_await_rest(r);
	for (Replacement *r = replacements; r != NULL; r = r->next)
	{
		replace_freeze(r);
		replace_stage(r, qlog_definition_groups(&r->change.queue));
	}
}

/* Has the transaction staged work on this queue that its successor would lack? The definition and the counter go along. */
static bool
replace_would_lose_work(const QlogQueue *queue, bool discards)
{
	for (uint32 i = replace_newest_op(queue->id); i != QLOG_CHAIN_END; i = qlog_chains_previous(&ops_by_queue, i))
	{
		const QlogStaged *staged = qlog_stage_op(i);

		if (staged->queue != queue->id)
			continue;
		if (staged->op.kind != QC_OP_EFFECT)
			return true;

		/*
		 * A queue that this transaction has created has no messages that a seek or a purge could
		 * concern.
		 */
		if (!queue->own && !discards && staged->effect != QC_EFFECT_QUEUE_ALTER && staged->effect != QC_EFFECT_GROUP_CREATE &&
			staged->effect != QC_EFFECT_GROUP_ALTER && staged->effect != QC_EFFECT_NUMBER)
			return true;
	}
	return false;
}

const char *
qlog_replace_obstacle(const QlogQueue *queue, List *groups)
{
	Survey		now = replace_survey(queue->id);

	/* Without a group, all messages wait for the first one. */
	uint64		waiting = now.queue.ngroups == 0 ? now.queue.visible : now.lag;

	if (waiting + now.queue.delayed + now.queue.dead > 0)
		return "The queue has unfinished messages or dead letters.";
	if (now.queue.damaged)
		return "The queue is damaged.";
	if (!queue->own && !now.has_default_group && list_member(groups, makeString("")))
		return "The queue lacks the default consumer group.";
	return NULL;
}

const char *
qlog_replace_for_restore(const QlogQueue *queue, QlogName name, List *groups, bool discards, QlogQueue *successor)
{
	Replacement *r = MemoryContextAlloc(qlog_stage_context(), sizeof(Replacement));
	const char *obstacle;

	*r = (Replacement) {.change.queue = *queue, .next = replacements, .name = name, .is_for_restore = true, .discards = discards};
	if (replace_would_lose_work(queue, discards))
		return "The restoring transaction has other work on the queue.";
	if (!queue->own)
	{
		replacements = r;
		replace_set_stage(r, QC_HANDOVER_DRAINING);
	}
	obstacle = discards ? NULL : qlog_replace_obstacle(queue, groups);

	/* Look again once the queue is frozen, because a push may commit until then. */
	if (obstacle == NULL && !queue->own)
	{
		replace_freeze(r);
		obstacle = discards ? NULL : qlog_replace_obstacle(queue, groups);
	}
	if (obstacle == NULL)
	{
		replace_stage(r, list_concat_unique(qlog_definition_groups(queue), groups));
		*successor = r->successor;
	}
	else if (!queue->own)
	{
		replacements = r->next;
		replace_set_stage(r, QC_HANDOVER_NONE);
	}
	return obstacle;
}

static void
replace_note_successor(const Replacement *r, uint64 successor)
{
	qlog_lock_state();
	qc_succession_note(qlog_state, r->change.queue.id, successor);
	qlog_unlock_state();
}

/* Drop the group with which the successor was created. The named groups come before the commit, and may need its place. */
static void
replace_drop_default_group(const QlogQueue *successor)
{
	QlogCopyBatch *batch = qlog_copy_begin(successor);

	(void) qlog_copy_effect(batch, QC_EFFECT_GROUP_DROP, &(QcGroupDrop) {.queue = successor->id, .group = QC_DEFAULT_GROUP}, 0, 1);
	qlog_copy_submit(batch);
	MemoryContextDelete(batch->memory);
	pfree(batch);
}

void
qlog_replace_fill(void)
{
	for (int i = 0; i < list_length(without_default); i++)
		replace_drop_default_group(list_nth(without_default, i));
	for (Replacement *r = replacements; r != NULL; r = r->next)
	{
		if (!r->discards)
			qlog_copy_queue(&r->change.queue, &r->successor, r->name);
		replace_note_successor(r, r->successor.id);
	}
}

void
qlog_replace_end(bool committed)
{
	for (Replacement *r = committed ? NULL : replacements; r != NULL; r = r->next)
	{
		replace_note_successor(r, 0);
		replace_set_stage(r, QC_HANDOVER_NONE);
	}
	replacements = NULL;
	without_default = NIL;
	ops_by_queue = (QlogChains) {0};
}
