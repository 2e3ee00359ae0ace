/*
 * precompiled.h
 *		The headers that most files of the module include.
 *
 * The Makefile lets GCC parse them once, and begin each file with the result. No file includes this one:
 * each still includes what it uses.
 */
#ifndef QLOG_SHARED_PRECOMPILED_H
#define QLOG_SHARED_PRECOMPILED_H

#include "postgres.h"

#include "access/xact.h"
#include "access/xlog.h"
#include "funcapi.h"
#include "miscadmin.h"
#include "utils/builtins.h"
#include "utils/memutils.h"

#include "pg/shared/shmem.h"

#endif							/* QLOG_SHARED_PRECOMPILED_H */
