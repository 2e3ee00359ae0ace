/*
 * platform.c
 *		Peculiarities of the operating system and its C library.
 */
#include "pg/base/platform.h"

#include <sys/utsname.h>

#define KEPT_MAX (62 * 1024 * 1024) /* glibc ignores blocks of 32 MB and more */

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

/*
 * glibc returns free memory beyond 128 kB to the kernel. Once a large block has been freed, it
 * keeps up to twice that size (M_MMAP_THRESHOLD in mallopt(3)). Any large sort has the same effect.
 * Unlike mallopt(), this respects the tunables of the administrator and does no harm with another
 * allocator.
 */
void
qlog_keep_memory(size_t bytes)
{
	static size_t kept = 0;

	bytes = Min(bytes, KEPT_MAX);
	if (bytes <= kept)
		return;
	pfree(palloc(bytes / 2));
	kept = bytes;
}
