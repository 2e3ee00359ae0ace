/*
 * sim_cluster_guard.c
 *		The decisions and guards of a primary, and PostgreSQL's checkpoints (sim_cluster.h).
 */
#include "sim_cluster.h"

#include "core/apply/apply.h"
#include "staging.h"

#define DECISIONS_MAX 40
#define DECISIONS_BYTES 1024

/* Log the decisions that are waiting, after their commit records are flushed (C10). */
void
work_log_decisions(Node *node)
{
	uint8_t		bytes[DECISIONS_BYTES];
	QcWriter	w;

	wal_flush(node, node->m.visible_lsn);
	do
	{
		qc_writer_init(&w, bytes, sizeof(bytes));
		if (qc_unsettled_decisions(node->m.st, node->m.start.timeline, node->flushed, DECISIONS_MAX, &w) == 0)
			return;
		stage_bytes(bytes, w.len);
	} while (work_log(node, NULL));
}

/* End an interval within a guard's term. No confirm follows its barrier, which a quiet server may leave unflushed (G1). */
void
work_prolong_term(Node *node, bool flush)
{
	work_log_decisions(node);
	if (node_alive(node) && node->m.st->replicating)
		wal_barrier(node, node->m.st->seq, flush);
}

/* Take the guard's next step, which is either its barrier or its confirm (G1). */
void
work_guard(Node *node)
{
	NodeMemory *m = &node->m;

	if (m->confirm.seq == 0)
	{
		wal_barrier(node, m->st->seq, true);
		m->confirm = (QcConfirm) {m->st->seq, m->start.timeline, node->end};
		return;
	}
	if (!work_log_effect(node, QC_EFFECT_CONFIRM, &m->confirm) || !node_flush(node))
		return;
	node_trace(node, "has confirmed");
	if (m->st->replicating && m->st->seq == m->confirm.seq + 1)
		wal_barrier(node, m->st->seq, false);
	m->confirmed_seq = m->confirm.seq;
	node_witness_logs(node, m->confirmed_seq);
	m->confirm.seq = 0;
}

/* Have a guard confirm the mark of a diverted checkpoint (W5). Returns false if the node has died. */
bool
work_vouch(Node *node, uint64_t mark)
{
	while (node_alive(node) && node->m.confirmed_seq < mark)
		work_guard(node);
	return node_alive(node);
}

/* Begin a checkpoint of PostgreSQL, or complete it if the guards allow that. */
void
work_pg_checkpoint(Node *node)
{
	NodeMemory *m = &node->m;

	if (m->checkpoint_redo == 0)
	{
		m->checkpoint_redo = node->end;
		m->checkpoint_waits = m->guarded_seq > m->confirm.seq ? m->guarded_seq : m->confirm.seq;
	}
	if (m->confirmed_seq < m->checkpoint_waits)
		return;
	wal_checkpoint(node, m->checkpoint_redo);
	m->checkpoint_redo = 0;
}

/* Run a whole checkpoint of PostgreSQL, as a base backup or a shutdown does. */
void
work_full_checkpoint(Node *node)
{
	node->m.checkpoint_redo = 0;
	for (work_pg_checkpoint(node); node->m.checkpoint_redo != 0 && node_alive(node); work_pg_checkpoint(node))
		work_guard(node);
}
