/*
 * lockers.c
 *		Listing the transactions that have locked messages, and waiting for them (lockers.h).
 */
#include "pg/change/lockers.h"

#include "utils/timeout.h"
#include "utils/timestamp.h"

#include "pg/base/ceiling.h"
#include "pg/base/stop.h"
#include "pg/shared/shmem.h"
#include "pg/xact/claims.h"
#include "pg/xact/definitions.h"

#include "core/state/walk.h"

#define OPEN_ROUNDS 3			/* of waiting without a cordon, so that a busy queue cannot starve
								 * a purge */

/* Add one claim to the entry of its transaction and queue. That is mostly the last entry. */
static List *
lockers_add(List *lockers, const QlogLocker *claim)
{
	for (int i = list_length(lockers); i-- > 0;)
	{
		QlogLocker *locker = list_nth(lockers, i);

		if (locker->queue != claim->queue || locker->owner.backend != claim->owner.backend)
			continue;
		locker->messages += claim->messages;
		locker->age_us = Max(locker->age_us, claim->age_us);
		return lockers;
	}
	return lappend(lockers, memcpy(palloc(sizeof(QlogLocker)), claim, sizeof(QlogLocker)));
}

List *
qlog_lockers(uint64 scope)
{
	bool		single = scope == QC_SCOPE_PARTITION + QC_SCOPE_ID(scope);
	uint64		partition = single ? QC_SCOPE_ID(scope) : 0;
	uint64		end = single ? partition + 1 : QC_SCOPE_PARTITION;
	uint64		position = 0;
	List	   *lockers = NIL;

	while (partition < end)
	{
		QlogLocker	slice[QC_WALK_SLICE];
		uint32		n = 0;

		CHECK_FOR_INTERRUPTS();
		qlog_lock_state_shared();
		for (uint32 step = 0; step < QC_WALK_SLICE && partition < end; step++)
		{
			const QcClaim *claim = qc_claim_from(qlog_state, partition, position);
			const QcQueue *queue;

			partition = claim == NULL ? end : claim->partition;
			if (partition >= end)
				break;
			queue = qc_partition_queue(qlog_state, partition);
			position = PG_UINT64_MAX;
			if (queue == NULL || (scope != 0 && !qc_scope_has(qlog_state, scope, partition)))
				continue;
			position = claim->first + claim->count;
			slice[n++] = (QlogLocker) {queue->id, claim->owner, claim->count, qlog_claim_age(claim)};
		}
		qlog_unlock_state();
		for (uint32 i = 0; i < n; i++)
			lockers = lockers_add(lockers, &slice[i]);
	}
	return lockers;
}

/* Return the scope of a staged purge or seek, or 0 for another operation. */
static uint64
lockers_scope_of(uint32 number)
{
	const QlogStaged *staged = qlog_stage_op(number);
	QcEffect	effect;
	QcSeekItem	item;

	if (staged->effect != QC_EFFECT_PURGE && staged->effect != QC_EFFECT_SEEK)
		return 0;
	effect = qlog_definitions_decode(number);
	if (effect.kind == QC_EFFECT_PURGE)
		return effect.u.purge.partition != 0 ? QC_SCOPE_PARTITION + effect.u.purge.partition : QC_SCOPE_PARTITIONS + effect.u.purge.queue;

	/* The group gets a new id, which a request for one of its delayed or dead messages would miss. */
	if (effect.u.seek.mode == QC_SEEK_GROUP)
		return QC_SCOPE_QUEUE + effect.u.seek.queue;
	Assert(effect.nitems == 1);
	qc_effect_item(&effect, 0, &item);
	return QC_SCOPE_PARTITION + item.partition;
}

/* PostgreSQL has stopped the clock of statement_timeout by now, except for a COMMIT within a procedure. */
static void
lockers_await_one(QcClaimant owner, TimestampTz began)
{
	bool		times = StatementTimeout > 0 && !get_timeout_active(STATEMENT_TIMEOUT);

	if (times)
		enable_timeout_at(STATEMENT_TIMEOUT, TimestampTzPlusMilliseconds(began, StatementTimeout));
	qlog_claimant_await_answering(owner, NULL, 0);
	if (times)
		disable_timeout(STATEMENT_TIMEOUT, true);
	CHECK_FOR_INTERRUPTS();
}

/* Wait for the other transactions that have locks in the scopes now. Returns false if there are none. */
static bool
lockers_await(const uint64 *scopes, uint32 nscopes, TimestampTz began)
{
	bool		waited = false;

	for (uint32 i = 0; i < nscopes; i++)
	{
		List	   *lockers = qlog_lockers(scopes[i]);
		ListCell   *cell;

		foreach(cell, lockers)
		{
			const QlogLocker *locker = lfirst(cell);

			if (locker->owner.backend == QLOG_MY_BACKEND)
				continue;
			lockers_await_one(locker->owner, began);
			waited = true;
		}
		list_free_deep(lockers);
	}
	return waited;
}

bool
qlog_lockers_exclude(void)
{
	uint64	   *scopes = NULL;
	uint32		nscopes = 0;
	uint32		max = 0;
	TimestampTz began;

	for (uint32 i = 0; i < qlog_stage.nops; i++)
	{
		uint64		scope = lockers_scope_of(i);

		if (scope == 0)
			continue;
		scopes = qlog_stage_grow(scopes, nscopes, &max, sizeof(uint64), 1);
		scopes[nscopes++] = scope;
	}
	if (nscopes == 0)
		return false;

	/* A lock that lasts long is awaited here, where nobody has to wait behind this transaction. */
	began = GetCurrentTimestamp();
	for (int round = 0; round < OPEN_ROUNDS && lockers_await(scopes, nscopes, began); round++)
		continue;
	QLOG_STOP("before-cordon");
	for (uint32 i = 0; i < nscopes; i++)
	{
		QcClaimant	me = qlog_claimant();
		bool		added;

		qlog_lock_state();
		added = qc_cordon_add(qlog_state, &qlog_stage.claims, me, scopes[i]);
		qlog_unlock_state();
		if (!added)
			ereport(ERROR,
					(errcode(ERRCODE_OUT_OF_MEMORY),
					 errmsg("could not purge or seek"),
					 errdetail("qlog.state_memory is full."),
					 errhint("Purge or seek fewer partitions in one transaction, or raise qlog.state_memory.%s", qlog_ceiling_reminder())));
	}
	while (lockers_await(scopes, nscopes, began))
		continue;
	return true;
}
