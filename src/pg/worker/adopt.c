/*
 * adopt.c
 *		Taking over the directory of another cluster (adopt.h).
 *
 * The gate is closed, so no other process reads the state and no lock is needed.
 */
#include "pg/worker/adopt.h"

#include "access/xlog.h"
#include "utils/memutils.h"

#include "pg/base/settings.h"
#include "pg/base/stop.h"
#include "pg/files/adoption.h"
#include "pg/files/io.h"
#include "pg/files/low_water.h"
#include "pg/worker/checkpoint.h"
#include "pg/worker/worker.h"

#include "core/dir/following.h"

#define RETRY_MS 1000
#define EPOCHS_KEPT (QC_EPOCHS_MAX / 2) /* so that repeated attempts do not push the oldest out */

/* The request that this start carries out, or NULL. */
static QlogAdoption *adoption = NULL;

/*
 * A request is void if it is done already, or if another cluster has made it. So is one that was copied
 * to a standby, whose tables have gone on without the queues. Without hot_standby, that is first seen
 * after the promotion.
 */
QcStatus
qlog_adopt_begin(uint64 *system, QcError *err)
{
	QlogAdoption *request = MemoryContextAlloc(TopMemoryContext, sizeof(QlogAdoption));
	QcIdentity	identity = {0};
	QcFollowing seqs;
	bool		was_standby = false;
	QcStatus	status = qlog_adoption_read(request, err);

	*system = GetSystemIdentifier();
	if (status == QC_OK)
		status = qc_dir_read_ids(qlog_io(), &identity, err);
	if (status == QC_OK)
		status = qc_following_read(qlog_io(), &was_standby, &seqs, err);
	was_standby |= RecoveryInProgress();
	if (status == QC_OK && request->system == *system && identity.system_identifier != *system && !was_standby)
	{
		adoption = request;
		*system = identity.system_identifier;
		return QC_OK;
	}
	pfree(request);
	if (status != QC_MISSING)
		return status == QC_OK ? qlog_adoption_remove(err) : status;
	qc_error_clear(err);
	return QC_OK;
}

static bool
adopt_in_history(void *context, uint32_t timeline, uint64_t lsn)
{
	(void) context;
	(void) timeline;
	(void) lsn;
	return true;
}

/* pg_upgrade carries the commit log over, but a cluster with other OIDs has its own. */
static QcStatus
adopt_refuse_undecided(void *context, uint64_t xid, bool *committed, QcError *err)
{
	(void) context;
	*committed = false;
	return qc_error_set(err, QC_INVALID,
						"only the old cluster knows whether its transaction %llu committed: start it with this directory and stop it cleanly",
						(unsigned long long) xid);
}

void
qlog_adopt_trust_history(QcRecover *recover)
{
	if (adoption == NULL)
		return;
	recover->new_timeline = true;
	recover->had_directory = recover->had_logged.seq = recover->had_stashed.seq = 0;
	recover->hooks.in_history = adopt_in_history;
	if (adoption->databases.n + adoption->roles.n > 0)
		recover->hooks.xid_committed = adopt_refuse_undecided;
}

/* Translate the OIDs of a live queue. Its database is part of its key in the table of names. */
static void
adopt_translate_queue(QcState *st, QcQueue *queue)
{
	const char *name = qc_name_at(st, queue->name);

	qc_table_unlink(st, &st->queue_names, qc_hash_name(queue->database, name, queue->name_len),
					QC_REF(st, queue), offsetof(QcQueue, name_next));
	queue->database = qlog_oid_map(&adoption->databases, queue->database);
	qc_table_link(st, &st->queue_names, qc_hash_name(queue->database, name, queue->name_len),
				  QC_REF(st, queue), &queue->name_next);
	queue->owner = qlog_oid_map(&adoption->roles, queue->owner);
	for (QcGrant *grant = QC_AT(st, QcGrant, queue->grants); grant != NULL; grant = QC_AT(st, QcGrant, grant->next))
	{
		grant->grantee = qlog_oid_map(&adoption->roles, grant->grantee);
		grant->grantor = qlog_oid_map(&adoption->roles, grant->grantor);
	}
	qc_dirty_queue(st, queue);
}

/*
 * Make the recovered state this cluster's. The old epochs move to timeline 0, which is part of
 * every history. The oldest is renamed after this cluster. The name is stored in the same
 * checkpoint as the new OIDs, so a repeated adoption does not translate them twice.
 */
static void
adopt_state(QcState *st)
{
	bool		translated = st->epochs[0].epoch == adoption->system;

	Assert(st->nunsettled == 0 && st->nepochs > 1);
	if (st->nepochs > EPOCHS_KEPT && !translated)
	{
		memmove(st->epochs, &st->epochs[st->nepochs - EPOCHS_KEPT], EPOCHS_KEPT * sizeof(QcEpochRow));
		st->nepochs = EPOCHS_KEPT;
	}
	for (uint32 i = 0; i + 1 < st->nepochs; i++)
		st->epochs[i].timeline = 0;
	st->epochs[0].epoch = adoption->system;
	st->commit_lsn = 0;
	if (translated)
		return;
	for (QcQueue *queue = QC_AT(st, QcQueue, st->queues.head); queue != NULL; queue = QC_AT(st, QcQueue, queue->all.next))
		if (queue->state == QC_QUEUE_LIVE)
			adopt_translate_queue(st, queue);
}

/* After the checkpoint: cut off the old history, and sign the directory over. */
static QcStatus
adopt_directory(QcError *err)
{
	QcIdentity	identity = {.layout = (QcLayout) qlog_directory_layout};
	uint64_t	oldest;
	QcStatus	status = qlog_low_water_raise(qlog_state->checkpoint_seq, err);

	if (status == QC_OK)
		status = qc_snapshot_trim(qlog_io(), QC_SNAPSHOTS_KEPT, qlog_state->checkpoint_seq, &oldest, err);
	if (status == QC_OK)
		status = qc_dir_read_ids(qlog_io(), &identity, err);
	if (status != QC_OK)
		return status;
	qlog_snapshot_start();
	ereport(LOG,
			(errmsg("qlog: adopting the directory of system " UINT64_FORMAT, identity.system_identifier)));
	identity.system_identifier = GetSystemIdentifier();
	status = qc_dir_adopt(qlog_io(), identity.node_id, &identity, err);
	QLOG_STOP("adopt-after-identity");
	return status == QC_OK ? qlog_adoption_remove(err) : status;
}

QcStatus
qlog_adopt_finish(QlogWorker *worker, bool (*checkpoint) (QlogWorker *), QcError *err)
{
	if (adoption == NULL)
		return QC_OK;
	QLOG_STOP("adopt-after-recovery");
	adopt_state(qlog_state);
	pfree(adoption);
	adoption = NULL;
	while (!checkpoint(worker))
	{
		if (qlog_worker_shutdown())
			return qc_error_set(err, QC_INTERRUPTED, "the server is shutting down");
		qlog_worker_sleep(RETRY_MS);
	}
	QLOG_STOP("adopt-after-checkpoint");
	return adopt_directory(err);
}
