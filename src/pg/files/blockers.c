/*
 * blockers.c
 *		Asking pg_safe_snapshot_blocking_pids (blockers.h).
 */
#include "pg/files/blockers.h"

#include "common/hashfn.h"
#include "storage/proc.h"
#include "storage/procarray.h"
#include "utils/array.h"
#include "utils/builtins.h"
#include "utils/memutils.h"

/* Hash the virtual ids of the present transactions of these processes, in any order. */
static uint64
blockers_hash(int pid)
{
	ArrayType  *pids = DatumGetArrayTypeP(DirectFunctionCall1(pg_safe_snapshot_blocking_pids, Int32GetDatum(pid)));
	uint64		hash = 0;

	for (int i = 0; i < ArrayGetNItems(ARR_NDIM(pids), ARR_DIMS(pids)); i++)
	{
		const PGPROC *process = BackendPidGetProc(((const int32 *) ARR_DATA_PTR(pids))[i]);
		VirtualTransactionId id;

		/* A prepared transaction has no process, and one that is ending has no id. */
		if (process == NULL)
			return 0;
		GET_VXID_FROM_PGPROC(id, *process);
		if (!VirtualTransactionIdIsValid(id))
			return 0;
		hash += hash_bytes_extended((const unsigned char *) &id, sizeof(id), 0);
	}
	return hash;
}

uint64
qlog_blockers_of(int pid)
{
	MemoryContext memory = AllocSetContextCreate(CurrentMemoryContext, "qlog blockers", ALLOCSET_SMALL_SIZES);
	MemoryContext caller = MemoryContextSwitchTo(memory);
	uint64		hash = blockers_hash(pid);

	/* A process may have gone on to its next transaction before its id was read. */
	if (hash != 0 && blockers_hash(pid) != hash)
		hash = 0;
	MemoryContextSwitchTo(caller);
	MemoryContextDelete(memory);
	return hash;
}
