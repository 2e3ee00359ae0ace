/*
 * subscriptions.c
 *		Counting the subscriptions of logical replication (subscriptions.h).
 *
 * Logical replication needs background workers too, so qlog's launcher leaves room for them. It
 * reads no catalog, so the processes that it starts count the subscriptions for it.
 */
#include "postgres.h"

#include "access/genam.h"
#include "access/htup_details.h"
#include "access/table.h"
#include "access/xact.h"
#include "catalog/pg_subscription.h"
#include "storage/lmgr.h"
#include "utils/inval.h"
#include "utils/syscache.h"

#include "pg/handler/subscriptions.h"
#include "pg/shared/registry.h"

static bool must_count = true;

/*
 * Syscache callback: have the subscriptions counted again. The catalog is shared, so this is
 * called for the subscriptions of every database.
 */
static void
subscriptions_on_change(Datum arg, int cache, uint32 hash)
{
	(void) arg;
	(void) cache;
	(void) hash;
	must_count = true;
}

/* Begin to notice changes of subscriptions. Called once the process has connected. */
void
qlog_subscriptions_watch(void)
{
	CacheRegisterSyscacheCallback(SUBSCRIPTIONOID, subscriptions_on_change, (Datum) 0);
}

/* Count the enabled subscriptions of all databases. The caller has locked the catalog. */
static int
subscriptions_count_enabled(void)
{
	Relation	catalog = table_open(SubscriptionRelationId, NoLock);
	SysScanDesc scan = systable_beginscan(catalog, InvalidOid, false, NULL, 0, NULL);
	HeapTuple	row;
	int			count = 0;

	while ((row = systable_getnext(scan)) != NULL)
		count += ((Form_pg_subscription) GETSTRUCT(row))->subenabled;
	systable_endscan(scan);
	table_close(catalog, NoLock);
	return count;
}

/*
 * Store the number of enabled subscriptions in the shared registry, unless this process has
 * counted them since their last change. Call this outside a transaction.
 */
void
qlog_subscriptions_count(void)
{
	if (!must_count)
		return;
	StartTransactionCommand();

	/*
	 * Do not wait for the catalog, which DROP SUBSCRIPTION may lock while it waits for the
	 * publisher. must_count then stays set, and the next call tries again.
	 */
	while (must_count && ConditionalLockRelationOid(SubscriptionRelationId, AccessShareLock))
	{
		int			count;

		must_count = false;
		count = subscriptions_count_enabled();

		/* Publish the count. If it has changed, have the launcher look at the registry at once. */
		qlog_lock_state();
		if (count != qlog_registry->nsubscriptions)
			qlog_registry_look_at(0);
		qlog_registry->nsubscriptions = count;
		qlog_unlock_state();

		/*
		 * After a concurrent change, our count may have overwritten a newer one of another
		 * process. The invalidation then sets must_count, and we count again.
		 */
		AcceptInvalidationMessages();
	}
	CommitTransactionCommand();
}
