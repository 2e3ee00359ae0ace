/*
 * condition.c
 *		Matching messages against the condition of a read (condition.h).
 */
#include "pg/pgmq/condition.h"

#include "utils/builtins.h"
#include "utils/memutils.h"

#include "pg/scan/sieve.h"

/* A condition, with the sieve that rules most messages out. */
struct PgmqCondition
{
	Jsonb	   *contained;
	MemoryContext scratch;
	QlogSieve	sieve;
};

PgmqCondition *
qlog_pgmq_condition(Jsonb *contained)
{
	PgmqCondition *condition;

	if (JB_ROOT_IS_OBJECT(contained) && JB_ROOT_COUNT(contained) == 0)
		return NULL;
	condition = palloc0(sizeof(PgmqCondition));
	condition->contained = contained;
	condition->scratch = AllocSetContextCreate(CurrentMemoryContext, "qlog condition", ALLOCSET_DEFAULT_SIZES);
	qlog_sieve_want_contained(&condition->sieve, contained);
	return condition;
}

bool
qlog_pgmq_matches(PgmqCondition *condition, const QcMessage *message)
{
	MemoryContext caller;
	NullableDatum payload;
	bool		matches;

	if (qlog_sieve_rules_out(&condition->sieve, message))
		return false;
	caller = MemoryContextSwitchTo(condition->scratch);
	payload = qlog_pgmq_payload(message);
	matches = !payload.isnull && DatumGetBool(DirectFunctionCall2(jsonb_contains, payload.value, JsonbPGetDatum(condition->contained)));
	MemoryContextSwitchTo(caller);
	MemoryContextReset(condition->scratch);
	return matches;
}
