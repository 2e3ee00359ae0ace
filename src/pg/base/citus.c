/*
 * citus.c
 *		Recognizing Citus and its sessions (citus.h).
 */
#include "pg/base/citus.h"

#include "utils/guc.h"

/* The sessions of run_command_on_workers have another name. Their user has chosen the node. */
#define CITUS_SESSION_PREFIX "citus_internal"

bool
qlog_citus_is_loaded(void)
{
	return GetConfigOption("citus.version", /* missing_ok */ true, false) != NULL;
}

bool
qlog_citus_owns_session(void)
{
	return application_name != NULL && strncmp(application_name, CITUS_SESSION_PREFIX, strlen(CITUS_SESSION_PREFIX)) == 0 &&
		qlog_citus_is_loaded();
}
