/*
 * platform.h
 *		Facts about the operating system that only a running server can find out.
 */
#ifndef QLOG_BASE_PLATFORM_H
#define QLOG_BASE_PLATFORM_H

#include "postgres.h"

/* Can it be used: would it report failed write-back? */
extern bool qlog_syncfs_reliable(void);

#endif							/* QLOG_BASE_PLATFORM_H */
