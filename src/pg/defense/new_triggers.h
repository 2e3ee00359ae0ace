/*
 * new_triggers.h
 *		Refusing a new trigger or foreign key that qlog would not fire (triggers.h).
 *
 * A superuser gets a warning instead, so that every dump restores.
 *
 * On any table, only its owner can use a SECURITY DEFINER function of ours in a trigger.
 */
#ifndef QLOG_DEFENSE_NEW_TRIGGERS_H
#define QLOG_DEFENSE_NEW_TRIGGERS_H

#include "postgres.h"

/* Judge a trigger that the current command has just created or replaced. Raises 42501. */
extern void qlog_new_trigger_check(Oid trigger);

#endif							/* QLOG_DEFENSE_NEW_TRIGGERS_H */
