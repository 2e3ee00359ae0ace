/*
 * sweeper.c
 *		The sweeper duty: finding queues that refer to dropped databases or roles.
 *
 * Normally DROP DATABASE drops the database's queues, and DROP ROLE is refused while a queue names
 * the role. But both can run while qlog is not loaded or is out of service. An OID counts as gone
 * if two scans, qlog.sweep_naptime apart, both miss it.
 *
 * The queues of a missing database are dropped. A missing role loses its privileges, and its
 * queues go to the bootstrap superuser, because its OID may be reused. Each change is an entry
 * outside the WAL; if it is lost, later scans repeat it.
 *
 * A scan is a short transaction without a database, so it blocks no DROP or ALTER. Called by
 * duty.c.
 */

#include "pg/worker/duty.h"
#include "postgres.h"

#include "access/genam.h"
#include "access/heapam.h"
#include "access/htup_details.h"
#include "access/table.h"
#include "access/tableam.h"
#include "access/xact.h"
#include "catalog/pg_authid.h"
#include "catalog/pg_database.h"
#include "miscadmin.h"

#include "pg/base/settings.h"
#include "pg/base/times.h"
#include "pg/catalog/alter.h"
#include "pg/catalog/list.h"
#include "pg/log/append.h"
#include "pg/worker/monitor.h"
#include "pg/worker/worker.h"

#define SWEEP_FAILED	"could not sweep a queue"
#define MISSING_MAX 1024		/* per scan; more are found by the next ones */

/* OIDs, sorted. */
typedef struct Oids
{
	Oid		   *oid;
	uint32		n;
} Oids;

/* Sorted sets of the OIDs that queues refer to but the catalogs lack. */
typedef struct Missing
{
	Oid			databases[MISSING_MAX];
	uint32		ndatabases;
	Oid			roles[MISSING_MAX];
	uint32		nroles;
} Missing;

static int
sweeper_compare_oids(const void *a, const void *b)
{
	Oid			x = *(const Oid *) a;
	Oid			y = *(const Oid *) b;

	return x < y ? -1 : x > y;
}

static bool
sweeper_has_oid(const Oid *sorted, uint32 n, Oid oid)
{
	return bsearch(&oid, sorted, n, sizeof(Oid), sweeper_compare_oids) != NULL;
}

/* Return the sorted OIDs of pg_database or pg_authid. The caller is in a transaction. */
static Oids
sweeper_read_oids(Oid catalog)
{
	Oids		oids = {palloc(1024 * sizeof(Oid)), 0};
	uint32		max = 1024;
	Relation	relation = table_open(catalog, AccessShareLock);
	TableScanDesc scan = table_beginscan_catalog(relation, 0, NULL);
	HeapTuple	tuple;

	Assert(IsTransactionState());
	while ((tuple = heap_getnext(scan, ForwardScanDirection)) != NULL)
	{
		if (oids.n == max)
		{
			max *= 2;
			oids.oid = repalloc_huge(oids.oid, max * sizeof(Oid));
		}
		oids.oid[oids.n++] = catalog == DatabaseRelationId ?
			((Form_pg_database) GETSTRUCT(tuple))->oid : ((Form_pg_authid) GETSTRUCT(tuple))->oid;
	}
	table_endscan(scan);
	table_close(relation, AccessShareLock);
	qsort(oids.oid, oids.n, sizeof(Oid), sweeper_compare_oids);
	return oids;
}

/* Add an OID to a sorted set. */
static void
sweeper_add_oid(Oid *set, uint32 *n, Oid oid)
{
	uint32		at = *n;

	if (*n == MISSING_MAX || sweeper_has_oid(set, *n, oid))
		return;
	while (at > 0 && set[at - 1] > oid)
	{
		set[at] = set[at - 1];
		at--;
	}
	set[at] = oid;
	(*n)++;
}

/*
 * Add a live queue's database, owner and grantees to *missing if the catalogs lack them. The
 * caller holds the state lock.
 */
static void
sweeper_check_queue(const QcQueue *queue, const Oids *databases, const Oids *roles, Missing *missing)
{
	qc_assert_locked(qlog_state);
	if (queue->state != QC_QUEUE_LIVE)
		return;
	if (!sweeper_has_oid(databases->oid, databases->n, queue->database))
		sweeper_add_oid(missing->databases, &missing->ndatabases, queue->database);
	if (!sweeper_has_oid(roles->oid, roles->n, queue->owner))
		sweeper_add_oid(missing->roles, &missing->nroles, queue->owner);
	for (const QcGrant *grant = QC_AT(qlog_state, QcGrant, queue->grants); grant != NULL;
		 grant = QC_AT(qlog_state, QcGrant, grant->next))
	{
		if (OidIsValid(grant->grantee) && !sweeper_has_oid(roles->oid, roles->n, grant->grantee))
			sweeper_add_oid(missing->roles, &missing->nroles, grant->grantee);
	}
}

/*
 * Find the missing OIDs, in a transaction of its own. The queues are listed before the catalogs
 * are read, so the objects that they refer to have committed by then. A queue altered since may
 * cause a false finding, which the next scan will not repeat. Takes the state lock in shared mode.
 */
static void
sweeper_find_missing(Missing *missing)
{
	Oids		databases;
	Oids		roles;
	uint64	   *ids;
	uint32		n;

	missing->ndatabases = missing->nroles = 0;
	StartTransactionCommand();
	ids = qlog_list_queues(InvalidOid, InvalidOid, &n);
	databases = sweeper_read_oids(DatabaseRelationId);
	roles = sweeper_read_oids(AuthIdRelationId);
	for (uint32 i = 0; i < n; i++)
	{
		const QcQueue *queue;

		CHECK_FOR_INTERRUPTS();
		qlog_lock_state_shared();
		queue = qc_queue_by_id(qlog_state, ids[i]);
		if (queue != NULL)
			sweeper_check_queue(queue, &databases, &roles, missing);
		qlog_unlock_state();
	}
	CommitTransactionCommand();
}

/* A queue to be swept. */
typedef struct Sweep
{
	uint64		queue;
	const Missing *missing;		/* by both scans */
} Sweep;

/*
 * Encode the drop of the queue, or return 0 if there is nothing to do. The caller holds the
 * state lock exclusively.
 */
static uint32
sweeper_encode_drop(void *context, QcWriter *w)
{
	const Sweep *sweep = context;
	const QcQueue *queue = qc_queue_by_id(qlog_state, sweep->queue);
	QcQueueDrop drop = {.queue = sweep->queue};

	qc_assert_exclusive(qlog_state);
	if (queue == NULL || queue->state != QC_QUEUE_LIVE ||
		!sweeper_has_oid(sweep->missing->databases, sweep->missing->ndatabases, queue->database))
		return 0;
	qc_effect_put(w, QC_EFFECT_QUEUE_DROP, &drop, 0);
	return 1;
}

static bool
sweeper_role_is_missing(const Sweep *sweep, Oid role)
{
	return sweeper_has_oid(sweep->missing->roles, sweep->missing->nroles, role);
}

/*
 * Count the grants that remain under `owner`, who becomes their grantor, and encode them if w is
 * given. The caller holds the state lock.
 */
static uint32
sweeper_put_grants(const Sweep *sweep, const QcQueue *queue, Oid owner, QcWriter *w)
{
	uint32		n = 0;

	qc_assert_locked(qlog_state);
	for (const QcGrant *grant = QC_AT(qlog_state, QcGrant, queue->grants); grant != NULL;
		 grant = QC_AT(qlog_state, QcGrant, grant->next))
	{
		bool		owners = grant->grantee == queue->owner;
		QcQueueAlterItem item = {.grantee = owners ? owner : grant->grantee, .grantor = owner,
			.privileges = grant->privileges};

		if (!owners && sweeper_role_is_missing(sweep, grant->grantee))
			continue;
		if (w != NULL)
			qc_effect_put_item(w, QC_EFFECT_QUEUE_ALTER, &item);
		n++;
	}
	return n;
}

/*
 * Encode the queue's definition without the missing roles. Returns 0 if nothing changes, or if
 * the queue is being altered and must wait for the next scan. The caller holds the state lock
 * exclusively.
 */
static uint32
sweeper_encode_alter(void *context, QcWriter *w)
{
	const Sweep *sweep = context;
	const QcQueue *queue = qc_queue_by_id(qlog_state, sweep->queue);
	uint8		options[QC_OPTIONS_ENCODED_MAX];
	QcQueueAlter alter = {.queue = sweep->queue};
	QcWriter	options_writer;

	qc_assert_exclusive(qlog_state);
	if (queue == NULL || queue->state != QC_QUEUE_LIVE || queue->nalters > 0)
		return 0;
	alter.owner = sweeper_role_is_missing(sweep, queue->owner) ? BOOTSTRAP_SUPERUSERID : queue->owner;
	if (alter.owner == queue->owner && sweeper_put_grants(sweep, queue, alter.owner, NULL) == queue->ngrants)
		return 0;
	alter.flags = queue->flags;
	alter.name.bytes = (const uint8_t *) qc_name_at(qlog_state, queue->name);
	alter.name.len = queue->name_len;
	qc_writer_init(&options_writer, options, sizeof(options));
	qc_options_put(&options_writer, &queue->options);
	alter.options.bytes = options;
	alter.options.len = (uint16) options_writer.len;
	qc_effect_put(w, QC_EFFECT_QUEUE_ALTER, &alter, sweeper_put_grants(sweep, queue, alter.owner, NULL));
	(void) sweeper_put_grants(sweep, queue, alter.owner, w);
	return 1;
}

/* Log `entry` for each queue of a database or of a role. Returns how many queues have changed. */
static uint32
sweeper_change_queues(QlogWorker *worker, const Missing *missing, Oid database, Oid role, QlogSmallEntry entry)
{
	uint32		swept = 0;
	uint32		n;
	uint64	   *ids = qlog_list_queues(database, role, &n);

	for (uint32 i = 0; i < n && !qlog_worker_shutdown(); i++)
	{
		Sweep		sweep = {ids[i], missing};
		QcError		err;

		qc_error_clear(&err);
		entry.context = &sweep;
		if (qlog_try_log_small(&entry, &err) != QC_OK)
			qlog_worker_error(worker, &err, SWEEP_FAILED);
		if (entry.seq == 0)
			continue;
		pg_atomic_fetch_add_u32(&qlog_shared->catalog_generation, 1);
		swept++;
	}
	pfree(ids);
	return swept;
}

/* Drop the queues of a database that is gone. */
static void
sweeper_drop_database_queues(QlogWorker *worker, const Missing *missing, Oid database)
{
	QcQueueDrop drop = {0};
	QlogSmallEntry entry = {.encode = sweeper_encode_drop, .max_bytes = qc_effect_size(QC_EFFECT_QUEUE_DROP, &drop, 0)};
	uint32		swept = sweeper_change_queues(worker, missing, database, InvalidOid, entry);

	if (swept > 0)
		ereport(LOG,
				(errmsg("qlog: dropped %u queues of the database with OID %u, which does not exist any more",
						swept, database)));
}

/* Remove a dropped role from all queues that name it. */
static void
sweeper_remove_role(QlogWorker *worker, const Missing *missing, Oid role)
{
	QcQueueAlter largest = {.name = {NULL, QLOG_NAME_MAX},
		.options = {NULL, QC_OPTIONS_ENCODED_MAX}};
	QlogSmallEntry entry = {.encode = sweeper_encode_alter,
		.max_bytes = qc_effect_size(QC_EFFECT_QUEUE_ALTER, &largest, QLOG_GRANTS_MAX),
		.needs = {.nalters = 1, .ngrants = QLOG_GRANTS_MAX, .names = {1, 1, 1, 1}}};
	uint32		swept = sweeper_change_queues(worker, missing, InvalidOid, role, entry);

	if (swept > 0)
		ereport(LOG,
				(errmsg("qlog: took the role with OID %u, which does not exist any more, out of %u queues",
						role, swept)));
}

/* Set *found to the OIDs that both scans have missed. */
static void
sweeper_intersect(const Missing *earlier, const Missing *now, Missing *found)
{
	found->ndatabases = found->nroles = 0;
	for (uint32 i = 0; i < now->ndatabases; i++)
	{
		if (sweeper_has_oid(earlier->databases, earlier->ndatabases, now->databases[i]))
			sweeper_add_oid(found->databases, &found->ndatabases, now->databases[i]);
	}
	for (uint32 i = 0; i < now->nroles; i++)
	{
		if (sweeper_has_oid(earlier->roles, earlier->nroles, now->roles[i]))
			sweeper_add_oid(found->roles, &found->nroles, now->roles[i]);
	}
}

/* Scan once, and clean up after the databases and roles that the previous scan missed too. */
static void
sweeper_run_pass(QlogWorker *worker)
{
	static Missing missing[2];
	static Missing found;
	static int	last = 0;
	int64		began = qlog_monotonic();

	sweeper_find_missing(&missing[1 - last]);
	sweeper_intersect(&missing[last], &missing[1 - last], &found);
	last = 1 - last;

	for (uint32 i = 0; i < found.ndatabases; i++)
		sweeper_drop_database_queues(worker, &found, found.databases[i]);
	for (uint32 i = 0; i < found.nroles; i++)
		sweeper_remove_role(worker, &found, found.roles[i]);
	if (found.ndatabases + found.nroles == 0)
		qlog_worker_withdraw(worker, SWEEP_FAILED);
	worker->passes++;
	worker->last_pass_us = qlog_monotonic() - began;
	worker->last_pass_at = GetCurrentTimestamp();
}

static bool
sweeper_has_queues(void)
{
	bool		any;

	qlog_lock_state_shared();
	any = qlog_state->queues.head != 0;
	qlog_unlock_state();
	return any;
}

/* Run a pass if qlog.sweep_naptime is over and any queue exists. */
static int64
sweeper_pass_if_due(QlogWorker *row)
{
	static int64 last = 0;
	int64		left;

	if (last == 0)
		last = qlog_monotonic();
	left = qlog_duty_left(last + (int64) qlog_sweep_naptime * USECS_PER_SEC);
	if (left > 0)
		return left;
	if (sweeper_has_queues())
	{
		qlog_worker_state(row, "scan");
		sweeper_run_pass(row);
		qlog_monitor_sweep();
		qlog_worker_state(row, "idle");
	}
	last = qlog_monotonic();
	return qlog_duty_left(last + (int64) qlog_sweep_naptime * USECS_PER_SEC);
}

int64
qlog_sweeper_step(QlogWorker *row)
{
	int64		again = sweeper_pass_if_due(row);

	return qlog_sooner(again, qlog_monitor_step(row));
}
