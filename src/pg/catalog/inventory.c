/*
 * inventory.c
 *		Copying the facts about queues out of a state (inventory.h).
 */
#include "pg/catalog/inventory.h"

#include "miscadmin.h"

#include "pg/shared/shmem.h"

#include "core/delivery/view.h"
#include "core/state/walk.h"

/* Copy the facts about a queue. The caller holds the state lock, at least shared. */
static void
inventory_copy_queue(QcState *st, const QcQueue *queue, QlogInventory *item)
{
	item->id = queue->id;
	item->dropped = queue->state == QC_QUEUE_DEAD;
	if (item->dropped)
		return;
	memcpy(item->name, qc_name_at(st, queue->name), queue->name_len);
	item->name[queue->name_len] = '\0';
	item->database = queue->database;
	item->roles[0] = queue->owner;
	item->nroles = 1;
	for (const QcGrant *grant = QC_AT(st, QcGrant, queue->grants); grant != NULL && item->nroles < QLOG_INVENTORY_ROLES;
		 grant = QC_AT(st, QcGrant, grant->next))
		if (OidIsValid(grant->grantee))
			item->roles[item->nroles++] = grant->grantee;
	item->unfinished = qc_view_depth(st, queue);
	item->delayed = queue->delayed;
	item->dead = queue->dead;
	item->damaged = queue->damaged;
	item->committing = queue->state != QC_QUEUE_LIVE || queue->unsettled_bytes > 0 || queue->nalters > 0;
}

bool
qlog_inventory_next(QcState *st, const QlogAdoption *adoption, QlogInventory *item)
{
	const QcQueue *queue;

	do
	{
		CHECK_FOR_INTERRUPTS();
		qlog_lock_state_shared();
		queue = qc_queue_after(st, item->id);
		if (queue != NULL)
			inventory_copy_queue(st, queue, item);
		qlog_unlock_state();
	} while (queue != NULL && item->dropped);
	if (queue != NULL && adoption != NULL)
	{
		item->database = qlog_oid_map(&adoption->databases, item->database);
		for (uint32 i = 0; i < item->nroles; i++)
			item->roles[i] = qlog_oid_map(&adoption->roles, item->roles[i]);
	}
	return queue != NULL;
}
