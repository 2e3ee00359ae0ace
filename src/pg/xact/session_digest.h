/*
 * session_digest.h
 *		qlog.session_digest, a hash of the settings and the role that a session has set.
 *
 * A runner cannot reset the connection of an ORM, because that would also undo what the application has set at the
 * login. So it reads the digest before and after code that runs outside a job's transaction, and closes the connection
 * if the two differ. SQL cannot compute such a hash, because pg_settings lacks custom settings such as app.tenant.
 */
#ifndef QLOG_XACT_SESSION_DIGEST_H
#define QLOG_XACT_SESSION_DIGEST_H

#include "postgres.h"

/* Define the setting, while the library is being preloaded. */
extern void qlog_session_digest_init(void);

#endif							/* QLOG_XACT_SESSION_DIGEST_H */
