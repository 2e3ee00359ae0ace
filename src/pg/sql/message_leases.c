/*
 * message_leases.c
 *		queue_message_leases: the leases that hold one message.
 */
#include "postgres.h"

#include "funcapi.h"
#include "miscadmin.h"
#include "utils/acl.h"
#include "utils/uuid.h"

#include "pg/base/row.h"
#include "pg/catalog/extension.h"
#include "pg/catalog/list.h"
#include "pg/catalog/lookup.h"
#include "pg/group/copies.h"
#include "pg/shared/gate.h"
#include "pg/shared/shmem.h"

/* Arguments. */
enum
{
	ARG_QUEUE,
	ARG_MESSAGE_ID
};

PG_FUNCTION_INFO_V1(queue_message_leases);

/* Raise 42501 unless the role may read qlog_messages, so that an administrator's REVOKE applies here too. */
static void
leases_check_table(void)
{
	Oid			table = qlog_extension_relation("qlog_messages");

	if (!OidIsValid(table) || pg_class_aclcheck(table, GetUserId(), ACL_SELECT) != ACLCHECK_OK)
		aclcheck_error(ACLCHECK_NO_PRIV, OBJECT_FOREIGN_TABLE, "qlog_messages");
}

/* Add the row of a holder, unless its lease has ended meanwhile. Takes the state lock in shared mode. */
static void
leases_put_holder(FunctionCallInfo fcinfo, const QlogHolder *holder)
{
	const QcLease *lease;
	char		name[QLOG_NAME_MAX];
	uint16		name_len = 0;
	QlogRow		row = {0};

	qlog_lock_state_shared();
	lease = qc_lease_by_id(qlog_state, holder->lease);
	if (lease != NULL)
	{
		const QcGroup *group = QC_AT(qlog_state, QcGroup, lease->group);

		name_len = group->name_len;
		memcpy(name, qc_name_at(qlog_state, group->name), name_len);
	}
	qlog_unlock_state();
	if (lease == NULL)
		return;
	qlog_row_add(&row, qlog_text_datum(name, name_len));
	qlog_row_add(&row, Int64GetDatum((int64) holder->lease));
	qlog_row_put(fcinfo, &row);
}

/* Return a row for each lease on a copy of the message. As in qlog_messages, a role that may not see ids finds nothing. */
Datum
queue_message_leases(PG_FUNCTION_ARGS)
{
	QlogQueue	queue;
	List	   *copies;

	qlog_enter_read();
	qlog_require(fcinfo, ARG_QUEUE, "queue");
	leases_check_table();
	qlog_queue_require(qlog_queue_name(PG_GETARG_DATUM(ARG_QUEUE)), &queue);
	InitMaterializedSRF(fcinfo, 0);

	/* A join with qlog_messages passes NULL for the ids that it hides. */
	if (PG_ARGISNULL(ARG_MESSAGE_ID) || queue.own || !qlog_queue_shows_ids(queue.id, queue.owner, queue.flags))
		return (Datum) 0;
	copies = qlog_copies(queue.id, queue.log, PG_GETARG_UUID_P(ARG_MESSAGE_ID)->data);
	for (int i = 0; i < list_length(copies); i++)
	{
		const QlogCopy *copy = list_nth(copies, i);

		for (uint32 k = 0; k < copy->n; k++)
		{
			if (copy->holders[k].lease != 0)
				leases_put_holder(fcinfo, &copy->holders[k]);
		}
	}
	qlog_list_check_read(&(QlogListed) {.queue = queue}, false);
	return (Datum) 0;
}
