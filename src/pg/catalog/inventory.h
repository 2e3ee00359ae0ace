/*
 * inventory.h
 *		What each queue of a state holds, and whose it is, for the checks around an upgrade.
 */
#ifndef QLOG_CATALOG_INVENTORY_H
#define QLOG_CATALOG_INVENTORY_H

#include "postgres.h"

#include "pg/catalog/names.h"
#include "pg/files/adoption.h"

#include "core/state/state.h"

#define QLOG_INVENTORY_ROLES 1024	/* more than an ACL can name */

/* The facts about one queue, copied from a state. */
typedef struct QlogInventory
{
	uint64		id;
	char		name[QLOG_NAME_MAX + 1];
	Oid			database;
	uint32		nroles;
	Oid			roles[QLOG_INVENTORY_ROLES];	/* the owner, then the grantees */
	uint64		unfinished;
	uint64		delayed;
	uint64		dead;
	bool		dropped;
	bool		damaged;
	bool		committing;
} QlogInventory;

/*
 * Advance to the queue after item->id, or return false. Its OIDs are translated if there is an
 * adoption. Takes the state lock in shared mode, which does no harm to a private state.
 */
extern bool qlog_inventory_next(QcState *st, const QlogAdoption *adoption, QlogInventory *item);

#endif							/* QLOG_CATALOG_INVENTORY_H */
