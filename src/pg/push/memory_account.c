/*
 * memory_account.c
 *		The state memory that the COMMIT of the staged pushes will take (memory_account.h).
 *
 * Pushes are "staged" as numbered operations in qlog_stage until COMMIT. Nothing is counted while
 * their worst case fits into the state memory, which is qlog's shared memory. Otherwise we open an
 * "account", with one "line" for what each operation needs, and with running sums of the lines.
 * After a rollback we subtract only the lines that it has undone, so a push costs the same in a
 * transaction of any size.
 */
#include "pg/push/memory_account.h"

#include "miscadmin.h"
#include "utils/memutils.h"

#include "pg/base/ceiling.h"
#include "pg/base/report.h"
#include "pg/base/settings.h"
#include "pg/shared/shmem.h"
#include "pg/xact/parts.h"
#include "pg/xact/stage_finish.h"

#include "core/checkpoint/evict.h"
#include "core/commit/forecast.h"
#include "core/state/share.h"

#define WORD_BITS 64

/* What one operation adds. */
typedef struct Line
{
	uint64		queue;
	uint64		partition;		/* of a push that is not delayed, otherwise 0 */
	uint32		delayed;		/* messages */
	uint16		bytes;			/* of a partition that is created, or that is first met here */
	bool		appends;		/* it is the first push to its partition in its entry */
} Line;

/* The sums for one queue. The first field is the key. */
typedef struct QueueSums
{
	uint64		id;
	uint32		ngroups;
	bool		own;			/* the transaction creates it */
	bool		dropped;
	int64		delayed;
	int64		resident;
	int64		created;
} QueueSums;

/* One bit for each of WORD_BITS partitions, which mostly have consecutive ids. The first field is the key. */
typedef struct Word
{
	uint64		number;
	uint64		bits;
} Word;

/* The lines of the transaction, and their sums. */
typedef struct QlogAccount
{
	QlogPaged	lines;
	uint32		nlines;
	QlogKeyed	queues;			/* of QueueSums */
	QlogKeyed	words;			/* of Word: the partitions that the lines have met */
	QcForecast	sums;			/* of all queues */
	uint32		nfinishes;		/* the deletes and catalog changes that all lines take into account */
	uint32		nchanges;
	bool		valid;			/* false during a change, which an error may cut short */
} QlogAccount;

/*
 * Find or add the transaction's sums for the queue with this id. The pointer is valid only until
 * the next access to account->queues, which may be paged out to a file (paged.h).
 */
static QueueSums *
account_queue(QlogAccount *account, uint64 id)
{
	QueueSums	sums = {.id = id};
	QueueSums  *found = qlog_keyed_edit(&account->queues, &id);
	const QlogChange *change;
	const QcQueue *queue;

	if (found != NULL)
		return found;

	/* The queue is new to the account. Note whether this transaction creates or drops it. */
	change = qlog_stage_find_queue_id(id);
	sums.own = change != NULL && change->queue.own;
	sums.dropped = change != NULL && change->kind == QLOG_CHANGE_DROPPED;

	/*
	 * The size of a partition depends on the number of consumer groups. Take the committed number,
	 * and adjust it by the transaction's own changes.
	 */
	qlog_lock_state_shared();
	queue = qc_queue_by_id(qlog_state, id);
	sums.ngroups = queue == NULL ? 1 : queue->ngroups;
	qlog_unlock_state();
	sums.ngroups = (uint32) Min(Max(sums.ngroups + qlog_stage_count_groups(id), 0), QC_GROUPS_MAX);
	qlog_keyed_add(&account->queues, &sums, sizeof(sums), sizeof(id));
	return qlog_keyed_edit(&account->queues, &id);
}

/*
 * Record whether the account has counted ("met") this partition, and return whether it had before.
 * Pass met = false only for a partition that has been counted.
 */
static bool
account_meet(QlogAccount *account, uint64 partition, bool met)
{
	uint64		number = partition / WORD_BITS;
	uint64		bit = UINT64CONST(1) << (partition % WORD_BITS);
	Word	   *word = qlog_keyed_edit(&account->words, &number);
	bool		before;

	/* The bitmap is sparse: a word is added when its first bit is set. */
	if (word == NULL)
	{
		Word		added = {.number = number, .bits = bit};

		qlog_keyed_add(&account->words, &added, sizeof(added), sizeof(added.number));
		return false;
	}
	before = (word->bits & bit) != 0;
	if (met)
		word->bits |= bit;
	else
		word->bits &= ~bit;
	return before;
}

/*
 * Return the account's line for the staged operation with this number. `change` says that the
 * caller will write to it.
 */
static Line *
account_line(QlogAccount *account, uint32 number, bool change)
{
	return qlog_paged_at(&account->lines, sizeof(Line), number, change);
}

/*
 * Does an earlier operation push to this partition within the same part of the commit? A large
 * transaction is logged in parts, which are assumed to have QLOG_PUSH_PART_WEIGHT operations each.
 */
static bool
account_part_has(QlogAccount *account, uint64 partition)
{
	/* Go back from the newest line to the start of the current part. */
	for (uint32 i = account->nlines; i % QLOG_PUSH_PART_WEIGHT > 0; i--)
	{
		if (account_line(account, i - 1, false)->partition == partition)
			return true;
	}
	return false;
}

/* Count the messages of an operation that the transaction has not deleted or replaced. */
static uint32
account_count_kept(uint32 number)
{
	MemoryContext context;
	MemoryContext caller;
	uint32		count;

	if (qlog_stage.nfinishes == 0)
		return qlog_stage_op(number)->op.count;
	context = AllocSetContextCreate(CurrentMemoryContext, "qlog kept messages", ALLOCSET_SMALL_SIZES);
	caller = MemoryContextSwitchTo(context);
	count = qlog_stage_read_kept(number).count;
	MemoryContextSwitchTo(caller);
	MemoryContextDelete(context);
	return count;
}

/*
 * Return the line for the first staged operation that the account has not counted: the memory that
 * it will need at commit. Only pushes and new partitions need any, and only if the transaction
 * does not drop their queue. A partition that is pushed to is marked as counted here.
 */
static Line
account_next_line(QlogAccount *account)
{
	QlogStaged	staged = *qlog_stage_op(account->nlines);
	Line		line = {0};
	QueueSums	queue;
	uint32		count;
	bool		met;

	/* Only pushes and the creations of partitions count. */
	if (!qlog_staged_adds(&staged))
		return line;
	queue = *account_queue(account, staged.queue);
	if (queue.dropped)
		return line;
	line.queue = staged.queue;

	/* An operation that is no push creates a partition. */
	if (staged.op.kind == QC_OP_EFFECT)
	{
		line.bytes = (uint16) qc_forecast_partition_bytes(staged.name_len, queue.ngroups);
		return line;
	}

	/*
	 * Delayed messages need memory for each message. A push whose messages are all deleted needs
	 * none.
	 */
	count = account_count_kept(account->nlines);
	if (count == 0 || staged.op.kind == QC_OP_DELAY)
	{
		line.delayed = count;
		return line;
	}
	line.partition = staged.op.partition;

	/*
	 * This is an ordinary push, whose partition must be in memory. Has that been counted? The
	 * default partition, which has no name, is always in memory, and the partitions of a new queue
	 * are counted where they are created.
	 */
	if (staged.name_len == 0 || queue.own)
		met = true;
	else
		met = account_meet(account, line.partition, true);

	/* A partition costs its memory once, and an append in each part of the transaction. */
	if (met)
		line.appends = !account_part_has(account, line.partition);
	else
	{
		line.bytes = (uint16) qc_forecast_partition_bytes(staged.name_len, queue.ngroups);
		line.appends = true;
	}
	return line;
}

/*
 * Add one line to the sums of the transaction and of the line's queue if `sign` is 1, or subtract
 * it if `sign` is -1.
 */
static void
account_book(QlogAccount *account, Line line, int64 sign)
{
	bool		needs_memory = line.bytes + line.delayed != 0;
	QueueSums  *queue = needs_memory ? account_queue(account, line.queue) : NULL;

	account->sums.appends += sign * line.appends;
	if (queue == NULL)
		return;
	if (line.partition != 0)
	{
		/* This is the first push to an existing partition, which must be in memory at commit. */
		queue->resident += sign * line.bytes;
		account->sums.partitions += sign;
		account->sums.resident += sign * line.bytes;
		if (sign < 0)
			(void) account_meet(account, line.partition, false);
	}
	else
	{
		/* These are delayed messages, or a new partition. */
		queue->delayed += sign * line.delayed;
		queue->created += sign * line.bytes;
		account->sums.delayed += sign * line.delayed;
		account->sums.created += sign * line.bytes;
	}
}

/*
 * Bring the account up to date with the staged operations. Returns the memory that the commit will
 * need, in total and for the queue of `target`, to which a message has just been pushed.
 */
static QcForecast
account_forecast(QlogAccount *account, const QlogTarget *target)
{
	QcForecast	forecast;
	const QueueSums *queue;

	/*
	 * Start from nothing if the account is new, the caller has invalidated it, or an error has
	 * interrupted its last update.
	 */
	if (!account->valid)
	{
		account->nlines = account->queues.count = account->words.count = 0;
		account->sums = (QcForecast) {0};
		account->nfinishes = qlog_stage.nfinishes;
		account->nchanges = qlog_stage.nchanges;
	}
	account->valid = false;

	/*
	 * Take back the lines of operations that were rolled back or may have grown, and then add the
	 * new ones.
	 */
	while (account->nlines > qlog_stage.ncounted)
	{
		account->nlines--;
		account_book(account, *account_line(account, account->nlines, false), -1);
	}
	while (account->nlines < qlog_stage.nops)
	{
		Line		line = account_next_line(account);

		CHECK_FOR_INTERRUPTS();
		*account_line(account, account->nlines++, true) = line;
		account_book(account, line, 1);
	}
	account->valid = true;

	/*
	 * Note how many lines are final. After a delayed push (target->side is set), further delayed
	 * messages may join the last operation, so the next call must count that operation again.
	 */
	qlog_stage.ncounted = account->nlines - (target->side != 0);
	queue = account_queue(account, target->queue);
	forecast = account->sums;
	forecast.queue = target->queue;
	forecast.delays = target->side != 0;
	forecast.queue_delayed = queue->delayed;
	forecast.queue_resident = queue->resident;
	forecast.queue_created = queue->created;
	return forecast;
}

/*
 * Check that the forecast fits into the state memory, and evict partitions to make room as COMMIT
 * would. Returns QC_OK if it fits, QC_LIMIT if the transaction's partitions can never all be in
 * memory together, or QC_FULL with a message in *err.
 */
static QcStatus
account_judge(const QcForecast *forecast, QcError *err)
{
	QcRoom		room = {.urgency = QC_URGENCY_ADDS, .waits = true};
	QcStatus	status;
	QcLack		lack;

	/* If plenty of memory is free, we need no lock. */
	if (qc_forecast_is_easy(qlog_state, forecast))
		return QC_OK;
	qlog_lock_state();
	do
	{
		qc_error_clear(err);
		status = qc_forecast_judge(qlog_state, forecast, &lack, err);
	} while (lack == QC_LACK_STATE && qc_evict_for_room(qlog_state, &room));
	qlog_unlock_state();
	CHECK_FOR_INTERRUPTS();
	return status;
}

/* Refuse a transaction whose partitions cannot all be in memory. */
static void
account_refuse_partitions(const QcForecast *forecast)
{
	ereport(ERROR,
			(errcode(ERRCODE_OUT_OF_MEMORY),
			 errmsg("transaction pushes to too many partitions"),
			 errdetail("They must all be in memory at COMMIT, and qlog.state_memory is full with " INT64_FORMAT " of them.",
					   forecast->partitions - 1),
			 errhint("Commit more often, use fewer partitions, or raise \"qlog.state_memory\" and restart the server.%s", qlog_ceiling_reminder())));
}

/*
 * Called after a push to `target` has been staged. Raise 53200 if COMMIT would not find enough
 * state memory for all the transaction's pushes.
 */
void
qlog_memory_account_check(const QlogTarget *target)
{
	QlogAccount *account = qlog_stage.account;
	QcForecast	forecast = {.appends = qlog_stage.nops};
	QcStatus	status;
	QcError		err;

	/* Tell the commit that its pushes have been checked, and count a delayed message. */
	qlog_stage.forecast = true;
	if (target->side != 0)
		qlog_stage.ndelayed++;

	/*
	 * Open no account while even the worst case fits, in which each operation goes to another
	 * partition of the largest size.
	 */
	if (account == NULL)
	{
		forecast.delayed = qlog_stage.ndelayed;
		forecast.resident = qlog_stage.nops * qc_forecast_partition_bytes(QLOG_NAME_MAX, QC_GROUPS_MAX);
		if (qc_forecast_is_easy(qlog_state, &forecast))
			return;
		account = qlog_stage.account = MemoryContextAllocZero(qlog_stage_context(), sizeof(QlogAccount));
	}
	forecast = account_forecast(account, target);
	status = account_judge(&forecast, &err);

	/*
	 * The lines may count pushes that the transaction has since deleted, or whose queue it has
	 * dropped. If so, count everything again before we refuse the push.
	 */
	if (status != QC_OK && (account->nfinishes != qlog_stage.nfinishes || account->nchanges != qlog_stage.nchanges))
	{
		account->valid = false;
		forecast = account_forecast(account, target);
		status = account_judge(&forecast, &err);
	}
	if (status == QC_LIMIT)
		account_refuse_partitions(&forecast);
	if (status != QC_OK)
		qlog_report(ERROR, &err, "could not push the message");
}
