/*
 * subscriptions.c
 *		Counting the subscriptions of logical replication (subscriptions.h).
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

void
qlog_subscriptions_count(void)
{
	if (!must_count)
		return;
	StartTransactionCommand();

	/*
	 * DROP SUBSCRIPTION may lock the catalog while it waits for the publisher. The next
	 * transaction then tries again.
	 */
	while (must_count && ConditionalLockRelationOid(SubscriptionRelationId, AccessShareLock))
	{
		int			count;

		must_count = false;
		count = subscriptions_count_enabled();
		qlog_lock_state();
		if (count != qlog_registry->nsubscriptions)
			qlog_registry_look_at(0);
		qlog_registry->nsubscriptions = count;
		qlog_unlock_state();

		/* If there was a change meanwhile, this count may have replaced a newer one. */
		AcceptInvalidationMessages();
	}
	CommitTransactionCommand();
}
