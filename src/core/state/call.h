/*
 * call.h
 *		The calls of purges, seeks to the end and subscriptions, and the messages that are exempt from them (doc/internals/protocol.md, C29).
 *
 * Such a call takes effect at its COMMIT, but must leave alone what has come since the call. Finding out at the call how all
 * partitions stand would take too long. So a QcCall stays in the state, and each later change adds an exemption to it.
 *
 * An open call is known only to the server on which its transaction runs, and is never stored. The transaction's entry makes
 * a second, logged call, to which the exemptions of the open one are copied by the effect `exempt`. The exemptions of a
 * logged call follow from the log, are stored in the rows of their partitions, and keep these from sleeping. Those of an ended
 * call are freed in slices (core/delivery/purge.h).
 *
 * The caller holds the state lock, exclusively for a change.
 */
#ifndef QC_STATE_CALL_H
#define QC_STATE_CALL_H

#include "core/state/state.h"

/* Of QcExemption.count: all messages from `first` on are exempt, in every group. */
#define QC_EXEMPT_REST 0

typedef enum QcCallKind
{
	QC_CALL_PURGE,
	QC_CALL_SEEK				/* also a subscription to new messages, whose group is QC_NO_GROUP */
} QcCallKind;

/* A call is named by its queue, its partition and its time. It is an object of the class UNSETTLED_ITEM. */
typedef struct QcCall
{
	uint64_t	queue;			/* id */
	uint64_t	partition;		/* id, or 0 for all */
	int64_t		at;				/* wall clock, microseconds */
	uint64_t	seq;			/* of a purge: the newest entry at the call; of an open seek: the
								 * number of its operation */
	uint64_t	xid;
	uint32_t	group;			/* of an open seek in all partitions: id of the group that it holds
								 * still */
	uint32_t	successor;		/* of a logged one: id of the group that is to replace it */
	QcRef		exemptions;		/* tree, by partition, group and position */
	uint8_t		kind;			/* QcCallKind */
	bool		is_logged:1;
	bool		has_ended:1;
	bool		holds_group:1;	/* it has set QcGroup.is_sought */
	bool		has_overflowed:1;	/* it is open, and an exemption has found no memory */
	bool		is_complete:1;	/* it is open, and its logged twin gets all further exemptions */
	bool		defers_count:1; /* QcGroup.purged_aside has what this purge takes, as far as that
								 * is known */
	QcTreeLink	tree;			/* in QcState.calls, or in QcState.ended_calls */
} QcCall;

/* Adjacent messages of one group, or the rest of a partition. It is an object of the class PENDING. */
typedef struct QcExemption
{
	uint64_t	partition;		/* id */
	uint64_t	first;
	uint32_t	count;			/* or QC_EXEMPT_REST */
	uint32_t	group;			/* id; QC_NO_GROUP with QC_EXEMPT_REST */
	QcTreeLink	tree;
} QcExemption;

static inline QcExemption
qc_exemption_from(uint64_t partition, uint64_t first)
{
	return (QcExemption) {.partition = partition, .first = first, .count = QC_EXEMPT_REST, .group = QC_NO_GROUP};
}

/* Does the call replace its group? Once it is logged, the cursors of the successor then stand for its exemptions. */
static inline bool
qc_call_replaces_group(const QcCall *call)
{
	return call->kind == QC_CALL_SEEK && call->partition == 0;
}

/* Begin an open call like the model. Its time is raised until no other call has its name. Returns NULL if the memory is full. */
extern QcCall *qc_call_open(QcState *st, QcCall model);

/* Add a logged call like the model, or complete the one that has its name. Returns NULL if the memory is full. */
extern QcCall *qc_call_log(QcState *st, QcCall model, bool credited);

/* Return the logged call with this name, or NULL if there is none or it has ended. */
extern QcCall *qc_call_find(const QcState *st, uint64_t queue, uint64_t partition, int64_t at);

/* Return the name of the call that an unsettled item carries out, with the fields that the item has. The time is 0 if there is none. */
extern QcCall qc_call_of_item(const QcUnsettledItem *item);

/* Return the call after `last`, or the first one, among those that include the partition and have not ended. */
extern QcCall *qc_call_next(const QcState *st, const QcPartition *partition, const QcCall *last);

/* The same among the calls of all queues. */
extern QcCall *qc_call_after(const QcState *st, const QcCall *last);

/* Let the call's group go on. The call is freed if it has no exemptions, and otherwise joins the ended ones. */
extern void qc_call_end(QcState *st, QcCall *call);

/*
 * Exempt messages from a call. Without memory, an open call is marked as overflowed. A logged one uses the reserve, which
 * pushes and pops leave free. If even that is full, a replay sets QcState.effect_lost, and a running server stops.
 */
extern void qc_call_exempt(QcState *st, QcCall *call, QcExemption model);

/* Add an exemption from the row of a partition that is being loaded. Returns false if the memory is full. */
extern bool qc_call_load_exemption(QcState *st, QcCall *call, QcPartition *partition, QcExemption model);

/* Exempt the messages from this position on from the partition's open calls: all of them, or those of one transaction. */
extern void qc_calls_exempt_settled(QcState *st, const QcPartition *partition, uint64_t first, uint64_t xid);

/* Exempt the unsettled pushes of others from a transaction's open calls, because these will have ended when the pushes settle. */
extern void qc_calls_exempt_unsettled(QcState *st, uint64_t xid);

/* Return the call's first exemption at or after this place, or NULL. */
extern QcExemption *qc_exemption_seek(const QcState *st, const QcCall *call, uint64_t partition, uint32_t group, uint64_t position);

/* Return the one after it. */
static inline QcExemption *
qc_exemption_next(const QcState *st, const QcCall *call, const QcExemption *last)
{
	return qc_exemption_seek(st, call, last->partition, last->group, last->first + 1);
}

/* Free an exemption. An ended call is freed with its last one. */
extern void qc_exemption_free(QcState *st, QcCall *call, QcExemption *exemption);

/* In the next functions, `call` may be NULL, which exempts nothing. Has the call an exemption in the partition? */
extern bool qc_call_exempts_some(const QcState *st, const QcCall *call, uint64_t partition);

/* Return the position from which all messages of the partition are exempt, or UINT64_MAX. */
extern uint64_t qc_call_bound(const QcState *st, const QcCall *call, uint64_t partition);

/* Is the message exempt for this group? */
extern bool qc_call_exempts(const QcState *st, const QcCall *call, uint64_t partition, uint32_t group, uint64_t position);
extern bool qc_call_exempts_flight(const QcState *st, const QcCall *call, const QcFlight *flight);

#endif							/* QC_STATE_CALL_H */
