/*
 * return.h
 *		The ways in which a delivered message returns to its group. attempt.h acts on them.
 */
#ifndef QC_DELIVERY_RETURN_H
#define QC_DELIVERY_RETURN_H

#include "core/delivery/conflict.h"
#include "core/state/reason.h"

/*
 * Whether a failed delivery counts against the message's retry_limit.
 *
 * QC_CHARGE_SPARES is for failures that are probably not the message's fault. The first
 * QC_SPARED_MAX of them do not count, and the message can be taken again at once. Later ones
 * count, so a message that always crashes its consumer still becomes a dead letter.
 *
 * QC_CHARGE_WAITS is for a refusal (back_off.h), or a conflict that does not count (conflict.h). It never costs an attempt. It takes
 * only the first QC_SPARED_EARLY of that allowance, and later conflicts get those back. After any conflict with the cause QC_DEAD_LASTING the message
 * waits, and its delay doubles with each spared failure.
 *
 * A failed batch is charged as usual, but a message that the charge would exhaust is spared,
 * within the same allowance. Each message of the batch is delivered alone from then on. A numbered
 * queue treats a batch like single messages, except after a conflict.
 *
 * With retry_in_halves, a failed batch is not charged at all, and comes back at once in batches of half
 * its size. Each such failure lowers a message's largest batch, so they end when it is delivered alone.
 */
typedef enum QcCharge
{
	QC_CHARGE_COUNTS,
	QC_CHARGE_SPARES,
	QC_CHARGE_WAITS,
	QC_CHARGE_NOT				/* it was only handed back */
} QcCharge;

/* How the messages of a refused batch come again. */
typedef enum QcSplit
{
	QC_SPLIT_NOT,
	QC_SPLIT_IN_HALVES,
	QC_SPLIT_SINGLY
} QcSplit;

/* The moment at which messages are put back. */
typedef struct QcReturnTime
{
	int64_t		now;
	int64_t		monotonic;
	bool		is_replayed;	/* so it is not known who has given them back */
} QcReturnTime;

/* Why and when delivered messages are put back, and how long they must wait. Only the functions below make or change one. */
typedef struct QcReturn
{
	int64_t		delay_us;		/* or (int64_t) QC_DELAY_RULE to follow the queue's options, or
								 * QC_DELAY_NEVER */
	QcReturnTime at;
	uint8_t		cause;			/* QC_DEAD_* */
	uint8_t		charge;			/* QcCharge */
	bool		batch;			/* it failed together with others */
	QcReason   *reason;			/* of a nack, pinned by the caller; or NULL */
	bool		postpones;		/* a delay makes it postponed, even if it has failed before */
	uint32_t	taken;			/* with `batch`: the messages that were delivered under its lease */
	bool		singled_out;	/* a nack has named only this message */
	bool		refused;		/* its service is unavailable (back_off.h) */
	bool		holds_key;		/* while it waits after that refusal */
	uint8_t		split;			/* QcSplit */
	bool		was_exhausted;	/* in the queue that is being copied */
} QcReturn;

/* Its consumer reports a failure. */
static inline QcReturn
qc_return_failed(QcReturnTime at, int64_t delay_us)
{
	return (QcReturn) {.at = at, .delay_us = delay_us, .cause = QC_DEAD_NACKED, .charge = QC_CHARGE_COUNTS};
}

/* Its consumer gives it back without a failure. */
static inline QcReturn
qc_return_handed_back(QcReturnTime at, int64_t delay_us, bool postpones)
{
	return (QcReturn) {.at = at, .delay_us = delay_us, .cause = QC_DEAD_NACKED, .charge = QC_CHARGE_NOT, .postpones = postpones};
}

/* Its service is unavailable. */
static inline QcReturn
qc_return_refused(QcReturnTime at, int64_t delay_us, bool counts, bool holds_key)
{
	return (QcReturn)
	{
		.at = at, .delay_us = delay_us, .cause = QC_DEAD_REFUSED, .charge = counts ? QC_CHARGE_SPARES : QC_CHARGE_WAITS,
			.refused = true, .holds_key = holds_key
	};
}

/* It has met a conflict. 1.11 has logged a refusal as a conflict with a delay of its own. */
static inline QcReturn
qc_return_in_conflict(QcReturnTime at, int64_t delay_us, bool counts)
{
	return (QcReturn)
	{
		.at = at, .delay_us = delay_us, .cause = QC_DEAD_LASTING, .charge = counts ? QC_CHARGE_SPARES : QC_CHARGE_WAITS,
			.refused = delay_us != (int64_t) QC_DELAY_RULE
	};
}

/* The copy of a queue takes it over, with the wait that it had. `cause` is that of its QcInheritCursorItem. */
static inline QcReturn
qc_return_inherited(QcReturnTime at, int64_t delay_us, uint8_t cause)
{
	return (QcReturn)
	{
		.at = at, .delay_us = delay_us, .charge = QC_CHARGE_NOT, .postpones = (cause & QC_CAUSE_POSTPONED) != 0,
			.holds_key = (cause & QC_CAUSE_HOLDS_KEY) != 0, .was_exhausted = (cause & QC_CAUSE_EXHAUSTED) != 0
	};
}

/* Its lease ends for a QC_RELEASE_* reason, which decides whether it is charged or spared. */
static inline QcReturn
qc_return_with_lease(QcReturnTime at, int64_t delay_us, const QcLease *lease, uint8_t reason, bool batch)
{
	static const struct
	{
		uint8_t		cause;
		uint8_t		charge;
	}			ends[] = {
		[QC_RELEASE_ABORT] = {QC_DEAD_ABORTED, QC_CHARGE_COUNTS},
		[QC_RELEASE_EXPIRED] = {QC_DEAD_EXPIRED, QC_CHARGE_COUNTS},
		[QC_RELEASE_LOST] = {QC_DEAD_LOST, QC_CHARGE_SPARES},
		[QC_RELEASE_CONFLICT] = {QC_DEAD_CONFLICT, QC_CHARGE_SPARES},
		[QC_RELEASE_BROKEN] = {QC_DEAD_BROKEN, QC_CHARGE_SPARES},
		[QC_RELEASE_NACKED] = {QC_DEAD_NACKED, QC_CHARGE_COUNTS},
		[QC_RELEASE_HANDED_BACK] = {QC_DEAD_NACKED, QC_CHARGE_NOT},
		[QC_RELEASE_WAITS] = {QC_DEAD_LASTING, QC_CHARGE_WAITS},
		[QC_RELEASE_COUNTED] = {QC_DEAD_LASTING, QC_CHARGE_SPARES},
	};
	uint32_t	end = reason < sizeof(ends) / sizeof(ends[0]) ? reason : 0;

	return (QcReturn) {.at = at, .delay_us = delay_us, .cause = ends[end].cause, .charge = ends[end].charge, .batch = batch, .taken = lease->taken};
}

/* Choose the way that a logged nack means. */
static inline QcReturn
qc_return_of_nack(QcReturnTime at, const QcLease *lease, const QcNack *nack, QcReason *reason)
{
	bool		batch = nack->delay_us == QC_DELAY_BATCH;
	int64_t		delay_us = (int64_t) (batch ? QC_DELAY_RULE : nack->delay_us);
	QcReturn	how;

	if (qc_nack_is_refusal(nack))
		how = qc_return_refused(at, delay_us, (nack->spared & QC_REFUSED_COUNTS) != 0, (nack->spared & QC_REFUSED_HOLDS) != 0);
	else if (qc_nack_is_conflict(nack))
		how = qc_return_in_conflict(at, delay_us, nack->spared != QC_NACK_WAITS);
	else if (nack->spared != 0)
		how = qc_return_handed_back(at, delay_us, nack->spared == QC_NACK_POSTPONES);
	else
		how = qc_return_failed(at, delay_us);
	how.batch = batch;
	how.taken = lease->taken;
	how.reason = reason;
	return how;
}

/*
 * Fit a nack's return to one of its ranges. `first` is the range's first flight, and is needed only for a refusal. If a
 * batch is often refused, one of its messages may be the cause. That is likely if others succeed. Otherwise the batch is
 * only halved, so that an outage adds no more batches than it has had refusals.
 */
static inline void
qc_return_fit_range(QcReturn *how, bool is_only_message, const QcFlight *first)
{
	bool		is_of_1_11 = how->cause != QC_DEAD_REFUSED;

	how->singled_out = is_only_message && how->charge == QC_CHARGE_COUNTS;
	how->split = QC_SPLIT_NOT;
	if (!how->refused || how->taken <= 1 || first == NULL || (first->spared < QC_SPARED_EARLY && (is_of_1_11 || first->alone == 0)))
		return;
	if (how->charge == QC_CHARGE_SPARES)
		how->split = QC_SPLIT_SINGLY;
	else if (!is_of_1_11)
		how->split = QC_SPLIT_IN_HALVES;
}

#endif							/* QC_DELIVERY_RETURN_H */
