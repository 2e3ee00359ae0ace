/*
 * digest.c
 *		qlog_state_digest: a value by which a queue can be compared between servers.
 */
#include "postgres.h"

#include "access/htup_details.h"
#include "funcapi.h"
#include "miscadmin.h"
#include "utils/builtins.h"

#include "pg/catalog/admin.h"
#include "pg/catalog/lookup.h"
#include "pg/shared/gate.h"
#include "pg/files/sleepers.h"

#include "core/delivery/digest.h"
#include "core/state/walk.h"

#define DIGEST_PASSES 10		/* over a queue that keeps changing, before giving up */

PG_FUNCTION_INFO_V1(qlog_state_digest);

/*
 * Make one pass over a queue, holding the shared state lock for one slice at a time. Returns false
 * if the queue is not committed, or was dropped meanwhile.
 */
static bool
digest_pass(uint64 id, QcDigest *digest)
{
	bool		exists = true;

	for (bool begun = false, done = false; exists && !done; begun = true)
	{
		const QcQueue *queue;

		CHECK_FOR_INTERRUPTS();
		qlog_lock_state_shared();
		if (begun)
			(void) qlog_rouse_after(id, qc_digest_passed(digest));
		queue = qc_queue_by_id(qlog_state, id);
		exists = queue != NULL && queue->state != QC_QUEUE_DEAD;
		if (exists && !begun)
			qc_digest_begin(qlog_state, queue, digest);
		done = exists && qc_digest_step(qlog_state, queue, digest, QC_WALK_SLICE);
		qlog_unlock_state();
		if (!done)
			qlog_yield_state();
	}
	return exists;
}

/*
 * Compute the digest of one state of the queue. Work on any queue disturbs a pass. But if two
 * passes in a row agree, this queue had that digest when the second one began.
 */
static QcDigest
digest_steady(uint64 id, QlogName name)
{
	uint64		previous = 0;

	for (int pass = 0; pass < DIGEST_PASSES; pass++)
	{
		QcDigest	digest;

		if (!digest_pass(id, &digest))
			ereport(ERROR,
					(errcode(ERRCODE_UNDEFINED_OBJECT),
					 errmsg("queue \"%.*s\" does not exist", QLOG_NAME(name)),
					 errdetail("It was just dropped, or its creation is not committed yet.")));
		if (!digest.disturbed || (pass > 0 && digest.value == previous))
			return digest;
		previous = digest.value;
	}
	ereport(ERROR,
			(errcode(ERRCODE_OBJECT_IN_USE),
			 errmsg("queue \"%.*s\" keeps changing", QLOG_NAME(name)),
			 errdetail("It changed during each of %d attempts to compute its digest.", DIGEST_PASSES),
			 errhint("Try again when it is quiet, or pause both its sides with queue_pause().")));
}

/* Return (seq, digest, undecided) for the committed state of a queue. */
Datum
qlog_state_digest(PG_FUNCTION_ARGS)
{
	QlogName	name;
	QlogQueue	queue;
	QcDigest	digest;
	TupleDesc	desc;
	Datum		values[3];
	bool		nulls[3] = {0};

	qlog_admin_check(fcinfo, QLOG_SUPERUSERS);
	qlog_enter_read();
	qlog_require(fcinfo, 0, "queue");
	name = qlog_queue_name(PG_GETARG_DATUM(0));
	qlog_queue_require(name, &queue);
	digest = digest_steady(queue.id, name);
	(void) get_call_result_type(fcinfo, NULL, &desc);
	values[0] = Int64GetDatum((int64) digest.seq);
	values[1] = CStringGetTextDatum(psprintf("%016llx", (unsigned long long) digest.value));
	values[2] = Int64GetDatum(digest.undecided);
	PG_RETURN_DATUM(HeapTupleGetDatum(heap_form_tuple(desc, values, nulls)));
}
