/*
 * platform.c
 *		Facts about the operating system that only a running server can find out.
 */
#include "pg/base/platform.h"

#include <sys/utsname.h>

/* Linux reports such failures since version 5.8. The answer is cached. */
bool
qlog_syncfs_reliable(void)
{
#ifdef HAVE_SYNCFS
	static int	known = -1;
	struct utsname name;
	int			major = 0;
	int			minor = 0;

	if (known < 0)
		known = uname(&name) == 0 && strcmp(name.sysname, "Linux") == 0 &&
			sscanf(name.release, "%d.%d", &major, &minor) == 2 &&
			(major > 5 || (major == 5 && minor >= 8));
	return known == 1;
#else
	return false;
#endif
}
