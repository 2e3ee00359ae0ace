/*
 * sim_oracle_ids.c
 *		The oracle's judgement of dedup ids.
 *
 * An id is held by the message that was pushed with it into that partition, from its commit to the end of its window.  Only a
 * cancel frees it earlier, or a purge that finds the message still delayed.  Acks, retention and crashes do not.
 */
#include "sim_oracle.h"

#include "sim_content.h"

void
sim_oracle_name(SimOracle *o, uint32_t message, uint32_t id)
{
	sim_trace(o, "... with the dedup id %u, as message %u", id, message);
	o->messages[message].dedup = id;
	o->named = sim_realloc(o->named, (o->nnamed + 1) * sizeof(uint32_t));
	o->named[o->nnamed++] = message;
}

/* A window begins with the time in the message's id, which counts milliseconds. */
static bool
in_window(const SimMessage *m, const SimLookup *lookup, int64_t now)
{
	return now - m->pushed_at / 1000 * 1000 < lookup->window;
}

static bool
may_hold(const SimOracle *o, const SimMessage *m, const SimLookup *lookup)
{
	const SimTxn *t = &o->txns[m->txn];

	if (lookup->unsettled)
		return t->began != 0 && (t->fate == SIM_OPEN || t->told >= lookup->moment || t->undone >= lookup->moment);
	if (t->began == 0 || t->fate == SIM_ABORTED || t->fate == SIM_OUT || (t->joint && !t->visible))
		return false;
	return (m->cancelled == 0 || m->cancelled >= lookup->moment) && (lookup->lingers || in_window(m, lookup, lookup->began));
}

/* Damage to the record of a message that is gone puts no queue out of service, and costs its id. */
static bool
must_hold(const SimOracle *o, const SimMessage *m, const SimLookup *lookup)
{
	SimFate		fate = o->txns[m->txn].fate;

	/* A message that is not due yet is surely unfinished. Beyond the window, damage costs its id. */
	bool		waits = m->due > lookup->ended && !lookup->damage;

	if ((fate != SIM_COMMITTED && fate != SIM_WEAK && fate != SIM_IN) || m->cancelling || !(waits || in_window(m, lookup, lookup->ended)))
		return false;
	if (lookup->damage && m->gone)
		return false;
	return (m->due == 0 && !lookup->damage) || !sim_oracle_purgeable(o, m);
}

bool
sim_oracle_looked_up(SimOracle *o, const SimLookup *lookup)
{
	bool		known = lookup->twin == SIM_NONE;

	for (uint32_t i = 0; i < o->nnamed; i++)
	{
		const SimMessage *m = &o->messages[o->named[i]];

		if (m->dedup != lookup->id || m->queue != lookup->queue || m->partition != lookup->partition)
			continue;
		if (o->named[i] == lookup->twin)
			known = may_hold(o, m, lookup);
		else if (must_hold(o, m, lookup))
			return sim_oracle_complain(o, "the dedup id %u of transaction %u is forgotten", lookup->id, m->txn);
	}
	return known || sim_oracle_complain(o, "the dedup id %u is answered with message %u, which does not hold it", lookup->id,
										lookup->twin);
}
