/*
 * unpublished.c
 *		The notices of CREATE PUBLICATION and CREATE SUBSCRIPTION (unpublished.h).
 */
#include "pg/catalog/unpublished.h"

#include "access/table.h"
#include "nodes/parsenodes.h"

#include "pg/catalog/extension.h"
#include "pg/catalog/restore.h"
#include "pg/catalog/stored.h"

bool
qlog_unpublished_concerns(const Node *statement)
{
	return (IsA(statement, CreatePublicationStmt) || IsA(statement, CreateSubscriptionStmt)) && !qlog_restore_is_running();
}

/* Does this database have a queue? Its stored rows tell, even while qlog is out of service. */
static bool
unpublished_finds_queue(void)
{
	bool		busy;
	Relation	table = qlog_stored_open(AccessShareLock, &busy);
	bool		found;

	if (table == NULL)
		return busy;
	found = !qlog_stored_is_empty(table);
	table_close(table, AccessShareLock);
	return found;
}

void
qlog_unpublished_notify(const Node *statement)
{
	if (IsA(statement, CreatePublicationStmt) && unpublished_finds_queue())
		ereport(NOTICE,
				(errmsg("publication \"%s\" does not carry the messages of this database's queues",
						((const CreatePublicationStmt *) statement)->pubname),
				 errhint(QLOG_UNPUBLISHED_HINT)));

	/*
	 * A subscriber cannot see whether its publisher has queues, but a copied schema has brought
	 * the extension.
	 */
	if (IsA(statement, CreateSubscriptionStmt) && OidIsValid(qlog_extension_oid()))
		ereport(NOTICE,
				(errmsg("subscription \"%s\" does not bring the messages of the publisher's queues, if it has any",
						((const CreateSubscriptionStmt *) statement)->subname),
				 errhint(QLOG_UNPUBLISHED_HINT)));
}
