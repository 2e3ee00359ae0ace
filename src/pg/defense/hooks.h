/*
 * hooks.h
 *		The hooks through which PostgreSQL calls the defenses against other roles.
 */
#ifndef QLOG_DEFENSE_HOOKS_H
#define QLOG_DEFENSE_HOOKS_H

/* Called by _PG_init while preloading: installs all hooks of this room. */
extern void qlog_defense_init(void);

#endif							/* QLOG_DEFENSE_HOOKS_H */
