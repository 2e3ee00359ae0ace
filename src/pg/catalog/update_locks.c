/*
 * update_locks.c
 *		Locking the relations of qlog's extensions without a deadlock (update_locks.h).
 *
 * The locks are taken in "rounds". A round is one attempt, in a subtransaction, to lock all the
 * relations. If it cannot get one of them soon, it releases the others, and a new round begins.
 */
#include "pg/catalog/update_locks.h"

#include "access/xact.h"
#include "catalog/pg_type.h"
#include "commands/defrem.h"
#include "executor/spi.h"
#include "miscadmin.h"
#include "storage/lmgr.h"
#include "storage/proc.h"
#include "utils/builtins.h"
#include "utils/guc.h"
#include "utils/wait_event.h"

#include "pg/base/pause.h"

#define FIRST_WAIT_MS 20		/* for a lock, while the round has others */
#define PAUSE_MS 10				/* between two rounds, so that the sessions in the way can finish */

/* What one round passes on to the next. */
typedef struct UpdateRounds
{
	List	   *relations;		/* in the order in which they are locked */
	List	   *busy;			/* those for which a wait has been too short */
	int			wait_ms;
} UpdateRounds;

/*
 * The relations to lock if extension $1 is updated to version $2. If $3 is set, the transaction may go
 * on to update the others, and could then no longer release these locks. So theirs are taken too.
 * Since version 1.3, qlog's own updates change only views. A query locks a view before what it reads.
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
"   AND (c.relkind = 'v' OR c.relkind IN ('r', 'p', 'f') AND (extname <> 'qlog' OR extversion IN ('1.0', '1.1', '1.2')))"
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
 * Try to get AccessExclusiveLock on a relation within wait_ms. Returns false after that time, or
 * after a deadlock. If the user's lock_timeout is no longer than wait_ms, it applies instead, and
 * its error is raised.
 */
static bool
update_wait_briefly(Oid relation, int wait_ms)
{
	MemoryContext context = CurrentMemoryContext;
	ResourceOwner owner = CurrentResourceOwner;
	volatile bool is_own_timeout = LockTimeout == 0 || wait_ms < LockTimeout;
	ErrorData  *volatile error = NULL;
	bool		is_expected;

	/* Wait in a subtransaction, so that we can catch the error of a timeout or deadlock. */
	BeginInternalSubTransaction(NULL);
	PG_TRY();
	{
		int			nest_level = NewGUCNestLevel();

		if (is_own_timeout)
			(void) set_config_option("lock_timeout", psprintf("%d", wait_ms), PGC_USERSET, PGC_S_SESSION, GUC_ACTION_SAVE, true, 0, false);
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

	/* Our own timeout and a deadlock only end the wait. Any other error is passed on. */
	if (error->sqlerrcode == ERRCODE_LOCK_NOT_AVAILABLE)
		is_expected = is_own_timeout;
	else
		is_expected = error->sqlerrcode == ERRCODE_T_R_DEADLOCK_DETECTED;
	if (!is_expected)
		ReThrowError(error);
	FreeErrorData(error);
	return false;
}

/*
 * Lock the second or a later relation of a round. We hold other locks by now, so we wait only
 * briefly, and not at all if a deadlock is likely. Returns false if the round must be given up.
 * This may lengthen the wait for later rounds.
 */
static bool
update_lock_further(UpdateRounds *rounds, Oid relation)
{
	if (ConditionalLockRelationOid(relation, AccessExclusiveLock))
		return true;
	if (update_finds_holder_waiting(relation))
		return false;
	if (update_wait_briefly(relation, rounds->wait_ms))
		return true;

	/* The wait has failed. If a deadlock was the reason, a longer wait would not have helped. */
	if (update_finds_holder_waiting(relation))
		return false;

	/*
	 * The wait was too short. The next round will begin with this relation. If that has been tried
	 * before, it was not enough, so double the wait too.
	 */
	if (list_member_oid(rounds->busy, relation) && rounds->wait_ms <= PG_INT32_MAX / 2)
		rounds->wait_ms *= 2;
	rounds->busy = list_append_unique_oid(rounds->busy, relation);
	return false;
}

/*
 * Try once to lock all relations, in a subtransaction, and return how many were locked. Unless
 * that is all of them, the locks are released again.
 */
static int
update_try_round(UpdateRounds *rounds)
{
	MemoryContext context = CurrentMemoryContext;
	ResourceOwner owner = CurrentResourceOwner;
	const List *relations = rounds->relations;
	volatile int locked = 0;

	BeginInternalSubTransaction(NULL);
	MemoryContextSwitchTo(context);
	PG_TRY();
	{
		/*
		 * Wait for the first relation as long as needed. The round holds no lock yet, so a
		 * deadlock here is due to earlier statements. Another round would not help, and the error
		 * is raised.
		 */
		LockRelationOid(linitial_oid(relations), AccessExclusiveLock);
		for (locked = 1; locked < list_length(relations); locked++)
		{
			if (!update_lock_further(rounds, list_nth_oid(relations, locked)))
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
	if (locked == list_length(relations))
		ReleaseCurrentSubTransaction();
	else
		RollbackAndReleaseCurrentSubTransaction();
	MemoryContextSwitchTo(context);
	CurrentResourceOwner = owner;
	return locked;
}

/*
 * Lock all relations that an update of our extensions may change. If one is busy, release the
 * others and try again, so as not to deadlock with running sessions.
 */
void
qlog_update_lock(const AlterExtensionStmt *statement, bool is_top_level)
{
	int			nest_level;
	UpdateRounds rounds = {.wait_ms = FIRST_WAIT_MS};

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

	/* Run rounds until one gets all the locks. */
	rounds.relations = update_list_relations(statement, IsInTransactionBlock(is_top_level));
	while (rounds.relations != NIL)
	{
		int			locked = update_try_round(&rounds);
		Oid			missed;

		if (locked == list_length(rounds.relations))
			break;

		/* The next round begins with the relation that this one could not get. */
		missed = list_nth_oid(rounds.relations, locked);
		rounds.relations = lcons_oid(missed, list_delete_nth_cell(rounds.relations, locked));
		qlog_pause(PAUSE_MS, QLOG_PAUSE_INTERRUPTIBLE, PG_WAIT_LOCK | LOCKTAG_RELATION);
	}
	AtEOXact_GUC(true, nest_level);
}
