/*
 * repair_start.c
 *		qlog_repair(NULL): reporting and granting the salvage of a refused start; called by
 *		repair.c.
 *
 * The rows come from the report of that start (pg/damage/refused_start.h), with the names that its
 * state knows. Nothing is given up here: the checkpointer starts again with the permission to do
 * so.
 */
#include "pg/sql/repair_start.h"

#include "miscadmin.h"
#include "nodes/pg_list.h"
#include "utils/builtins.h"
#include "utils/wait_event.h"

#include "pg/base/args.h"
#include "pg/base/compat.h"
#include "pg/base/report.h"
#include "pg/base/row.h"
#include "pg/damage/refused_start.h"
#include "pg/shared/gate.h"

#define LOOK_MS		100			/* between two looks at the gate */
#define COLUMNS		8

static void
repair_put_action(ReturnSetInfo *result, Datum *values, bool *nulls, const char *action)
{
	values[COLUMNS - 1] = CStringGetTextDatum(action);
	nulls[COLUMNS - 1] = false;
	tuplestore_putvalues(result->setResult, result->setDesc, values, nulls);
}

/* Emit the reason why the start was refused. */
static void
repair_put_reason(ReturnSetInfo *result, const QcError *err)
{
	Datum		values[COLUMNS];
	bool		nulls[COLUMNS] = {true, true, true, true, true, true, true, false};

	nulls[1] = err->file[0] == '\0';
	values[1] = CStringGetTextDatum(err->file);
	nulls[2] = err->position == UINT64_MAX;
	values[2] = Int64GetDatum((int64) err->position);
	repair_put_action(result, values, nulls, psprintf("the start is refused: %s", err->text));
}

/* Emit how many logs continue in new files, and how many entries are given up. */
static void
repair_put_summary(ReturnSetInfo *result, const QlogRefusedStart *refused_start, bool dry_run)
{
	Datum		values[COLUMNS];
	bool		nulls[COLUMNS] = {true, true, true, true, true, true, true, false};
	uint64		unlisted = refused_start->messages;

	if (refused_start->logs > 0)
		repair_put_action(result, values, nulls,
						  psprintf("%u logs %s in new files, their queues %s out of service until qlog_repair(queue)", refused_start->logs,
								   dry_run ? "would go on" : "go on", dry_run ? "would be" : "are"));
	if (refused_start->seq == 0)
		return;
	if (refused_start->split_entries > 0)
		repair_put_action(result, values, nulls,
						  psprintf(UINT64_FORMAT " commits %s without some of their messages: their other messages, answers and rows stand",
								   refused_start->split_entries, dry_run ? "would be kept" : "were kept"));
	repair_put_action(result, values, nulls,
					  "the number of messages is a lower bound: a message in the damaged bytes is counted only if a later entry shows its position");

	/*
	 * The sum of all rows is the loss, so this one has only the messages that get no row of their
	 * own.
	 */
	for (uint32 i = 0; i < Min(refused_start->nruns, QLOG_REFUSED_START_RUNS); i++)
		unlisted -= refused_start->runs[i].end - refused_start->runs[i].first;
	nulls[6] = false;
	values[6] = Int64GetDatum((int64) unlisted);
	repair_put_action(result, values, nulls,
					  psprintf(UINT64_FORMAT " entries from number " UINT64_FORMAT " on cannot be read, and the WAL lacks them: %s, the bytes kept as *.cut." UINT64_FORMAT,
							   refused_start->entries, refused_start->seq, dry_run ? "would be given up" : "given up", refused_start->seq));
}

/* Emit a run of messages that is given up. A partition unknown to the state is shown by its id. */
static void
repair_put_run(ReturnSetInfo *result, const QlogRun *run, bool dry_run)
{
	Datum		values[COLUMNS];
	bool		nulls[COLUMNS] = {false, true, true, true, false, false, false, false};
	char		queue[QLOG_NAME_MAX];
	char		name[QLOG_NAME_MAX];
	uint16		queue_len = 0;
	uint16		name_len = 0;
	const char *action = dry_run ? "messages would be given up" : "messages given up";
	bool		known = qlog_refused_start_names(run->partition, queue, &queue_len, name, &name_len);

	nulls[0] = nulls[4] = !known;
	values[0] = qlog_text_datum(queue, queue_len);
	values[4] = qlog_text_datum(name, name_len);
	values[5] = Int64GetDatum((int64) run->first);
	values[6] = Int64GetDatum((int64) (run->end - run->first));
	repair_put_action(result, values, nulls,
					  known ? action : psprintf("%s, of partition number " UINT64_FORMAT ", whose creation is lost", action, run->partition));
}

/* List the names that reach another queue than the one that has them. Takes the state lock. */
static List *
repair_shared_names(void)
{
	QcState    *st = qlog_state;
	List	   *names = NIL;

	qlog_lock_state_shared();
	for (const QcQueue *queue = QC_AT(st, QcQueue, st->queues.head); queue != NULL; queue = QC_AT(st, QcQueue, queue->all.next))
	{
		const char *name = queue->state == QC_QUEUE_LIVE ? qc_name_at(st, queue->name) : NULL;
		const QcQueue *found = name == NULL ? NULL : qc_queue_by_name(st, queue->database, name, queue->name_len);

		if (found != NULL && found != queue && found->state == QC_QUEUE_LIVE)
			names = lappend(names, pnstrdup(name, queue->name_len));
	}
	qlog_unlock_state();
	return names;
}

/* A later commit may have used a name whose drop or rename is given up. Both queues are kept, and only the operator can choose their names. */
static void
repair_put_shared_names(ReturnSetInfo *result)
{
	Datum		values[COLUMNS];
	bool		nulls[COLUMNS] = {false, true, true, true, true, true, true, false};
	ListCell   *cell;

	foreach(cell, repair_shared_names())
	{
		values[0] = qlog_text_datum(lfirst(cell), strlen(lfirst(cell)));
		repair_put_action(result, values, nulls,
						  "two queues have this name, because a drop or a rename is lost: after the repair, queue_rename() renames one, and the name then reaches the other");
	}
}

/* Wait until the gate opens. Raises an error if the start fails again. */
static void
repair_wait_for_start(uint32 failed_starts)
{
	ConditionVariablePrepareToSleep(&qlog_shared->gate_cv);
	while (pg_atomic_read_u32(&qlog_shared->gate) != QLOG_GATE_READY &&
		   (pg_atomic_read_u32(&qlog_shared->failed_starts) == failed_starts || !qlog_refused_start_stands()))
		(void) ConditionVariableTimedSleep(&qlog_shared->gate_cv, LOOK_MS, QLOG_WAIT_EVENT("QlogRecovery"));
	ConditionVariableCancelSleep();
	if (!qlog_gate_is_ready())
		qlog_report(ERROR, &qlog_shared->gate_error, "the start of qlog was refused again");
}

void
qlog_repair_start(ReturnSetInfo *result, bool dry_run)
{
	const QlogRefusedStart *refused_start = &qlog_shared->refused_start;
	uint32		failed_starts = pg_atomic_read_u32(&qlog_shared->failed_starts);

	pg_read_barrier();
	repair_put_reason(result, &qlog_shared->gate_error);
	if (!refused_start->possible && !dry_run)
		qlog_report(ERROR, &qlog_shared->gate_error, "nothing can be given up that would let qlog start");
	if (!refused_start->possible)
		return;

	/* The new start repeats the report, and its state also knows the names of newer partitions. */
	if (!dry_run)
	{
		qlog_refused_start_grant();
		repair_wait_for_start(failed_starts);
	}
	repair_put_summary(result, refused_start, dry_run);
	for (uint32 i = 0; i < Min(refused_start->nruns, QLOG_REFUSED_START_RUNS); i++)
		repair_put_run(result, &refused_start->runs[i], dry_run);
	repair_put_shared_names(result);
}
