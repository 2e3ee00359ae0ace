/*
 * sim_cluster_reason.c
 *		Nacks with reasons, and the check that each server knows these reasons (doc/internals/protocol.md, K4).
 *
 * The texts are few, so flights share them, and their rows are deleted and stored again.
 */
#include "sim_cluster.h"

#include <string.h>

#include "core/checkpoint/rows.h"
#include "core/state/claim.h"
#include "core/state/reason.h"
#include "core/state/travel.h"
#include "staging.h"

#define TEXTS 4

/* The text of a reason, or the search for it among the stored rows. */
typedef struct ReasonText
{
	uint64_t	key;
	uint16_t	len;
	uint8_t		bytes[QC_REASON_MAX];
} ReasonText;

/* Return the reason that transaction `number` gives. Its length is between 1 and QC_REASON_MAX. */
static ReasonText
reason_of(uint32_t number)
{
	ReasonText	text = {.len = (uint16_t) (1 + number % TEXTS * (QC_REASON_MAX - 1) / (TEXTS - 1))};

	for (uint32_t i = 0; i < text.len; i++)
		text.bytes[i] = (uint8_t) ('a' + (number % TEXTS + i) % 26);
	return text;
}

bool
reason_may_nack(Node *node, const QcLease *lease)
{
	QcState    *st = node->m.st;
	const QcQueue *queue = QC_AT(st, QcQueue, lease->queue);

	/* An answer would wait for the lock on any of its messages (C13). */
	for (const QcFlight *flight = QC_AT(st, QcFlight, lease->flights.head); flight != NULL; flight = QC_AT(st, QcFlight, flight->of_lease.next))
		if (qc_claimed(st, CLUSTER_PARTITION(queue->id), flight->position))
			return false;
	return qc_queue_travels(st, queue);
}

void
reason_nack(Node *node, ClusterTxn *txn, const QcLease *lease)
{
	QcState    *st = node->m.st;
	const QcFlight *first = QC_AT(st, QcFlight, lease->flights.head);
	uint64_t	queue = QC_AT(st, QcQueue, lease->queue)->id;
	ReasonText	text = reason_of((uint32_t) (txn - node->cluster->txns));
	QcNack		nack = {.lease = lease->id, .reason = {text.bytes, text.len}};
	QcNackItem	item = {.partition = CLUSTER_PARTITION(queue), .first = first->position, .count = lease->nflights};

	txn->nacks = queue;
	txn->position = first->position;
	txn->nacked = item.count;
	txn->attempt = first->attempt;

	/* A nack after a conflict or a refusal has a reason too, but takes its attempt back. */
	if (sim_chance(node->cluster->w, 30))
	{
		bool		is_refusal = (txn - node->cluster->txns) % 2 == 0;

		nack.spared = is_refusal ? QC_NACK_REFUSED | QC_REFUSED_HOLDS : QC_NACK_WAITS;
		nack.delay_us = is_refusal ? QC_TICK_US : 0;
		txn->attempt--;
	}

	/* In an ordered partition only the first message fails, and the others follow it. */
	if (CLUSTER_ORDERED(queue))
	{
		item.count = QC_NACK_REST;
		txn->nacked = 1;
	}
	stage_effect(QC_EFFECT_NACK, &nack, &item, sizeof(item), 1);
	(void) work_log(node, txn);
}

/* A QsVisitor that copies the text of the reason that is sought. */
static QcStatus
reason_visit_row(void *context, const uint8_t *key, size_t key_len, const uint8_t *value, size_t value_len, QcError *error)
{
	ReasonText *text = context;

	(void) error;
	if (key_len == 9 && key[0] == QC_ROW_REASON && qc_row_id(key + 1) == text->key && value_len - 1 <= QC_REASON_MAX)
	{
		text->len = (uint16_t) (value_len - 1);
		memcpy(text->bytes, value + 1, text->len);
	}
	return QC_OK;
}

/* Read a flight's reason as src/pg/group/failure.c does: from the buffer, or else from the store. */
static ReasonText
reason_read(Node *node, const QcFlight *flight)
{
	ReasonText	text = {.key = qc_flight_reason(node->m.st, flight)};
	uint8_t		kind = QC_ROW_REASON;

	if (text.key != 0 && (text.len = qc_reason_text(node->m.st, text.key, text.bytes)) == 0)
		(void) node_ok(node, qs_read_prefix(node->m.store, &kind, 1, reason_visit_row, &text, &node->err), "read a reason");
	return text;
}

/* Return the number of the last committed transaction that has nacked the message, or 0. */
static uint32_t
reason_last_nack(const Cluster *cluster, const bool *committed, uint64_t queue, uint64_t position)
{
	for (uint32_t i = cluster->ntxns; i > 0; i--)
	{
		const ClusterTxn *txn = &cluster->txns[i];

		if (committed[i] && txn->nacks == queue && position >= txn->position && position < txn->position + txn->nacked)
			return i;
	}
	return 0;
}

bool
reason_is_right(Node *node, const bool *committed, uint64_t queue, const QcFlight *flight)
{
	uint32_t	number = reason_last_nack(node->cluster, committed, queue, flight->position);
	ReasonText	given = reason_of(number);
	ReasonText	shown = reason_read(node, flight);
	uint32_t	failures = flight->attempt - (flight->state == QC_FLIGHT_LEASED);

	if (qc_cause_has_reason(flight->cause))
		return number != 0 && shown.len == given.len && memcmp(shown.bytes, given.bytes, given.len) == 0;

	/*
	 * Only a later failure takes the place of a nack. A crash counts no attempt, and a reschedule
	 * may give one back.
	 */
	return shown.key == 0 &&
		(number == 0 || failures + (flight->due >= QC_NEVER - 1) > node->cluster->txns[number].attempt || flight->cause == QC_DEAD_LOST);
}
