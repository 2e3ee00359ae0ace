/*
 * platform.h
 *		Facts about the operating system that only a running server can find out.
 */
#ifndef QLOG_BASE_PLATFORM_H
#define QLOG_BASE_PLATFORM_H

#include "postgres.h"

/* Does this system have a syncfs() that reports failed write-back? */
extern bool qlog_syncfs_reliable(void);

#endif							/* QLOG_BASE_PLATFORM_H */
