/*
 * own_errors.c
 *		The SQLSTATEs that a handler's jobs are known to cause by themselves (own_errors.h).
 */
#include "pg/handler/own_errors.h"

#include "pg/shared/registry.h"

/* The caller holds the state lock. */
static bool
own_errors_has(const QlogRegistryHandler *handler, int sqlstate)
{
	for (size_t i = 0; i < lengthof(handler->own_errors); i++)
	{
		if (handler->own_errors[i] == sqlstate)
			return true;
	}
	return false;
}

void
qlog_own_errors_add(uint64 queue, QlogName group, int sqlstate)
{
	QlogRegistryHandler *handler;

	qlog_lock_state();
	handler = qlog_registry_find(queue, group);
	if (handler != NULL && !own_errors_has(handler, sqlstate))
	{
		memmove(handler->own_errors + 1, handler->own_errors, sizeof(handler->own_errors) - sizeof(int));
		handler->own_errors[0] = sqlstate;
	}
	qlog_unlock_state();
}

bool
qlog_own_errors_has(uint64 queue, QlogName group, int sqlstate)
{
	const QlogRegistryHandler *handler;
	bool		is_own;

	qlog_lock_state_shared();
	handler = qlog_registry_find(queue, group);
	is_own = handler != NULL && own_errors_has(handler, sqlstate);
	qlog_unlock_state();
	return is_own;
}
