/*
 * give_back.h
 *		Returning a session's memory after a large transaction.
 *
 * Each session of a pool would otherwise keep the memory of its largest transaction. Getting it from the
 * kernel again takes time, so a series of large transactions keeps it, until the first transaction after the series.
 */
#ifndef QLOG_READ_GIVE_BACK_H
#define QLOG_READ_GIVE_BACK_H

#include "postgres.h"

/* Call this when a transaction with queue work has committed or aborted. It does not raise. */
extern void qlog_give_back_memory(void);

#endif							/* QLOG_READ_GIVE_BACK_H */
