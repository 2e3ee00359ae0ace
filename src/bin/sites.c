/*
 * sites.c
 *		Mounting the sites of a data directory, so that they are read as if they were inside it.
 *
 * SITES records where the server last found them. A site that is no longer there is reported, and
 * the rest of the directory is still read. Called by run.c.
 */
#include "bin/qlog_dump.h"

#include <string.h>

#include "core/dir/text_file.h"

/* Return the directory's layout. If LANES cannot be read, assume the flat one. */
static QcLayout
sites_read_layout(const QcIo *io)
{
	QcTextField fields[1] = {{.key = "layout"}};

	return qc_text_read(io, "qlog/LANES", fields, 1, NULL) == QC_OK &&
		strcmp(fields[0].value, "hierarchical") == 0 ? QC_LAYOUT_HIERARCHICAL : QC_LAYOUT_FLAT;
}

void
dump_sites_open(Dump *dump, DumpSites *sites)
{
	QcSitePaths paths;
	QcError		err;

	memset(sites, 0, sizeof(*sites));
	if (qc_sites_read(dump->io, &paths, &err) != QC_OK)
	{
		dump_fail(dump, &err);
		return;
	}
	qc_mounts_init(&sites->mounts, dump->io);
	for (QcSite site = 0; site < QC_SITES; site++)
	{
		char		prefix[QC_PATH_MAX];
		int			rc;

		if (paths.path[site][0] == '\0')
			continue;
		rc = qc_io_posix_open(&sites->roots[site], paths.path[site]);
		if (rc != 0)
		{
			(void) qc_error_sys(&err, rc, paths.path[site], "could not open a directory that SITES names");
			dump_fail(dump, &err);
			continue;
		}
		sites->open[site] = true;
		qc_site_prefix(sites_read_layout(dump->io), site, prefix);
		qc_mounts_add(&sites->mounts, prefix, &sites->roots[site].io);
	}
	dump->io = &sites->mounts.io;
}

void
dump_sites_close(DumpSites *sites)
{
	for (QcSite site = 0; site < QC_SITES; site++)
		if (sites->open[site])
			qc_io_posix_close(&sites->roots[site]);
}
