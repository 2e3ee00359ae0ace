/*
 * group_definition.h
 *		The pause and the options of a consumer group.
 *
 * A group follows its queue until it gets a definition of its own (core/apply/group_alter.h). That has a value for every option,
 * so a reader need not know which of them the group overrides. The caller holds the state lock.
 */
#ifndef QC_STATE_GROUP_DEFINITION_H
#define QC_STATE_GROUP_DEFINITION_H

#include "core/state/state.h"

/* The options under which the group gets messages. */
static inline const QcOptions *
qc_group_options(const QcState *st, const QcGroup *group)
{
	return group->definition == 0 ? &QC_AT(st, QcQueue, group->queue)->options : &QC_AT(st, QcAlter, group->definition)->options;
}

static inline const QcOptions *
qc_flight_options(const QcState *st, const QcFlight *flight)
{
	return qc_group_options(st, QC_AT(st, QcGroup, QC_AT(st, QcCursor, flight->cursor)->group));
}

/* The QC_OPTION_BITs of the options that the group overrides. */
static inline uint64_t
qc_group_own_options(const QcState *st, const QcGroup *group)
{
	return group->definition == 0 ? 0 : QC_AT(st, QcAlter, group->definition)->overrides;
}

/* Has the group a pause of its own? */
static inline bool
qc_group_is_paused(const QcState *st, const QcGroup *group)
{
	return group->definition != 0 && (QC_AT(st, QcAlter, group->definition)->flags & QC_QUEUE_NO_POP) != 0;
}

/* May the group's pops take messages? */
static inline bool
qc_group_delivers(const QcState *st, const QcGroup *group)
{
	return qc_queue_delivers(QC_AT(st, QcQueue, group->queue)) && !qc_group_is_paused(st, group) && !group->is_sought;
}

#endif							/* QC_STATE_GROUP_DEFINITION_H */
