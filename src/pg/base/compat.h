/*
 * compat.h
 *		Differences between PostgreSQL versions: the only place that tests PG_VERSION_NUM.
 *
 * qlog uses internals of the server (doc/internals/design.md), so a version that has not been
 * checked against them is refused.
 */
#ifndef QLOG_BASE_COMPAT_H
#define QLOG_BASE_COMPAT_H

#include "postgres.h"

#if PG_VERSION_NUM < 150000 || PG_VERSION_NUM >= 200000
#error "qlog needs PostgreSQL 15 to 19; choose one with PG_CONFIG=/path/to/pg_config"
#endif

#include "access/transam.h"
#include "access/xloginsert.h"
#include "catalog/pg_database.h"
#include "common/jsonapi.h"
#include "mb/pg_wchar.h"
#include "miscadmin.h"
#include "pgstat.h"
#include "postmaster/bgworker_internals.h"
#include "storage/proc.h"
#include "utils/acl.h"
#include "utils/guc_tables.h"
#include "utils/jsonfuncs.h"
#include "utils/wait_event.h"

/* Before version 16, postgres.h provides these definitions. */
#if PG_VERSION_NUM >= 160000
#include "varatt.h"
#endif

/* Version 18 has split the header of EXPLAIN. */
#if PG_VERSION_NUM >= 180000
#include "commands/explain_format.h"
#include "commands/explain_state.h"
#endif

/* The next transaction id, as the startup process left it, and other counters of transactions. */
#if PG_VERSION_NUM >= 170000
#define QLOG_NEXT_XID()		U64FromFullTransactionId(TransamVariables->nextXid)
#define QLOG_OLDEST_CLOG()	(TransamVariables->oldestClogXid)
#define QLOG_ENDED_XACTS()	(TransamVariables->xactCompletionCount)
#else
#define QLOG_NEXT_XID()		U64FromFullTransactionId(ShmemVariableCache->nextXid)
#define QLOG_OLDEST_CLOG()	(ShmemVariableCache->oldestClogXid)
#define QLOG_ENDED_XACTS()	(ShmemVariableCache->xactCompletionCount)
#endif

/* Has a replication slot been invalidated? */
#if PG_VERSION_NUM >= 160000
#define QLOG_SLOT_IS_LOST(slot) ((slot)->data.invalidated != RS_INVAL_NONE)
#else
#define QLOG_SLOT_IS_LOST(slot) ((slot)->data.invalidated_at != InvalidXLogRecPtr)
#endif

/* Index of this process in ProcGlobal->allProcs. */
#if PG_VERSION_NUM >= 170000
#define QLOG_PROC_NUMBER()	((int) GetNumberFromPGProc(MyProc))
#else
#define QLOG_PROC_NUMBER()	(MyProc->pgprocno)
#endif

/* The local part of this process's virtual transaction id. */
#if PG_VERSION_NUM >= 170000
#define QLOG_MY_LXID		(MyProc->vxid.lxid)
#else
#define QLOG_MY_LXID		(MyProc->lxid)
#endif

/* The other part of it, as a number that is never 0, and the reverse. */
#if PG_VERSION_NUM >= 170000
#define QLOG_MY_BACKEND		((uint32) MyProcNumber + 1)
#define QLOG_VXID(backend, lxid) ((VirtualTransactionId) {(ProcNumber) (backend) - 1, (lxid)})
#define QLOG_BACKEND_PROC(backend) ProcNumberGetProc((ProcNumber) (backend) - 1)
#define QLOG_PROC_BACKEND(proc) ((uint32) GetNumberFromPGProc(proc) + 1)
#else
#define QLOG_MY_BACKEND		((uint32) MyBackendId)
#define QLOG_VXID(backend, lxid) ((VirtualTransactionId) {(BackendId) (backend), (lxid)})
#define QLOG_BACKEND_PROC(backend) BackendIdGetProc((int) (backend))
#define QLOG_PROC_BACKEND(proc) ((uint32) (proc)->backendId)
#endif

/* The QLOG_MY_BACKEND of the session that has exported a snapshot, given the first number in the snapshot's name. */
#if PG_VERSION_NUM >= 170000
#define QLOG_EXPORTING_BACKEND(number) ((number) + 1)
#else
#define QLOG_EXPORTING_BACKEND(number) (number)
#endif

/* Fetch a copy of the next datum of a sort. From 16 on, the copy is optional. */
#if PG_VERSION_NUM >= 160000
#define QLOG_SORTED_DATUM(sort, value, null) tuplesort_getdatum((sort), true, true, (value), (null), NULL)
#else
#define QLOG_SORTED_DATUM(sort, value, null) tuplesort_getdatum((sort), true, (value), (null), NULL)
#endif

/* From 17 on, LockHeldByMe has a further argument. */
#if PG_VERSION_NUM >= 170000
#define QLOG_HOLDS_LOCK(tag, mode) LockHeldByMe((tag), (mode), false)
#else
#define QLOG_HOLDS_LOCK(tag, mode) LockHeldByMe((tag), (mode))
#endif

/* The owner of the view through which a foreign scan runs, and the columns that a query names in a range table entry. */
#if PG_VERSION_NUM >= 160000
#define QLOG_CHECK_AS_USER(node) (((const ForeignScan *) (node)->ss.ps.plan)->checkAsUser)
#define QLOG_SELECTED_COLUMNS(query, entry) \
	((entry)->perminfoindex == 0 ? NULL : getRTEPermissionInfo((query)->rteperminfos, (entry))->selectedCols)
#else
#define QLOG_CHECK_AS_USER(node) (exec_rt_fetch(((const Scan *) (node)->ss.ps.plan)->scanrelid, (node)->ss.ps.state)->checkAsUser)
#define QLOG_SELECTED_COLUMNS(query, entry) ((entry)->selectedCols)
#endif

/* No particular backend, for SendProcSignal. */
#if PG_VERSION_NUM >= 170000
#define QLOG_NO_BACKEND		INVALID_PROC_NUMBER
#else
#define QLOG_NO_BACKEND		InvalidBackendId
#endif

/* Has a replication slot been invalidated? And the n-th entry of pg_stat_activity, from 1 on. */
#if PG_VERSION_NUM >= 160000
#define QLOG_SLOT_INVALID(slot) ((slot)->data.invalidated != RS_INVAL_NONE)
#define QLOG_BACKEND_ENTRY(n)	pgstat_get_local_beentry_by_index(n)
#else
#define QLOG_SLOT_INVALID(slot) ((slot)->data.invalidated_at != InvalidXLogRecPtr && (slot)->data.restart_lsn == InvalidXLogRecPtr)
#define QLOG_BACKEND_ENTRY(n)	pgstat_fetch_stat_local_beentry(n)
#endif

/* XLogRegisterData took a plain char pointer before 18. */
static inline void
qlog_xlog_register(const void *data, uint32 len)
{
#if PG_VERSION_NUM >= 180000
	XLogRegisterData(data, len);
#else
	XLogRegisterData((char *) (uintptr_t) data, len);
#endif
}

/* ExecutorRun has lost its last parameter in 18. */
#if PG_VERSION_NUM >= 180000
#define QLOG_EXECUTOR_RUN_PARAMETERS	QueryDesc *query, ScanDirection direction, uint64 count
#define QLOG_EXECUTOR_RUN_ARGUMENTS		query, direction, count
#else
#define QLOG_EXECUTOR_RUN_PARAMETERS	QueryDesc *query, ScanDirection direction, uint64 count, bool execute_once
#define QLOG_EXECUTOR_RUN_ARGUMENTS		query, direction, count, execute_once
#endif

/* estimate_array_length uses statistics from 17 on. */
#if PG_VERSION_NUM >= 170000
#define qlog_estimate_array_length(root, array) estimate_array_length(root, array)
#else
#define qlog_estimate_array_length(root, array) ((void) (root), estimate_array_length(array))
#endif

/* Named wait events exist from 17 on; before, everything is Extension. */
#if PG_VERSION_NUM >= 170000
#define QLOG_WAIT_EVENT(name) \
	({ static uint32 event_ = 0; if (event_ == 0) event_ = WaitEventExtensionNew(name); event_; })
#else
#define QLOG_WAIT_EVENT(name) PG_WAIT_EXTENSION
#endif

/* Return a palloc'd lexer that only checks a UTF8 text, without undoing its escapes. */
static inline JsonLexContext *
qlog_json_lexer(const char *text, int len)
{
#if PG_VERSION_NUM >= 170000
	return makeJsonLexContextCstringLen(NULL, text, (size_t) len, PG_UTF8, false);
#else
	return makeJsonLexContextCstringLen(unconstify(char *, text), len, PG_UTF8, false);
#endif
}

/*
 * Did the postmaster accept the static background worker with this name? Before version 18 its
 * list is singly linked.
 */
static inline bool
qlog_worker_registered(const char *name)
{
#if PG_VERSION_NUM >= 180000
	dlist_iter	iter;

	dlist_foreach(iter, &BackgroundWorkerList)
	{
		if (strcmp(dlist_container(RegisteredBgWorker, rw_lnode, iter.cur)->rw_worker.bgw_name, name) == 0)
			return true;
	}
#else
	slist_iter	iter;

	slist_foreach(iter, &BackgroundWorkerList)
	{
		if (strcmp(slist_container(RegisteredBgWorker, rw_lnode, iter.cur)->rw_worker.bgw_name, name) == 0)
			return true;
	}
#endif
	return false;
}

/* Does this process hold a lock by the fast path? Only locks on relations take it. */
static inline bool
qlog_holds_fast_path_lock(void)
{
#if PG_VERSION_NUM >= 180000
	for (int group = 0; group < FastPathLockGroupsPerBackend; group++)
	{
		if (MyProc->fpLockBits[group] != 0)
			return true;
	}
	return false;
#else
	return MyProc->fpLockBits != 0;
#endif
}

/*
 * This process's next lock in a partition of the lock table, or its first if `after` is NULL. Returns
 * NULL at the end. Without the partition's lock, the result only tells whether there is a first one.
 */
static inline PROCLOCK *
qlog_next_proclock(int partition, PROCLOCK *after)
{
#if PG_VERSION_NUM >= 160000
	dlist_node *head = &MyProc->myProcLocks[partition].head;
#else
	SHM_QUEUE  *head = &MyProc->myProcLocks[partition];
#endif
	void	   *next = after == NULL ? head->next : after->procLink.next;

	/* The list is a ring, also while it is empty. */
	Assert(next != NULL);
	return next == head ? NULL : (PROCLOCK *) ((char *) next - offsetof(PROCLOCK, procLink));
}

/* Does the role have the CREATE privilege on the database? */
static inline bool
qlog_may_create_in_database(Oid database, Oid role)
{
#if PG_VERSION_NUM >= 160000
	return object_aclcheck(DatabaseRelationId, database, role, ACL_CREATE) == ACLCHECK_OK;
#else
	return pg_database_aclcheck(database, role, ACL_CREATE) == ACLCHECK_OK;
#endif
}

/* Raise 42501 unless the current role may SET ROLE to the given one. */
static inline void
qlog_check_may_set_role(Oid role)
{
#if PG_VERSION_NUM >= 160000
	check_can_set_role(GetUserId(), role);
#else
	check_is_member_of_role(GetUserId(), role);
#endif
}

/* May the member SET ROLE to the role? */
#if PG_VERSION_NUM >= 160000
#define QLOG_MAY_SET_ROLE(member, role) member_can_set_role((member), (role))
#else
#define QLOG_MAY_SET_ROLE(member, role) is_member_of_role((member), (role))
#endif

/* Since version 18, an AFTER trigger fires as the role of the statement that has queued it. */
#define QLOG_AFTER_TRIGGERS_KEEP_ROLE (PG_VERSION_NUM >= 180000)

/* Does the first block of a WAL record belong to this file of the current database? The record must have a block. */
#if PG_VERSION_NUM >= 160000
#define QLOG_RECORD_IS_IN(record, file) \
	(XLogRecGetBlock(record, 0)->rlocator.relNumber == (file) && XLogRecGetBlock(record, 0)->rlocator.dbOid == MyDatabaseId)
#else
#define QLOG_RECORD_IS_IN(record, file) \
	(XLogRecGetBlock(record, 0)->rnode.relNode == (file) && XLogRecGetBlock(record, 0)->rnode.dbNode == MyDatabaseId)
#endif

/* The argument of pg_get_publication_tables. From 16 on it names several publications, and each row names its own. */
#if PG_VERSION_NUM >= 160000
#define QLOG_PUBLICATIONS_TYPE TEXTARRAYOID
#else
#define QLOG_PUBLICATIONS_TYPE TEXTOID
#endif

/*
 * Version 19 has renamed these, and has given some functions a further, last argument. It has a log level for each kind
 * of process, and a replication slot names its process by number.
 */
#if PG_VERSION_NUM >= 190000
#define F_PG_GET_PUBLICATION_TABLES F_PG_GET_PUBLICATION_TABLES__TEXT
#define pg_get_publication_tables pg_get_publication_tables_a
#define GetRelationPublications GetRelationIncludedPublications
#define InvalidRepOriginId InvalidReplOriginId
#define replorigin_session_origin replorigin_xact_state.origin
#define QLOG_LOG_LEVEL log_min_messages[MyBackendType]
#define QLOG_SLOT_IS_IDLE(slot) ((slot)->active_proc == INVALID_PROC_NUMBER)
#define QLOG_SINCE_19(argument) , argument
#else
#define QLOG_LOG_LEVEL log_min_messages
#define QLOG_SLOT_IS_IDLE(slot) ((slot)->active_pid == 0)
#define QLOG_SINCE_19(argument)
#endif

/* Make a kind of lightweight locks, in the postmaster. Its children inherit the name. */
static inline int
qlog_new_tranche(const char *name)
{
	int			tranche;

#if PG_VERSION_NUM >= 190000
	tranche = LWLockNewTrancheId(name);
#else
	tranche = LWLockNewTrancheId();
	LWLockRegisterTranche(tranche, name);
#endif
	return tranche;
}

/* All settings, including the custom ones that no library defines. Since version 16, the array is allocated anew. */
static inline struct config_generic **
qlog_all_settings(int *count)
{
#if PG_VERSION_NUM >= 160000
	return get_guc_variables(count);
#else
	*count = GetNumConfigOptions();
	return get_guc_variables();
#endif
}

/* Version 19 has made an argument of a hook constant. */
#if PG_VERSION_NUM >= 190000
#define QLOG_CONST_SINCE_19 const
#else
#define QLOG_CONST_SINCE_19
#endif

#define QLOG_HAS_INFINITE_INTERVALS (PG_VERSION_NUM >= 170000)

/*
 * The tables that a plan writes, which version 19 keeps in a set instead of a list. A walk over them begins at the place
 * -1, and ends at a negative one. QLOG_PLAN_TARGET gives the index in the range table for a place.
 */
#if PG_VERSION_NUM >= 190000
#define QLOG_PLAN_NEXT_TARGET(plan, place) bms_next_member((plan)->resultRelationRelids, (place))
#define QLOG_PLAN_TARGET(plan, place) (place)
#else
#define QLOG_PLAN_NEXT_TARGET(plan, place) ((place) + 1 < list_length((plan)->resultRelations) ? (place) + 1 : -1)
#define QLOG_PLAN_TARGET(plan, place) list_nth_int((plan)->resultRelations, (place))
#endif
#define QLOG_PLAN_HAS_TARGETS(plan) (QLOG_PLAN_NEXT_TARGET(plan, -1) >= 0)

/* Version 15 declares the callback of a walk over a tree with an empty list of parameters, which in C23 means that it has none. */
#if PG_VERSION_NUM >= 160000
#define QLOG_WALKER(function) (function)
#else
#define QLOG_WALKER(function) ((bool (*) (void)) (pg_funcptr_t) (function))
#endif

#endif							/* QLOG_BASE_COMPAT_H */
