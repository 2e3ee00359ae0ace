/*
 * upgrade.c
 *		qlog_upgrade_check and qlog_adopt: the queues of a whole cluster before and after pg_upgrade.
 *
 * Both list the same rows. qlog_adopt first loads the foreign checkpoint into private memory, to
 * check it against this cluster's databases and roles without changing any file. The checkpointer
 * does the adoption itself (pg/worker/adopt.h).
 */
#include "postgres.h"

#include "access/xlog.h"
#include "commands/dbcommands.h"
#include "funcapi.h"
#include "miscadmin.h"
#include "utils/jsonb.h"
#include "utils/lsyscache.h"
#include "utils/wait_event.h"

#include "pg/base/ceiling.h"
#include "pg/base/compat.h"
#include "pg/base/report.h"
#include "pg/base/row.h"
#include "pg/base/settings.h"
#include "pg/catalog/admin.h"
#include "pg/catalog/inventory.h"
#include "pg/catalog/namelock.h"
#include "pg/files/adoption.h"
#include "pg/shared/gate.h"
#include "pg/files/handover.h"
#include "pg/files/io.h"
#include "pg/files/last_stop.h"
#include "pg/files/witness.h"
#include "pg/shared/shmem.h"

#include "core/checkpoint/sleeper.h"
#include "core/dir/following.h"
#include "core/dir/stash_segments.h"
#include "core/dir/text_file.h"

#include "store/deltas.h"

/* Arguments of qlog_adopt. */
enum
{
	ARG_DRY_RUN,
	ARG_DATABASES,
	ARG_ROLES
};

/* Columns. */
enum
{
	COLUMN_DATABASE,
	COLUMN_QUEUE,
	COLUMN_OWNER,
	COLUMN_UNFINISHED,
	COLUMN_DELAYED,
	COLUMN_DEAD,
	COLUMN_PROBLEM,
	COLUMN_COUNT
};

#define LOOK_MS		100			/* between two looks at the gate */
#define UNUSED_BYTES (1024 * 1024)	/* for the parts of a state that no checkpoint fills */

PG_FUNCTION_INFO_V1(qlog_upgrade_check);
PG_FUNCTION_INFO_V1(qlog_adopt);

/* Describe the database or a role of the queue that this cluster lacks, or return NULL. */
static const char *
upgrade_find_missing(const QlogInventory *item)
{
	if (get_database_name(item->database) == NULL)
		return psprintf("database with OID %u does not exist", item->database);
	for (uint32 i = 0; i < item->nroles; i++)
		if (GetUserNameFromId(item->roles[i], true) == NULL)
			return psprintf("role with OID %u does not exist", item->roles[i]);
	return NULL;
}

static Datum
upgrade_text(const char *string, bool *null)
{
	*null = string == NULL;
	return *null ? (Datum) 0 : CStringGetTextDatum(string);
}

/* Emit a row for each queue of a state, and return the number of their messages. */
static uint64
upgrade_put_queues(FunctionCallInfo fcinfo, QcState *st, const QlogAdoption *adoption)
{
	ReturnSetInfo *result = (ReturnSetInfo *) fcinfo->resultinfo;
	QlogInventory item = {0};
	uint64		messages = 0;

	while (qlog_inventory_next(st, adoption, &item))
	{
		const char *problem = upgrade_find_missing(&item);
		Datum		values[COLUMN_COUNT];
		bool		nulls[COLUMN_COUNT] = {false};

		if (problem == NULL && item.damaged)
			problem = "out of service until qlog_repair()";
		if (problem == NULL && item.committing)
			problem = "a transaction is committing to it";
		values[COLUMN_DATABASE] = upgrade_text(get_database_name(item.database), &nulls[COLUMN_DATABASE]);
		values[COLUMN_QUEUE] = CStringGetTextDatum(item.name);
		values[COLUMN_OWNER] = upgrade_text(GetUserNameFromId(item.roles[0], true), &nulls[COLUMN_OWNER]);
		values[COLUMN_UNFINISHED] = Int64GetDatum((int64) item.unfinished);
		values[COLUMN_DELAYED] = Int64GetDatum((int64) item.delayed);
		values[COLUMN_DEAD] = Int64GetDatum((int64) item.dead);
		values[COLUMN_PROBLEM] = upgrade_text(problem, &nulls[COLUMN_PROBLEM]);
		tuplestore_putvalues(result->setResult, result->setDesc, values, nulls);
		messages += item.unfinished + item.delayed + item.dead;
	}
	return messages;
}

/* List the queues of all databases, and say what an upgrade needs. */
Datum
qlog_upgrade_check(PG_FUNCTION_ARGS)
{
	uint64		messages;

	qlog_admin_check(fcinfo, QLOG_SUPERUSERS);
	qlog_enter_read();
	InitMaterializedSRF(fcinfo, 0);
	messages = upgrade_put_queues(fcinfo, qlog_state, NULL);
	ereport(NOTICE,
			(errmsg_plural("pg_upgrade will take along these queues and their %llu message",
						   "pg_upgrade will take along these queues and their %llu messages",
						   (unsigned long) messages, (unsigned long long) messages),
			 errhint("Give the new cluster the settings of qlog, and room for a copy of the directory \"%s\".",
					 qlog_directory())));
	return (Datum) 0;
}

/*
 * Read an argument that maps old OIDs to names, which `lookup` resolves. Two OIDs must not become
 * one, because names of queues or elements of an ACL could then collide.
 */
static void
upgrade_parse_map(NullableDatum argument, const char *name, Oid (*lookup) (const char *, bool), QlogOidMap *map)
{
	const char *form = "It must map OIDs to names, as in {\"16384\": \"shop\"}.";
	JsonbIterator *iterator;
	JsonbValue	value;

	if (argument.isnull)
		return;
	iterator = JsonbIteratorInit(&DatumGetJsonbP(argument.value)->root);
	if (JsonbIteratorNext(&iterator, &value, true) != WJB_BEGIN_OBJECT)
		qlog_arg_invalid(name, form);
	while (JsonbIteratorNext(&iterator, &value, true) == WJB_KEY)
	{
		uint64_t	old = 0;

		if (!qc_text_number(pnstrdup(value.val.string.val, value.val.string.len), &old) || old == 0 || old > OID_MAX ||
			JsonbIteratorNext(&iterator, &value, true) != WJB_VALUE || value.type != jbvString)
			qlog_arg_invalid(name, form);
		if (map->n == QLOG_OID_MAP_MAX)
			qlog_arg_invalid(name, psprintf("It may have up to %d elements.", QLOG_OID_MAP_MAX));
		map->from[map->n] = (Oid) old;
		map->to[map->n] = lookup(pnstrdup(value.val.string.val, value.val.string.len), false);
		for (uint32 i = 0; i < map->n; i++)
			if (map->to[i] == map->to[map->n])
				qlog_arg_invalid(name, "Each name may occur only once.");
		map->n++;
	}
}

/* Raise 22023 if an OID that is in use stays as it is, while the map gives its value to another. */
static void
upgrade_check_unique(const QlogOidMap *map, const char *name, Oid old)
{
	Oid			translated = qlog_oid_map(map, old);

	for (uint32 i = 0; i < map->n; i++)
		if (map->to[i] == translated && map->from[i] != old)
			qlog_arg_invalid(name, psprintf("It must also map OID %u.", old));
}

/* Refuse an adoption after which the sweeper would drop queues or take away their privileges. */
static void
upgrade_check_oids(QcState *st, const QlogAdoption *adoption)
{
	QlogInventory item = {0};

	while (qlog_inventory_next(st, NULL, &item))
	{
		upgrade_check_unique(&adoption->databases, "databases", item.database);
		for (uint32 i = 0; i < item.nroles; i++)
			upgrade_check_unique(&adoption->roles, "roles", item.roles[i]);
	}
	item.id = 0;
	while (qlog_inventory_next(st, adoption, &item))
	{
		const char *missing = upgrade_find_missing(&item);

		if (missing != NULL)
			ereport(ERROR,
					(errcode(ERRCODE_UNDEFINED_OBJECT),
					 errmsg("cannot adopt queue \"%s\"", item.name),
					 errdetail("Its %s.", missing),
					 errhint("If pg_upgrade did not make this cluster, map the old OIDs to names with the arguments \"databases\" and \"roles\".")));
	}
}

static QcStatus
upgrade_read_rows(void *store, const uint8_t *prefix, size_t len, QcRowVisitor visit, void *arg, QcError *err)
{
	return qs_read_prefix(store, prefix, len, visit, arg, err);
}

static bool
upgrade_is_unfolded(void *store, const uint8_t *prefix, size_t len)
{
	return qs_is_unfolded(store, prefix, len);
}

/* Load the checkpoint into private memory. A refused start does not have the store open. */
static QcState *
upgrade_load_checkpoint(void)
{
	QcStateConfig config = {
		.state_bytes = (uint64) qlog_state_memory * 1024, .index_bytes = UNUSED_BYTES, .dedup_bytes = UNUSED_BYTES,
		.max_leased = QC_FLIGHTS_MAX, .max_waiters = 1, .ceiling_bytes = (uint64) qlog_ceiling.kb * 1024
	};
	void	   *block = MemoryContextAllocHuge(CurrentMemoryContext, qc_state_size(&config) + PG_CACHE_LINE_SIZE);
	QcState    *st = qc_state_init((void *) CACHELINEALIGN(block), &config);
	const char *site = qlog_site(QC_SITE_CHECKPOINT);
	char	   *path = psprintf("%s/store", site[0] == '\0' ? qlog_directory() : site);
	QsStore    *store;
	QcError		err;
	QcStatus	status;

	status = qs_open(path, (uint64) qlog_checkpoint_max_size * 1024 * 1024, false, true, &store, &err);
	if (status == QC_OK)
	{
		QcSleepHost host = {.context = store, .read = upgrade_read_rows, .is_unfolded = upgrade_is_unfolded};

		st->sleep.host = &host;
		status = qs_deltas_load(store, &err);
		qc_sleeper_expect_deltas(st, qs_unfolded(store));
		if (status == QC_OK)
			status = qs_read(store, qc_sleeper_load, st, &err);
		if (status == QC_OK)
			status = qc_sleeper_loaded(st, qlog_now(), qlog_monotonic(), &err);
		st->sleep.host = NULL;
		qs_close(store);
	}
	if (status == QC_OK && st->nepochs == 0)
		status = qc_error_at(&err, QC_MISSING, "store", UINT64_MAX, "the old cluster has not stored a checkpoint");
	if (status != QC_OK)
		qlog_report(ERROR, &err, "could not read the checkpoint of the old cluster");
	return st;
}

/* Is the start refused because the directory belongs to another cluster? */
static bool
upgrade_is_foreign(void)
{
	bool		failed = pg_atomic_read_u32(&qlog_shared->gate) == QLOG_GATE_FAILED;

	pg_read_barrier();
	return failed && qlog_adoption_helps(&qlog_shared->gate_error);
}

static bool
upgrade_is_starting(void)
{
	return pg_atomic_read_u32(&qlog_shared->gate) == QLOG_GATE_STARTING && !qlog_shared->no_launcher;
}

/* Sleep as long as the gate is in some condition. Interruptible. */
static void
upgrade_wait_while(bool (*condition) (void))
{
	while (condition())
		(void) ConditionVariableTimedSleep(&qlog_shared->gate_cv, LOOK_MS, QLOG_WAIT_EVENT("QlogRecovery"));
	ConditionVariableCancelSleep();
}

static void
upgrade_hint_standby(void *unused)
{
	(void) unused;
	errhint("Call it on the primary. Then stop the primary and this standby, and replace this server's directory with a copy of the primary's.");
}

/*
 * Does a foreign directory wait for a request? Returns false if it is adopted already, and raises an
 * error for any other. The lock keeps other callers out until the transaction ends, and the request
 * of a cancelled call is waited for.
 */
static bool
upgrade_finds_foreign(void)
{
	ErrorContextCallback context = {.previous = error_context_stack, .callback = upgrade_hint_standby};
	QcError		ignored;

	if (qlog_shared == NULL)
		qlog_gate_check();
	error_context_stack = &context;
	PreventCommandDuringRecovery("qlog_adopt()");
	error_context_stack = context.previous;
	qlog_lock_database(InvalidOid);
	upgrade_wait_while(upgrade_is_starting);
	if (qlog_adoption_read(palloc(sizeof(QlogAdoption)), &ignored) == QC_OK)
		upgrade_wait_while(upgrade_is_foreign);
	if (upgrade_is_foreign())
		return true;
	qlog_gate_check();
	if (qlog_witness_has_adopted())
		return false;
	ereport(ERROR,
			(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
			 errmsg("there is nothing to adopt"),
			 errdetail("The directory \"%s\" belongs to this cluster already.", qlog_directory()),
			 errhint("If queues are missing, stop the server, move this directory away, put the old cluster's in its place, and start again.")));
}

/* Raise 55000 if the directory has work from the WAL that only its own cluster can decide. */
static void
upgrade_require_recovered(void)
{
	bool		standby = false;
	QcFollowing seqs;
	uint64_t	stashed = 0;
	QcError		err;

	if (qc_following_read(qlog_io(), &standby, &seqs, &err) != QC_OK ||
		qc_stash_bytes(qlog_io(), &stashed, &err) != QC_OK)
		qlog_report(ERROR, &err, "could not examine the directory of the old cluster");
	if (standby || stashed > 0)
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("the directory does not come from a cleanly stopped primary"),
				 errhint("Start the old primary, call qlog_upgrade_check(), stop it cleanly, and take its directory again. "
						 "After pg_createsubscriber the publisher has the messages: stop this server, move its directory and the file qlog.witness away, start it, and call qlog_finish_move().")));
}

/* Say why the directory may lack queue work of the cluster, or return NULL. */
static const char *
upgrade_find_later_work(const QlogLastStop *stop, const QlogAdoption *adoption)
{
	QcIdentity	identity = {0};
	QcError		err;

	if (stop->next_xid == 0)
		return "It was copied while its server ran, or after a crash.";

	/* Maps mean a restored dump, whose cluster has transaction ids of its own. */
	if (adoption->databases.n + adoption->roles.n == 0 && qlog_last_stop_is_outdated(stop))
		return "The old cluster has run again since it stopped with this directory.";
	if (qc_dir_read_ids(qlog_io(), &identity, &err) != QC_OK)
		qlog_report(ERROR, &err, "could not examine the directory of the old cluster");
	if (qlog_witness_seq(identity.directory_id) > stop->seq)
		return "This cluster has already adopted another copy of it, and has run with that.";
	return NULL;
}

/* Raise 55000 if the directory is older than the tables. With qlog.allow_gap that is only a warning. */
static void
upgrade_require_current(const QlogAdoption *adoption)
{
	QlogLastStop stop;
	QcError		err;
	QcStatus	status = qlog_last_stop_read(qlog_io(), &stop, &err);
	const char *why = status == QC_OK ? upgrade_find_later_work(&stop, adoption) : NULL;

	if (status == QC_MISSING)
		ereport(WARNING,
				(errmsg("cannot tell whether the directory is from the old cluster's last stop"),
				 errdetail("Versions of qlog before 1.2 do not record that.")));
	else if (status != QC_OK)
		qlog_report(qlog_allow_gap ? WARNING : ERROR, &err, "could not examine the directory of the old cluster");
	else if (why != NULL)
		ereport(qlog_allow_gap ? WARNING : ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("the directory is older than the cluster's last stop"),
				 errdetail_internal("%s", why),
				 errhint("Stop this server, and put the directory of that stop in its place. If that is lost, set \"qlog.allow_gap\" to give up the later queue work. "
						 "If pg_upgrade did not make this cluster, pass the arguments \"databases\" and \"roles\".")));
}

/* Check the foreign directory. Unless this is a dry run, have it adopted and wait for the result. */
Datum
qlog_adopt(PG_FUNCTION_ARGS)
{
	QlogAdoption *adoption = palloc0(sizeof(QlogAdoption));
	QcState    *foreign;
	QcError		err;

	qlog_admin_check(fcinfo, QLOG_SUPERUSERS);
	adoption->system = GetSystemIdentifier();
	upgrade_parse_map(fcinfo->args[ARG_DATABASES], "databases", get_database_oid, &adoption->databases);
	upgrade_parse_map(fcinfo->args[ARG_ROLES], "roles", get_role_oid, &adoption->roles);
	InitMaterializedSRF(fcinfo, 0);
	if (!upgrade_finds_foreign())
	{
		(void) upgrade_put_queues(fcinfo, qlog_state, NULL);
		ereport(NOTICE, (errmsg("the directory \"%s\" has been adopted already", qlog_directory())));
		return (Datum) 0;
	}
	upgrade_require_recovered();
	qlog_handover_check_copies();
	upgrade_require_current(adoption);
	foreign = upgrade_load_checkpoint();
	if (PG_ARGISNULL(ARG_DRY_RUN) || PG_GETARG_BOOL(ARG_DRY_RUN))
	{
		(void) upgrade_put_queues(fcinfo, foreign, adoption);
		ereport(NOTICE,
				(errmsg("nothing has been adopted yet"),
				 errhint("Repeat the call with dry_run => false.")));
		return (Datum) 0;
	}
	PreventCommandIfReadOnly("qlog_adopt()");
	upgrade_check_oids(foreign, adoption);
	if (qlog_adoption_write(qlog_io(), adoption, &err) != QC_OK)
		qlog_report(ERROR, &err, "could not ask for the adoption");
	upgrade_wait_while(upgrade_is_foreign);
	qlog_gate_check();
	(void) upgrade_put_queues(fcinfo, qlog_state, NULL);
	return (Datum) 0;
}
