/*
 * memory_need.c
 *		Reading and writing the file MEMORY_NEED (memory_need.h).
 */
#include "core/dir/memory_need.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>

#include "core/dir/text_file.h"

#define NEED_KEY "state_kb"

uint64_t
qc_memory_need_read(const QcIo *io)
{
	QcTextField field = {.key = NEED_KEY};
	QcError		ignored;
	uint64_t	kb;

	if (qc_text_read(io, QC_MEMORY_NEED_NAME, &field, 1, &ignored) != QC_OK || !qc_text_number(field.value, &kb))
		return 0;
	return kb;
}

bool
qc_memory_need_write(const QcIo *io, uint64_t kb)
{
	char		line[64];
	QcError		ignored;

	if (kb == 0)
	{
		int			rc = io->unlink(io->context, QC_MEMORY_NEED_NAME);

		return rc == 0 || rc == ENOENT;
	}
	(void) snprintf(line, sizeof(line), NEED_KEY " = %" PRIu64 "\n", kb);
	return qc_text_write(io, QC_MEMORY_NEED_NAME, line, &ignored) == QC_OK;
}
