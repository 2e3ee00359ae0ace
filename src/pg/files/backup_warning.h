/*
 * backup_warning.h
 *		Warning whoever takes a base backup that the copy would lack logs, and finding what makes backups fail.
 *
 * A backup that lacks logs goes on, because its tables are whole.
 */
#ifndef QLOG_FILES_BACKUP_WARNING_H
#define QLOG_FILES_BACKUP_WARNING_H

#include "postgres.h"

/* Send a WARNING for each log or directory that a copy of PGDATA would lack. Takes no lock. */
extern void qlog_backup_warn(void);

/* The same for a walsender that is being authenticated, as soon as its client can receive warnings. */
extern void qlog_backup_warn_when_connected(void);

/* Does a directory of qlog inside PGDATA have a lost+found that the server cannot read? If so, write its path. */
extern bool qlog_backup_closed_lost_found(char path[MAXPGPATH]);

/* What qlog_health and qlog_check_setup() say about it. */
#define QLOG_LOST_FOUND_DETAIL "The server cannot read \"%s\", so base backups fail."
#define QLOG_LOST_FOUND_HINT "Remove that directory, or give it to the server's user."

#endif							/* QLOG_FILES_BACKUP_WARNING_H */
