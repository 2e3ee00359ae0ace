/*
 * upgrade.h
 *		Taking over the data directory of an earlier release or start, before redo writes to it.
 */
#ifndef QLOG_MODULE_UPGRADE_H
#define QLOG_MODULE_UPGRADE_H

#include "postgres.h"

/* Run qc_dir_upgrade, and tell pg/log/rmgr_id.h what the directory has recorded. In the postmaster. */
extern void qlog_upgrade_directory(void);

#endif							/* QLOG_MODULE_UPGRADE_H */
