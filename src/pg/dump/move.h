/*
 * move.h
 *		What qlog_check_setup() reports about the definitions and moves of this database's queues.
 */
#ifndef QLOG_DUMP_MOVE_H
#define QLOG_DUMP_MOVE_H

#include "postgres.h"

/* Return the status of the check, and set its detail and its hint or NULL. It changes nothing. */
extern const char *qlog_move_check(const char **detail, const char **hint);

#endif							/* QLOG_DUMP_MOVE_H */
