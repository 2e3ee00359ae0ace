/*
 * startup.h
 *		Asking the server for shared memory, and laying out the part of each room.
 *
 * The hooks run in the postmaster, at its start and after every crash of a backend.
 */
#ifndef QLOG_MODULE_STARTUP_H
#define QLOG_MODULE_STARTUP_H

#include "postgres.h"

/* Called by _PG_init while preloading: chains shmem_request_hook and shmem_startup_hook. */
extern void qlog_shmem_init(void);

#endif							/* QLOG_MODULE_STARTUP_H */
