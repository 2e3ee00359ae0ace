/*
 * load_helper.h
 *		A short-lived process that has the kernel allocate the state's pages ahead of a start.
 *
 * The first use of shared memory costs the kernel a third of the time that a large checkpoint takes
 * to load. Another core can pay that. The helper changes nothing and takes no lock of qlog, so a
 * start is only slower if no worker slot is free. Called by load.c.
 */
#ifndef QLOG_WORKER_LOAD_HELPER_H
#define QLOG_WORKER_LOAD_HELPER_H

#include "postgres.h"

/* Call this before each row. It maps the next pages, and asks for the helper once the state is large. */
extern void qlog_load_helper_advance(void);

/* Dismiss the helper, if there is one. This does not wait for its exit. */
extern void qlog_load_helper_end(void);

#endif							/* QLOG_WORKER_LOAD_HELPER_H */
