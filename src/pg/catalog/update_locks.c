/*
 * update_locks.c
 *		Locking the relations of qlog's extensions without a deadlock (update_locks.h).
 *
 * The locks are taken in "rounds". A round is one attempt, in a subtransaction, to lock all the
 * relations. If it cannot get one of them soon, it releases the others, and a new round begins.
 */
#include "pg/catalog/update_locks.h"

#include "access/xact.h"
#include "catalog/pg_extension.h"
#include "catalog/pg_type.h"
#include "commands/defrem.h"
#include "executor/spi.h"
#include "miscadmin.h"
#include "storage/lmgr.h"
#include "storage/proc.h"
#include "utils/builtins.h"
#include "utils/guc.h"
#include "utils/lsyscache.h"
#include "utils/timestamp.h"
#include "utils/wait_event.h"

#include "pg/base/pause.h"
#include "pg/base/times.h"
#include "pg/shared/shmem.h"

#define FIRST_HOLD_MS 200		/* for which sessions are held back in the first attempt */
#define PAUSE_MS 10				/* between two rounds, so that the sessions in the way can finish */
#define NEW_SESSIONS (-1)		/* in the place of a process id: all that have begun no transaction
								 * yet */
#define NO_LIMIT 0				/* as a wait, like lock_timeout */

/* What one round passes on to the next. */
typedef struct UpdateRounds
{
	const char *extension;
	List	   *relations;		/* in the order in which they are locked */
	List	   *held_back;		/* process ids */
	int			brief_ms;		/* the longest brief wait */
	TimestampTz deadline;		/* by the user's lock_timeout, or DT_NOEND */
} UpdateRounds;

/*
 * The relations to lock if extension $1 is updated to version $2. If $3 is set, the transaction may go
 * on to update the others, and could then no longer release these locks. So theirs are taken too.
 * Since version 1.3, qlog's own updates change only views and qlog_messages. A query locks a view before
 * what it reads.
 */
static const char *const relations_query =
"WITH due AS ("
"  SELECT e.oid, e.extname, e.extversion FROM pg_extension AS e"
"  WHERE (e.extname = 'qlog' OR e.extname IN ('qlog_jobs', 'pgmq') AND EXISTS ("
"         SELECT FROM pg_depend AS d JOIN pg_extension AS q ON (q.tableoid, q.oid) = (d.refclassid, d.refobjid)"
"         WHERE (d.classid, d.objid) = (e.tableoid, e.oid) AND q.extname = 'qlog'))"
"    AND e.extversion <> coalesce(CASE e.extname WHEN $1 THEN nullif($2, '') END,"
"                                 (SELECT default_version FROM pg_available_extensions WHERE name = e.extname)))"
"SELECT c.oid FROM due"
" JOIN pg_depend AS d ON (d.refclassid, d.refobjid, d.deptype) = ('pg_extension'::regclass, due.oid, 'e')"
" JOIN pg_class AS c ON (c.tableoid, c.oid) = (d.classid, d.objid)"
" WHERE (extname = $1 OR $3 AND $1 IN (SELECT extname FROM due))"
"   AND (c.relkind = 'v' OR c.relkind IN ('r', 'p', 'f') AND (extname <> 'qlog' OR extversion IN ('1.0', '1.1', '1.2')"
"        OR c.relname = 'qlog_messages'))"
" ORDER BY c.relkind = 'v' DESC, CASE c.relkind WHEN 'v' THEN -c.oid::int8 ELSE c.oid::int8 END";

/*
 * Return the OIDs of the relations to lock for an ALTER EXTENSION UPDATE, in locking order.
 * `may_go_on` says that the transaction could update our other extensions afterwards. An empty
 * version stands for the default one.
 */
static List *
update_list_relations(const AlterExtensionStmt *statement, bool may_go_on)
{
	MemoryContext caller = CurrentMemoryContext;
	const char *version = statement->options == NIL ? "" : defGetString(linitial(statement->options));
	Oid			types[] = {TEXTOID, TEXTOID, BOOLOID};
	Datum		values[] = {CStringGetTextDatum(statement->extname), CStringGetTextDatum(version), BoolGetDatum(may_go_on)};
	List	   *relations = NIL;

	SPI_connect();
	if (SPI_execute_with_args(relations_query, lengthof(types), types, values, NULL, false, 0) != SPI_OK_SELECT)
		elog(ERROR, "could not list the relations of extension \"%s\"", statement->extname);
	MemoryContextSwitchTo(caller);
	for (uint64 i = 0; i < SPI_processed; i++)
	{
		bool		isnull;

		relations = lappend_oid(relations, DatumGetObjectId(SPI_getbinval(SPI_tuptable->vals[i], SPI_tuptable->tupdesc, 1, &isnull)));
	}
	SPI_finish();
	return relations;
}

/* ---- holding sessions back ---- */

/* Return the lock that holds a process back. No lock of PostgreSQL on an extension has a sub-id. */
static LOCKTAG
update_tag_process(int pid)
{
	LOCKTAG		tag;

	SET_LOCKTAG_OBJECT(tag, MyDatabaseId, ExtensionRelationId, pid, 1);
	return tag;
}

/* Wait while an update holds this process back. */
static void
update_wait_if_held(int pid)
{
	LOCKTAG		tag = update_tag_process(pid);

	(void) LockAcquire(&tag, RowShareLock, false, false);
	(void) LockRelease(&tag, RowShareLock, false);
}

void
qlog_update_give_way(void)
{
	static bool is_new = true;

	/* Each BEGIN of the server comes here, so it takes no lock unless an update is under way. */
	if (qlog_monotonic() < (int64) pg_atomic_read_u64(&qlog_shared->update_holds_until))
		update_wait_if_held(is_new ? NEW_SESSIONS : MyProcPid);
	is_new = false;
}

/* Hold a process back, unless that would have to wait. The next round then tries again. */
static void
update_hold_process(UpdateRounds *rounds, int pid)
{
	LOCKTAG		tag = update_tag_process(pid);

	if (!list_member_int(rounds->held_back, pid) && LockAcquire(&tag, ExclusiveLock, false, true) != LOCKACQUIRE_NOT_AVAIL)
		rounds->held_back = lappend_int(rounds->held_back, pid);
}

/* Hold back each session that has locked one of the relations. */
static void
update_hold_back(UpdateRounds *rounds)
{
	LockData   *data = GetLockStatusData();

	/* An application may connect anew for each transaction. */
	update_hold_process(rounds, NEW_SESSIONS);
	for (int i = 0; i < data->nelements; i++)
	{
		const LOCKTAG *locked = &data->locks[i].locktag;

		if (locked->locktag_type == LOCKTAG_RELATION && locked->locktag_field1 == MyDatabaseId &&
			list_member_oid(rounds->relations, locked->locktag_field2))
			update_hold_process(rounds, data->locks[i].pid);
	}
	pfree(data->locks);
	pfree(data);
}

/* Let the sessions go on that were held back. After an error, the rollback does that. */
static void
update_let_go(UpdateRounds *rounds)
{
	ListCell   *cell;

	foreach(cell, rounds->held_back)
	{
		LOCKTAG		tag = update_tag_process(lfirst_int(cell));

		(void) LockRelease(&tag, ExclusiveLock, false);
	}
	list_free(rounds->held_back);
	rounds->held_back = NIL;
}

/* ---- rounds ---- */

/*
 * Is one of the sessions that have locked the relation now waiting for some lock? It then probably
 * waits for one that we hold, so that waiting for the relation would be a deadlock.
 */
static bool
update_finds_holder_waiting(Oid relation)
{
	LockData   *data = GetLockStatusData();
	bool		found = false;
	LOCKTAG		tag;

	SET_LOCKTAG_RELATION(tag, MyDatabaseId, relation);
	for (int i = 0; i < data->nelements && !found; i++)
	{
		/* Find each entry that holds a lock on the relation ... */
		if (data->locks[i].holdMask == 0 || memcmp(&data->locks[i].locktag, &tag, sizeof(tag)) != 0)
			continue;

		/* ... and see whether the same process has an entry that waits. */
		for (int j = 0; j < data->nelements; j++)
			found |= data->locks[j].pid == data->locks[i].pid && data->locks[j].waitLockMode != NoLock;
	}
	pfree(data->locks);
	pfree(data);
	return found;
}

/*
 * Return a wait, shortened so that it ends at the user's lock_timeout. If that is over, raise its
 * error, which names the relation that we are waiting for.
 */
static int
update_limit_wait(const UpdateRounds *rounds, Oid relation, int wait_ms)
{
	long		left_ms;

	if (rounds->deadline == DT_NOEND)
		return wait_ms;
	left_ms = TimestampDifferenceMilliseconds(GetCurrentTimestamp(), rounds->deadline);
	if (left_ms == 0)
		ereport(ERROR,
				(errcode(ERRCODE_LOCK_NOT_AVAILABLE),
				 errmsg("canceling the update of extension \"%s\" due to lock timeout", rounds->extension),
				 errdetail("Other transactions are using \"%s\". Nothing was changed.", get_rel_name(relation)),
				 errhint("End the long transactions that pg_locks shows for that relation, or raise lock_timeout, and try again.")));
	return (int) (wait_ms == NO_LIMIT ? left_ms : Min(wait_ms, left_ms));
}

/*
 * Try to get AccessExclusiveLock on a relation within wait_ms. Returns false after that time, or if
 * a brief wait meets a deadlock.
 */
static bool
update_wait(const UpdateRounds *rounds, Oid relation, int wait_ms)
{
	MemoryContext context = CurrentMemoryContext;
	ResourceOwner owner = CurrentResourceOwner;
	char		timeout[16];
	ErrorData  *volatile error = NULL;
	bool		is_expected;

	snprintf(timeout, sizeof(timeout), "%d", update_limit_wait(rounds, relation, wait_ms));

	/* Wait in a subtransaction, so that we can catch the error of a timeout or deadlock. */
	BeginInternalSubTransaction(NULL);
	PG_TRY();
	{
		int			nest_level = NewGUCNestLevel();

		(void) set_config_option("lock_timeout", timeout, PGC_USERSET, PGC_S_SESSION, GUC_ACTION_SAVE, true, 0, false);
		LockRelationOid(relation, AccessExclusiveLock);

		/*
		 * If the timeout has fired just as we got the lock, take its error here, and not later in
		 * the update script.
		 */
		CHECK_FOR_INTERRUPTS();
		AtEOXact_GUC(true, nest_level);
		ReleaseCurrentSubTransaction();
	}
	PG_CATCH();
	{
		MemoryContextSwitchTo(context);
		error = CopyErrorData();
		FlushErrorState();
		RollbackAndReleaseCurrentSubTransaction();
	}
	PG_END_TRY();
	MemoryContextSwitchTo(context);
	CurrentResourceOwner = owner;
	if (error == NULL)
		return true;

	/*
	 * A wait without a limit is the first of its round. A deadlock there is due to earlier
	 * statements, so another round would not help.
	 */
	if (error->sqlerrcode == ERRCODE_T_R_DEADLOCK_DETECTED)
		is_expected = wait_ms != NO_LIMIT;
	else
		is_expected = error->sqlerrcode == ERRCODE_LOCK_NOT_AVAILABLE;
	if (!is_expected)
		ReThrowError(error);
	FreeErrorData(error);
	return false;
}

/* Lock a relation, with a patient wait or a brief one. If a deadlock is likely, a brief wait is not begun. */
static bool
update_lock_relation(const UpdateRounds *rounds, Oid relation, bool is_patient)
{
	if (ConditionalLockRelationOid(relation, AccessExclusiveLock))
		return true;
	if (is_patient)
		return update_wait(rounds, relation, NO_LIMIT);
	return !update_finds_holder_waiting(relation) && update_wait(rounds, relation, rounds->brief_ms);
}

/*
 * Try once to lock all relations, in a subtransaction. A patient round waits for the first one as
 * long as needed. If a round fails, its locks are released, and the relation that it could not get
 * becomes the first.
 */
static bool
update_try_round(UpdateRounds *rounds, bool is_patient)
{
	MemoryContext context = CurrentMemoryContext;
	ResourceOwner owner = CurrentResourceOwner;
	volatile int locked = 0;
	Oid			missed;

	BeginInternalSubTransaction(NULL);
	MemoryContextSwitchTo(context);
	PG_TRY();
	{
		for (; locked < list_length(rounds->relations); locked++)
		{
			if (!update_lock_relation(rounds, list_nth_oid(rounds->relations, locked), is_patient && locked == 0))
				break;
		}
	}
	PG_CATCH();
	{
		ErrorData  *error;

		MemoryContextSwitchTo(context);
		error = CopyErrorData();
		FlushErrorState();
		RollbackAndReleaseCurrentSubTransaction();
		MemoryContextSwitchTo(context);
		CurrentResourceOwner = owner;
		ReThrowError(error);
	}
	PG_END_TRY();

	/* Committing the subtransaction keeps the locks, and rolling it back releases them. */
	if (locked == list_length(rounds->relations))
		ReleaseCurrentSubTransaction();
	else
		RollbackAndReleaseCurrentSubTransaction();
	MemoryContextSwitchTo(context);
	CurrentResourceOwner = owner;
	if (locked == list_length(rounds->relations))
		return true;

	missed = list_nth_oid(rounds->relations, locked);
	rounds->relations = lcons_oid(missed, list_delete_nth_cell(rounds->relations, locked));
	qlog_pause(update_limit_wait(rounds, missed, PAUSE_MS), QLOG_PAUSE_INTERRUPTIBLE, PG_WAIT_LOCK | LOCKTAG_RELATION);
	return false;
}

/* Run a patient round, and then further ones for hold_ms while sessions are held back. Has one succeeded? */
static bool
update_attempt(UpdateRounds *rounds, int hold_ms)
{
	bool		has_locks = update_try_round(rounds, true);
	TimestampTz end = TimestampTzPlusMilliseconds(GetCurrentTimestamp(), hold_ms);

	while (!has_locks && GetCurrentTimestamp() < end)
	{
		pg_atomic_write_u64(&qlog_shared->update_holds_until, (uint64) (qlog_monotonic() + (int64) hold_ms * 1000));
		update_hold_back(rounds);
		has_locks = update_try_round(rounds, false);
	}
	update_let_go(rounds);
	return has_locks;
}

/*
 * Lock all relations that an update of our extensions may change. If one is busy, release the
 * others and try again, so as not to deadlock with running sessions.
 */
void
qlog_update_lock(const AlterExtensionStmt *statement, bool is_top_level)
{
	int			nest_level;
	int			safe_ms = Max(DeadlockTimeout / 2, 1);
	UpdateRounds rounds = {.extension = statement->extname, .deadline = DT_NOEND};

	/* PostgreSQL is going to refuse the update. */
	if (!superuser() || XactReadOnly)
		return;
	nest_level = NewGUCNestLevel();
	(void) set_config_option("search_path", "pg_catalog, pg_temp", PGC_USERSET, PGC_S_SESSION, GUC_ACTION_SAVE, true, 0, false);

	/*
	 * Check for a deadlock early, so that we find it and give way before the other session fails.
	 * With log_lock_waits, each of these checks would write a line to the log.
	 */
	(void) set_config_option("deadlock_timeout", "10ms", PGC_SUSET, PGC_S_SESSION, GUC_ACTION_SAVE, true, 0, false);
	(void) set_config_option("log_lock_waits", "off", PGC_SUSET, PGC_S_SESSION, GUC_ACTION_SAVE, true, 0, false);

	rounds.relations = update_list_relations(statement, IsInTransactionBlock(is_top_level));
	if (LockTimeout > 0)
		rounds.deadline = TimestampTzPlusMilliseconds(GetCurrentTimestamp(), LockTimeout);
	for (int hold_ms = FIRST_HOLD_MS; rounds.relations != NIL; hold_ms = Min(hold_ms, PG_INT32_MAX / 2) * 2)
	{
		/*
		 * A brief wait stays below the deadlock_timeout of other sessions, until holding them back
		 * for many times as long has not helped.
		 */
		rounds.brief_ms = Max(Min(hold_ms / 4, safe_ms), hold_ms / 32);
		if (update_attempt(&rounds, hold_ms))
			break;
	}
	AtEOXact_GUC(true, nest_level);
}
