/*
 * row.c
 *		The names and the outcomes of the kinds of rows (row.h).
 */
#include "core/past/row.h"

#include <assert.h>

static_assert(QC_PAST_KINDS <= 32, "a set of kinds is a uint32_t");

QcOutcome
qc_past_outcome(QcPastKind kind)
{
	static const QcOutcome outcomes[] = {
#define KIND_OUTCOME(NAME, outcome, name) QC_OUTCOME_##outcome,
		QC_PAST_KIND_LIST(KIND_OUTCOME)
#undef KIND_OUTCOME
	};

	assert(kind < QC_PAST_KINDS);
	return outcomes[kind];
}

const char *
qc_past_kind_name(QcPastKind kind)
{
	static const char *const names[] = {
#define KIND_NAME(NAME, outcome, name) name,
		QC_PAST_KIND_LIST(KIND_NAME)
#undef KIND_NAME
	};

	assert(kind < QC_PAST_KINDS);
	return names[kind];
}

const char *
qc_outcome_name(QcOutcome outcome)
{
	static const char *const names[] = {
#define OUTCOME_NAME(NAME, name) name,
		QC_OUTCOME_LIST(OUTCOME_NAME)
#undef OUTCOME_NAME
	};

	assert(outcome < QC_OUTCOME_NONE);
	return names[outcome];
}
