/*
 * given_back.c
 *		What the transaction has given back, and withholds until its end (given_back.h).
 */
#include "pg/xact/given_back.h"

#include "miscadmin.h"
#include "tcop/pquery.h"

#include "pg/shared/shmem.h"
#include "pg/xact/require_ack.h"
#include "pg/xact/stage.h"

#include "core/state/walk.h"

#define FIRST_ROOM 8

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

/* Hand the withheld messages on, in the order in which they were given back. */
static pg_noinline void
given_end_withholding(void)
{
	HOLD_INTERRUPTS();
	qlog_lock_state();
	for (uint32 i = 0; i < given.nwithheld; i++)
	{
		if (i > 0 && i % QC_WALK_SLICE == 0)
			qlog_next_slice();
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
	if (given.nwithheld > 0)
		given_end_withholding();
	given = (GivenBack) {0};
}
