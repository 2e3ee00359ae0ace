/*
 * claim_deaths.c
 *		qlog_claim_deaths and qlog_confirm_deaths, by which the runners of a group report each death once.
 *
 * A message "dies" when its consumer group gives up on it, and it then usually becomes a dead
 * letter. A "runner" is a client process that consumes for the group. If no consumer has caused a
 * death by its own answer, none knows of it. So shared memory lists such deaths
 * (pg/shared/deaths.h), and one runner claims them, reports them to the application, and confirms
 * that it has done so.
 */
#include "postgres.h"

#include "catalog/pg_type.h"
#include "miscadmin.h"
#include "port/pg_bswap.h"
#include "utils/array.h"

#include "pg/catalog/lookup.h"
#include "pg/jobs/jobs.h"
#include "pg/group/dead_walk.h"
#include "pg/group/group.h"
#include "pg/shared/gate.h"
#include "pg/shared/shmem.h"

#define CLAIM_BYTES (1024 * 1024)	/* A claim ends with the letter that reaches this size. */

PG_FUNCTION_INFO_V1(qlog_claim_deaths);
PG_FUNCTION_INFO_V1(qlog_confirm_deaths);

/*
 * Return the id of the named queue, or 0 if there is nothing to do for it: the server has no
 * unreported deaths at all, the queue is missing, or the current role may not pop from it. A
 * missing queue is no error, and is not waited for, because the runner may be creating it.
 */
static uint64
claim_find_queue(Datum queue_name)
{
	QlogName	name = qlog_queue_name(queue_name);
	const QcQueue *found = NULL;
	QlogQueue	queue;
	uint64		id;

	qlog_lock_state_shared();
	if (qlog_shared->deaths.ngroups > 0)
		found = qc_queue_by_name(qlog_state, MyDatabaseId, name.text, name.len);
	id = found != NULL ? found->id : 0;
	qlog_unlock_state();
	if (id == 0 || !qlog_queue_by_id(id, &queue))
		return 0;
	return qlog_acl_has(&queue, GetUserId(), QLOG_POP, ACLMASK_ANY) ? id : 0;
}

/*
 * Has a consumer's answer made the dead letter at this position? *size gets the bytes of its
 * payload and headers. A letter that is gone or cannot be read counts as unanswered and empty.
 */
static bool
claim_is_answered(uint64 side, uint64 position, uint64 *size)
{
	QlogDeadLetter letter;
	QcMessage	message;
	QcError		err;
	int64		created_at;

	*size = 0;
	if (!qlog_dead_find_committed(side, position, &letter) ||
		qlog_dead_read(&letter, &message, &created_at, &err) != QC_OK)
		return false;
	*size = (uint64) message.data_len + message.headers_len;
	return letter.cause == QC_DEAD_REJECTED || letter.cause == QC_DEAD_NACKED;
}

/*
 * Narrow a claim to its first run of unanswered letters, and end that run at CLAIM_BYTES. The rest
 * is left to the next claim. No lock may be held.
 *
 * The sender of an answer reports that death itself. The runner cannot always tell such letters
 * from the others, because their reasons may be closed to its role.
 */
static void
claim_narrow(QlogGroupDeaths *claim)
{
	uint64		bytes = 0;

	/* A claim is this long only if its side queue is gone, so there is nothing to read. */
	if (claim->end - claim->first > QLOG_CLAIM_LETTERS)
		return;
	for (uint64 position = claim->first; position < claim->end; position++)
	{
		uint64		size;

		if (!claim_is_answered(claim->side, position, &size))
			bytes += size;
		else if (position == claim->first)
			claim->first++;
		else
			claim->end = position;
		if (bytes >= CLAIM_BYTES)
			claim->end = position + 1;
	}
}

/*
 * Claim the group's next unreported dead messages in one queue. If there are any, emit a row with
 * the queue, the range of the dead letters, and the number of messages dropped without a letter.
 */
static void
claim_in_queue(FunctionCallInfo fcinfo, Datum queue_name, QlogName group_name)
{
	uint64		queue = claim_find_queue(queue_name);
	const QcGroup *group;
	QlogGroupDeaths claim;
	QlogRow		row = {0};
	bool		has_claim;

	if (queue == 0)
		return;
	qlog_lock_state();
	group = qlog_group_in_state(queue, group_name);
	has_claim = group != NULL && qlog_deaths_claim(group, &claim);
	qlog_unlock_state();
	if (!has_claim)
		return;
	claim_narrow(&claim);
	qlog_row_add(&row, queue_name);
	qlog_row_add(&row, qlog_jobs_place(claim.side, claim.first));
	qlog_row_add(&row, qlog_jobs_place(claim.side, claim.end));
	qlog_row_add(&row, Int64GetDatum((int64) claim.dropped));
	qlog_row_put(fcinfo, &row);
}

/*
 * SQL function: reserve a consumer group's unreported dead messages in the given queues, so that
 * only this runner reports them.
 */
Datum
qlog_claim_deaths(PG_FUNCTION_ARGS)
{
	QlogName	group_name;
	Datum	   *queues;
	int			nqueues;

	qlog_enter("qlog_claim_deaths()");
	qlog_require(fcinfo, 0, "queues");
	group_name = qlog_group_name(fcinfo, 1);
	deconstruct_array(PG_GETARG_ARRAYTYPE_P(0), TEXTOID, -1, false, TYPALIGN_INT, &queues, NULL, &nqueues);
	InitMaterializedSRF(fcinfo, 0);
	for (int i = 0; i < nqueues; i++)
		claim_in_queue(fcinfo, queues[i], group_name);
	return (Datum) 0;
}

/*
 * SQL function: note that the runner has reported the dead letters before end_place, which
 * qlog_claim_deaths() has returned.
 */
Datum
qlog_confirm_deaths(PG_FUNCTION_ARGS)
{
	QlogName	group_name;
	const QcGroup *group;
	const bytea *place;
	uint64		parts[2];		/* the side queue and the position */
	uint64		queue;

	qlog_enter("qlog_confirm_deaths()");
	qlog_require(fcinfo, 0, "queue");
	qlog_require(fcinfo, 2, "end_place");
	group_name = qlog_group_name(fcinfo, 1);

	/*
	 * Decode the place as qlog_jobs_place has encoded it: the id of the hidden partition with the
	 * group's dead letters, and a position there, both big-endian.
	 */
	place = PG_GETARG_BYTEA_PP(2);
	if (VARSIZE_ANY_EXHDR(place) < sizeof(parts))
		qlog_arg_invalid("end_place", "It must come from qlog_claim_deaths().");
	memcpy(parts, VARDATA_ANY(place), sizeof(parts));
	queue = claim_find_queue(PG_GETARG_DATUM(0));
	if (queue == 0)
		PG_RETURN_VOID();
	qlog_lock_state();
	group = qlog_group_in_state(queue, group_name);
	if (group != NULL)
		qlog_deaths_confirm(group, pg_ntoh64(parts[0]), pg_ntoh64(parts[1]));
	qlog_unlock_state();
	PG_RETURN_VOID();
}
