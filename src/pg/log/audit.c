/*
 * audit.c
 *		The lines in the server log for a committed purge, seek or drop (audit.h).
 */
#include "pg/log/audit.h"

#include "commands/dbcommands.h"
#include "miscadmin.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"

#include "pg/capture/flights.h"
#include "pg/shared/shmem.h"

#include "core/delivery/standing.h"
#include "core/delivery/view.h"

#define ACTION_SIZE 1024		/* holds three names and two numbers */

typedef enum AuditKind
{
	AUDIT_PURGE,
	AUDIT_PURGE_DEAD,
	AUDIT_SEEK,
	AUDIT_UNSUBSCRIBE,
	AUDIT_DROP
} AuditKind;

/* One line. Its texts are made at the call, since the catalog cannot be read after the commit. */
typedef struct Audit
{
	AuditKind	kind;
	SubTransactionId subtransaction;
	uint64		queue;
	const char *group;			/* NULL if it concerns the whole queue */
	const char *partition;		/* of a purge, in words; NULL for the whole queue */
	const char *role;
	const char *object;			/* the group or partition, the queue and the database in words */
	const char *target;			/* of a seek */
	uint64		messages;		/* that are removed; of a seek: the lag before it */
	uint64		letters;
	bool		has_rows;		/* the history names each of these */
	uint64		counter;		/* of a purge: the queue's, when it was last read */
} Audit;

/* The lines of the current transaction and the name of its session's role, in TopTransactionContext. */
static List *audits;
static const char *session_role;

/*
 * Remember a line for the server log, which is written if the transaction commits. `model` has the
 * kind of action, the queue and the details. `group` is the consumer group that it concerns, or
 * NULL.
 *
 * All names are looked up now, because the catalog cannot be read after the commit. Takes the
 * state lock, shared.
 */
static void
audit_add(Audit model, const QlogName *group)
{
	const QcQueue *queue;
	char		name[QLOG_NAME_MAX + 1];
	Oid			database = InvalidOid;
	const char *database_name;
	MemoryContext caller;
	Audit	   *audit;

	/*
	 * Get the queue's name. A queue that this transaction creates is not found, and gets no line.
	 */
	qlog_lock_state_shared();
	queue = qc_queue_by_id(qlog_state, model.queue);
	if (queue != NULL)
	{
		database = queue->database;
		memcpy(name, qc_name_at(qlog_state, queue->name), queue->name_len);
		name[queue->name_len] = '\0';
	}
	qlog_unlock_state();
	if (!OidIsValid(database))
		return;
	database_name = get_database_name(database);

	/* Copy the model and its strings into memory that lasts until the end of the transaction. */
	caller = MemoryContextSwitchTo(TopTransactionContext);
	audit = palloc(sizeof(Audit));
	*audit = model;
	audit->subtransaction = GetCurrentSubTransactionId();
	audit->role = GetUserNameFromId(GetUserId(), true);
	audit->target = model.target == NULL ? NULL : pstrdup(model.target);
	audit->group = group == NULL ? NULL : pnstrdup(group->text, group->len);

	/* Describe the object: the queue, with the group or the partition in front of it. */
	audit->object = psprintf("queue \"%s\" in database \"%s\"", name, database_name != NULL ? database_name : "?");
	if (group != NULL)
		audit->object = psprintf("consumer group \"%s\" of %s", audit->group, audit->object);
	if (model.partition != NULL)
	{
		audit->partition = pstrdup(model.partition);
		audit->object = psprintf("%s of %s", audit->partition, audit->object);
	}

	/* The session's role is the same for all lines, so it is looked up for the first only. */
	if (audits == NIL)
		session_role = GetUserNameFromId(GetSessionUserId(), true);
	audits = lappend(audits, audit);
	MemoryContextSwitchTo(caller);
}

/*
 * Return this transaction's last log line for a purge of the queue, or NULL. It covers the earlier
 * purges too.
 */
static Audit *
audit_find_purge(uint64 queue)
{
	for (int i = list_length(audits) - 1; i >= 0; i--)
	{
		Audit	   *audit = list_nth(audits, i);

		if (audit->kind == AUDIT_PURGE && audit->queue == queue)
			return audit;
	}
	return NULL;
}

/*
 * Have a purge of one partition, or of the whole queue if `partition` is NULL, written to the
 * server log at commit.
 *
 * Only the last line for each queue is written, so it must cover the transaction's earlier purges.
 * Its scope widens from one partition to "several partitions" to the whole queue. A wider scope
 * gets a new line, so that a rollback to a savepoint restores the earlier one.
 */
void
qlog_audit_purge(uint64 queue, const QlogName *partition)
{
	const Audit *last = audit_find_purge(queue);
	const char *scope = partition == NULL ? NULL : psprintf("partition \"%.*s\"", (int) partition->len, partition->text);

	if (last != NULL)
	{
		/* A line for the whole queue covers this purge already. */
		if (last->partition == NULL)
			return;

		/* So does one for the same partition, or for several. */
		if (scope != NULL)
		{
			if (strcmp(scope, last->partition) != 0)
				scope = "several partitions";
			if (strcmp(scope, last->partition) == 0)
				return;
		}
	}
	audit_add((Audit) {.kind = AUDIT_PURGE, .queue = queue, .partition = scope}, NULL);
}

/* Have a purge of a group's dead letters written to the server log at commit. */
void
qlog_audit_purge_dead(uint64 queue, QlogName group, uint64 letters, bool has_rows)
{
	audit_add((Audit) {.kind = AUDIT_PURGE_DEAD, .queue = queue, .letters = letters, .has_rows = has_rows}, &group);
}

/* Have a group's seek written to the server log at commit. `target` describes its new position. */
void
qlog_audit_seek(uint64 queue, QlogName group, const char *target)
{
	audit_add((Audit) {.kind = AUDIT_SEEK, .queue = queue, .target = target}, &group);
}

/* Have the drop of a consumer group written to the server log at commit. */
void
qlog_audit_unsubscribe(uint64 queue, QlogName group)
{
	audit_add((Audit) {.kind = AUDIT_UNSUBSCRIBE, .queue = queue}, &group);
}

/* Have the drop of a queue written to the server log at commit. */
void
qlog_audit_drop(uint64 queue)
{
	audit_add((Audit) {.kind = AUDIT_DROP, .queue = queue}, NULL);
}

/*
 * Count the messages that a commit purges, for its lines in the server log. This is called twice
 * under one hold of the state lock: with `applied` false before the plan takes effect, and with
 * `applied` true afterwards. The count is the rise of each queue's counter of purged messages
 * between the two calls.
 */
void
qlog_audit_note_purges(const QcPlan *plan, bool applied)
{
	if (audits == NIL)
		return;
	for (uint32 i = 0; i < plan->neffects; i++)
	{
		Audit	   *audit;
		const QcQueue *queue;

		if (plan->effects[i].kind != QC_EFFECT_PURGE)
			continue;
		audit = audit_find_purge(plan->effects[i].u.purge.queue);
		if (audit == NULL)
			continue;
		queue = qc_queue_by_id(qlog_state, audit->queue);
		if (queue == NULL)
			continue;

		if (applied)
			audit->messages += queue->removed[QC_REMOVAL_PURGE] - audit->counter;
		audit->counter = queue->removed[QC_REMOVAL_PURGE];
	}
}

/*
 * Return the consumer group that a log line names, or NULL if that group or its queue does not
 * exist now. The caller holds the state lock.
 */
static const QcGroup *
audit_group(const Audit *audit)
{
	const QcQueue *queue = qc_queue_by_id(qlog_state, audit->queue);

	return queue == NULL ? NULL : qc_group_by_name(qlog_state, queue, audit->group, strlen(audit->group));
}

/*
 * Just before a drop, an unsubscribe or a seek takes effect, store the numbers of unfinished
 * messages and dead letters of its queue or group in *audit. Purges are counted elsewhere. Takes
 * the state lock, shared.
 */
static void
audit_count_before(Audit *audit)
{
	qlog_lock_state_shared();
	if (audit->kind == AUDIT_DROP)
	{
		const QcQueue *queue = qc_queue_by_id(qlog_state, audit->queue);

		if (queue != NULL)
		{
			audit->messages = qc_view_depth(qlog_state, queue) + queue->delayed;
			audit->letters = queue->dead;
		}
	}
	else if (audit->kind == AUDIT_SEEK || audit->kind == AUDIT_UNSUBSCRIBE)
	{
		const QcGroup *group = audit_group(audit);

		if (group != NULL)
		{
			const QcPartition *dead_letters = qc_resident_by_id(qlog_state, group->dead_partition);

			audit->messages = qc_group_lag(group);
			audit->letters = dead_letters == NULL ? 0 : dead_letters->visible;
		}
	}
	qlog_unlock_state();
}

/*
 * Write the log text of a seek into `action`. Until the group has found its position in all
 * partitions, its new lag is only an upper bound. Takes the state lock, shared.
 */
static void
audit_describe_seek(const Audit *audit, char action[ACTION_SIZE])
{
	const QcGroup *group;
	uint64		lag;
	bool		is_bound;

	qlog_lock_state_shared();
	group = audit_group(audit);
	lag = group == NULL ? 0 : qc_group_lag(group);
	is_bound = group != NULL && qc_group_estimates(group) && group->unscanned > 0;
	qlog_unlock_state();
	snprintf(action, ACTION_SIZE, "moved %s to %s: " UINT64_FORMAT " unfinished messages before, %s" UINT64_FORMAT " now",
			 audit->object, audit->target, audit->messages, is_bound ? "at most " : "", lag);
}

/*
 * Write the text of a log line into `action`. Nothing is allocated here, because no error may
 * follow the commit.
 */
static void
audit_describe(const Audit *audit, char action[ACTION_SIZE])
{
	if (audit->kind == AUDIT_SEEK)
		audit_describe_seek(audit, action);
	else if (audit->kind == AUDIT_PURGE)
		snprintf(action, ACTION_SIZE, "purged %s: " UINT64_FORMAT " unfinished messages", audit->object, audit->messages);
	else if (audit->kind == AUDIT_PURGE_DEAD)
		snprintf(action, ACTION_SIZE, "purged %s: " UINT64_FORMAT " dead letters", audit->object, audit->letters);
	else
		snprintf(action, ACTION_SIZE, "dropped %s: " UINT64_FORMAT " unfinished messages, " UINT64_FORMAT " dead letters",
				 audit->object, audit->messages, audit->letters);
}

/* Tell the history of jobs that have gone without rows. How many a seek has removed is not known. */
static void
audit_capture(const Audit *audit)
{
	QcStr		group = {(const uint8 *) audit->group, audit->group == NULL ? 0 : (uint16) strlen(audit->group)};

	if (audit->kind == AUDIT_SEEK)
		qlog_capture_removal_in(QC_PAST_SEEK, audit->queue, group, 0);
	else if (audit->kind != AUDIT_DROP && !audit->has_rows && audit->messages + audit->letters > 0)
		qlog_capture_removal_in(QC_PAST_PURGE, audit->queue, group, audit->messages + audit->letters);
}

/* At commit, count the messages that the drops and seeks concern, before these take effect. */
void
qlog_audit_before_event(XactEvent event)
{
	for (int i = 0; event == XACT_EVENT_COMMIT && i < list_length(audits); i++)
		audit_count_before(list_nth(audits, i));
}

/*
 * At commit, write the transaction's lines to the server log. Forget them at any end of the
 * transaction.
 */
void
qlog_audit_after_event(XactEvent event)
{
	for (int i = 0; event == XACT_EVENT_COMMIT && i < list_length(audits); i++)
	{
		const Audit *audit = list_nth(audits, i);
		char		action[ACTION_SIZE];

		/* Of a queue's purges only the last line is written, because it covers the earlier ones. */
		if (audit->kind == AUDIT_PURGE && audit != audit_find_purge(audit->queue))
			continue;
		audit_capture(audit);
		audit_describe(audit, action);
		ereport(LOG_SERVER_ONLY,
				(errmsg("role \"%s\" %s", audit->role, action),
				 errdetail("The transaction was %u, in a session of role \"%s\".", GetTopTransactionIdIfAny(), session_role),
				 errhidestmt(true), errhidecontext(true)));
	}
	if (event == XACT_EVENT_COMMIT || event == XACT_EVENT_ABORT || event == XACT_EVENT_PREPARE)
		audits = NIL;
}

/*
 * Forget the log lines of a subtransaction that aborts. Subtransactions are numbered as they
 * begin, so those inside this one have higher numbers.
 */
void
qlog_audit_roll_back(SubTransactionId subtransaction)
{
	while (audits != NIL && ((const Audit *) llast(audits))->subtransaction >= subtransaction)
		audits = list_delete_last(audits);
}
