/*
 * given_back.c
 *		What the transaction has given back, and withholds until its end (given_back.h).
 */
#include "pg/xact/given_back.h"

#include "access/xact.h"
#include "miscadmin.h"
#include "tcop/pquery.h"

#include "pg/base/sqlstates.h"
#include "pg/shared/shmem.h"
#include "pg/xact/require_ack.h"
#include "pg/xact/stage.h"
#include "pg/xact/watches.h"

#include "core/state/walk.h"

#define FIRST_ROOM 8

/* A watch of this transaction, and the lease that its message has left. */
typedef struct Watched
{
	uint64		key;
	uint64		lease;
} Watched;

/* The arrays are in the memory of the stage. */
typedef struct GivenBack
{
	uint64	   *leases;			/* those that had messages to give back, in the order of the calls */
	uint32		nleases;
	uint32		maxleases;
	uint64		called_for;		/* the lease of the newest call */
	bool		has_rows;		/* at that call */
	QcWithheld *withheld;
	uint32		nwithheld;
	uint32		maxwithheld;
	Watched    *watched;
	uint32		nwatched;
	uint32		maxwatched;
	bool		lacks_watches;	/* there was no room for some */
} GivenBack;

static GivenBack given;

/* Does the client's statement change rows? Those of a WITH clause or an INSERT may be written after our call. */
static bool
given_statement_writes(void)
{
	const PlannedStmt *plan = ActivePortal == NULL ? NULL : PortalGetPrimaryStmt(ActivePortal);

	return plan != NULL && (plan->hasModifyingCTE || (plan->commandType != CMD_SELECT && plan->commandType != CMD_UTILITY));
}

static void
given_note_lease(uint64 lease)
{
	if (given.nleases > 0 && given.leases[given.nleases - 1] == lease)
		return;
	given.leases = qlog_stage_grow(given.leases, given.nleases, &given.maxleases, sizeof(uint64), FIRST_ROOM);
	given.leases[given.nleases++] = lease;
}

void
qlog_given_back_begin(uint64 lease)
{
	given.called_for = lease;
	given.has_rows = qlog_xact_has_rows() || given_statement_writes();
}

void
qlog_given_back_pass_on(uint64 heir)
{
	given_note_lease(given.called_for);
	given.called_for = heir;
}

bool
qlog_given_back_has(uint64 lease)
{
	for (uint32 i = given.nleases; i-- > 0;)
	{
		if (given.leases[i] == lease)
			return true;
	}
	return false;
}

bool
qlog_given_back_guards(uint64 lease)
{
	return lease == given.called_for && given.has_rows;
}

/*
 * Seal the watches, and return 0. If a message was delivered again, return the lease that it has left. Without a watch,
 * that is assumed of a message that is no longer withheld.
 */
static uint64
given_seal_watches(void)
{
	uint32		nwithheld = given.lacks_watches ? given.nwithheld : 0;
	uint64		lost = 0;

	qlog_lock_state();
	for (uint32 i = 0; lost == 0 && i < Max(given.nwatched, nwithheld); i++)
	{
		if (i > 0 && i % QC_WALK_SLICE == 0)
			qlog_next_slice();
		if (i < given.nwatched && !qlog_watch_seal(given.watched[i].key))
			lost = given.watched[i].lease;
		else if (i < nwithheld && !qc_withhold_lasts(qlog_state, &given.withheld[i]))
			lost = given.withheld[i].lease;
	}
	qlog_unlock_state();
	return lost;
}

static void
given_refuse_if_delivered(XactEvent event, void *arg)
{
	uint64		lost;

	(void) arg;
	if ((event != XACT_EVENT_PRE_COMMIT && event != XACT_EVENT_PRE_PREPARE) || (given.nwatched == 0 && !given.lacks_watches))
		return;
	if (qlog_xact_has_work() && (lost = given_seal_watches()) != 0)
		ereport(ERROR,
				(errcode(QLOG_ERRCODE_LEASE_LOST),
				 errmsg("cannot commit the work of lease " INT64_FORMAT ", whose message was delivered again", (int64) lost),
				 errdetail("The transaction has changed rows and then given the message back. The next worker has not seen these rows, so the work could happen twice."),
				 errhint("Go on with the next pop. Give messages back just before COMMIT.")));
}

/* As in require_ack.c, only a session that needs the callback has it. It runs before those of qlog and Citus. */
void
qlog_given_back_watch(uint64 lease, const uint8 **ids, uint32 n)
{
	static bool is_registered;
	const QcLease *found;

	if (!is_registered)
		RegisterXactCallback(given_refuse_if_delivered, NULL);
	is_registered = true;
	while (given.maxwatched - given.nwatched < n)
		given.watched = qlog_stage_grow(given.watched, given.maxwatched, &given.maxwatched, sizeof(Watched), FIRST_ROOM);
	qlog_lock_state();
	for (uint32 i = 0; i < n && (found = qc_lease_by_id(qlog_state, lease)) != NULL;)
	{
		const QcGroup *group = QC_AT(qlog_state, QcGroup, found->group);
		QlogName	name = {qc_name_at(qlog_state, group->name), group->name_len};
		uint64		key = qlog_watch_key(QC_AT(qlog_state, QcQueue, found->queue)->id, name, ids[i]);

		if (qlog_watch_add(key))
			given.watched[given.nwatched++] = (Watched) {key, lease};
		else
			given.lacks_watches = true;
		if (++i % QC_WALK_SLICE == 0)
			qlog_next_slice();
	}
	qlog_unlock_state();
}

bool
qlog_given_back_make_room(uint64 lease, uint32 n)
{
	if (lease != given.called_for)
		return false;
	given_note_lease(lease);
	if (!given.has_rows)
		return false;
	while (given.maxwithheld - given.nwithheld < n)
		given.withheld = qlog_stage_grow(given.withheld, given.maxwithheld, &given.maxwithheld, sizeof(QcWithheld), FIRST_ROOM);
	return true;
}

void
qlog_given_back_withhold(QcWithheld message, int64 until, int64 monotonic)
{
	Assert(given.nwithheld < given.maxwithheld);
	if (qc_withhold(qlog_state, &message, until, monotonic))
		given.withheld[given.nwithheld++] = message;
}

/* End the watches, and hand the withheld messages on in the order in which they were given back. */
static pg_noinline void
given_end_withholding(void)
{
	HOLD_INTERRUPTS();
	qlog_lock_state();
	for (uint32 i = 0; i < Max(given.nwatched, given.nwithheld); i++)
	{
		if (i > 0 && i % QC_WALK_SLICE == 0)
			qlog_next_slice();
		if (i < given.nwatched)
			qlog_watch_remove(given.watched[i].key);
		if (i < given.nwithheld)
			qc_withhold_end(qlog_state, &given.withheld[i]);
	}
	qlog_unlock_state();
	RESUME_INTERRUPTS();
}

void
qlog_given_back_end(void)
{
	if (given.called_for == 0)
		return;
	if (given.nwatched > 0 || given.nwithheld > 0)
		given_end_withholding();
	given = (GivenBack) {0};
}
