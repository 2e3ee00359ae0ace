/*
 * load_helper.c
 *		Both sides of the helper of a start (load_helper.h).
 */
#include "pg/worker/load_helper.h"

#include "miscadmin.h"
#include "postmaster/bgworker.h"
#include "postmaster/interrupt.h"
#include "storage/ipc.h"
#include "storage/latch.h"

#include "pg/base/compat.h"
#include "pg/shared/prefault.h"
#include "pg/shared/shmem.h"

#define STEP_BYTES	(256 * 1024)	/* mapped by one call */
#define WORTH_BYTES	(16 * 1024 * 1024)	/* a smaller state is loaded before a process has started */
#define LEAD_BYTES	(16 * 1024 * 1024)	/* the helper stays at most so far ahead */
#define REST_MS		2

PGDLLEXPORT void qlog_load_helper_main(Datum arg);

/* The loading process. The offsets are in the state's block, and 0 between two loads. */
static uint64 first_page;
static uint64 mapped;
static bool asked;
static BackgroundWorkerHandle *helper;

/* Request the process from the postmaster. There is no second try. */
static void
load_helper_ask(void)
{
	BackgroundWorker worker = {
		.bgw_name = "qlog load helper", .bgw_type = "qlog load helper",
		.bgw_library_name = "qlog", .bgw_function_name = "qlog_load_helper_main",
		.bgw_flags = BGWORKER_SHMEM_ACCESS, .bgw_start_time = BgWorkerStart_ConsistentState,
		.bgw_restart_time = BGW_NEVER_RESTART, .bgw_main_arg = Int32GetDatum(MyProcPid)
	};

	asked = true;
	if (!RegisterDynamicBackgroundWorker(&worker, &helper))
		helper = NULL;
}

void
qlog_load_helper_advance(void)
{
	uint64		next = qlog_state->mem.next_page;

	if (next + QC_PAGE_SIZE < mapped)
		return;
	if (first_page == 0)
		first_page = next;
	if (!asked && next - first_page >= WORTH_BYTES)
		load_helper_ask();
	mapped = Max(mapped, next);
	qlog_prefault_range(mapped, STEP_BYTES);
	mapped += STEP_BYTES;
}

void
qlog_load_helper_end(void)
{
	if (helper != NULL)
	{
		TerminateBackgroundWorker(helper);
		pfree(helper);
	}
	helper = NULL;
	asked = false;
	first_page = mapped = 0;
}

/*
 * The helper's entry point. Its argument is the loading process, which may exit without dismissing it.
 * If the loader catches up, the helper skips ahead, so that the two never allocate the same pages.
 */
void
qlog_load_helper_main(Datum arg)
{
	const volatile QcMem *mem = &qlog_state->mem;
	const volatile QlogProcess *loader = &qlog_shared->processes[QLOG_WORKER_CHECKPOINTER];
	uint64		at = 0;

	pqsignal(SIGTERM, SignalHandlerForShutdownRequest);
	BackgroundWorkerUnblockSignals();
	while (!ShutdownRequestPending && loader->pid == DatumGetInt32(arg))
	{
		uint64		next = mem->next_page;

		CHECK_FOR_INTERRUPTS();
		at = Max(at, next + 4 * STEP_BYTES);
		if (at < next + LEAD_BYTES)
		{
			qlog_prefault_range(at, STEP_BYTES);
			at += STEP_BYTES;
			continue;
		}
		(void) WaitLatch(MyLatch, WL_LATCH_SET | WL_TIMEOUT | WL_EXIT_ON_PM_DEATH, REST_MS, QLOG_WAIT_EVENT("QlogWorkerMain"));
		ResetLatch(MyLatch);
	}
	proc_exit(0);
}
