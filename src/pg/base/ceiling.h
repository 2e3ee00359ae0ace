/*
 * ceiling.h
 *		The size up to which the state memory may grow (qlog.max_state_memory).
 *
 * PostgreSQL maps all shared memory at its start, so the ceiling is reserved then. By default it
 * exceeds qlog.state_memory only where that reservation costs nothing and cannot prevent the start.
 * A start raises a default ceiling if the stored work needs more (pg/shared/state_block.h).
 */
#ifndef QLOG_BASE_CEILING_H
#define QLOG_BASE_CEILING_H

#include "postgres.h"

#include "core/dir/host_memory.h"

#define QLOG_DEFAULT_CEILING_MAX_KB (4 * 1024 * 1024)	/* a larger state takes too long to load */

/* The ceiling in force, and why the memory cannot grow. */
typedef struct QlogCeiling
{
	int			kb;				/* never below qlog.state_memory */
	int			most_kb;		/* to which a start may raise it; 0 if it was set */
	const char *setting;		/* the one that an operator should raise */
	const char *obstacle;		/* a clause, or NULL if the memory grows */
} QlogCeiling;

extern QlogCeiling qlog_ceiling;

/* Choose the ceiling. This is done once, while the library is preloaded. */
extern void qlog_ceiling_choose(void);

static inline bool
qlog_state_grows(void)
{
	return qlog_ceiling.obstacle == NULL;
}

/* May PostgreSQL's segment lie in huge pages? */
extern bool qlog_may_use_huge_pages(const QcHostMemory *host);

/* Return the kB that qlog can fill: three quarters of the ordinary memory beside shared_buffers. */
extern uint64 qlog_machine_room_kb(const QcHostMemory *host);

/* Return a sentence to append to the advice to raise qlog.state_memory, if that would end the growth, or else "". */
extern const char *qlog_ceiling_reminder(void);

#endif							/* QLOG_BASE_CEILING_H */
