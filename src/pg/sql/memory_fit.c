/*
 * memory_fit.c
 *		Judging the memory settings by the machine, and finding sizes that fit (memory_fit.h).
 */
#include "pg/sql/memory_fit.h"

#include "miscadmin.h"

#include "pg/base/ceiling.h"
#include "pg/base/settings.h"
#include "pg/shared/state_block.h"

#define LEAST_MB		4		/* that is suggested for any setting */
#define TABLES_DIVISOR	8		/* the tables of a state take up to this part of its size again */

/* The memory settings, in MB. */
typedef struct Sizes
{
	int			ceiling;
	int			index;
	int			dedup;
} Sizes;

static int
fit_mb(int kb)
{
	return (kb + 1023) / 1024;
}

static int
fit_full_mb(Sizes sizes)
{
	return sizes.ceiling + sizes.ceiling / TABLES_DIVISOR + sizes.index + sizes.dedup + fit_mb(qlog_buffers);
}

/* Halve the setting that is largest beside its default. The state's default is four times that of the others. */
static bool
fit_halve(Sizes *sizes)
{
	int		   *largest = sizes->index > sizes->dedup ? &sizes->index : &sizes->dedup;

	if (sizes->ceiling >= 4 * *largest || *largest <= LEAST_MB)
		largest = &sizes->ceiling;
	if (*largest <= LEAST_MB)
		return false;
	*largest = Max(*largest / 2, LEAST_MB);
	return true;
}

/* Name sizes that take half of the room, because the sessions of a small machine need the rest. */
static const char *
fit_hint(Sizes sizes, int room_mb)
{
	while (fit_full_mb(sizes) > room_mb / 2 && fit_halve(&sizes))
		continue;
	if (fit_full_mb(sizes) > room_mb)
		return "Add memory, or lower shared_buffers or qlog.buffers.";
	return psprintf("Add memory. Or, if qlog_stat_memory shows that your work fits, set qlog.state_memory = %dMB, qlog.max_state_memory = %dMB, "
					"qlog.index_memory = %dMB and qlog.dedup_memory = %dMB, and restart the server.",
					Min(fit_mb(qlog_state_memory), sizes.ceiling), sizes.ceiling, sizes.index, sizes.dedup);
}

const char *
qlog_memory_fit_check(const char **detail, const char **hint)
{
	QcHostMemory host = qc_host_memory("");
	Sizes		sizes = {fit_mb(qlog_ceiling.kb), fit_mb(qlog_index_memory), fit_mb(qlog_dedup_memory)};
	int			full_mb = fit_full_mb(sizes);
	int			room_mb = (int) (qlog_machine_room_kb(&host) / 1024);
	bool		is_apart = qlog_state_block_is_apart();

	*hint = NULL;
	if (host.ram_bytes == 0)
	{
		*detail = "The memory of this machine is unknown.";
		return "skipped";
	}
	if (!is_apart && qlog_may_use_huge_pages(&host) && host.huge_bytes >= (uint64) NBuffers * BLCKSZ + (uint64) full_mb * 1024 * 1024)
	{
		*detail = psprintf("When full, qlog's shared memory takes about %d MB, which fit into the reserved huge pages.", full_mb);
		return "ok";
	}
	*detail = psprintf("When full, qlog's shared memory takes about %d MB. This machine or container has room for %d MB.%s", full_mb, room_mb,
					   is_apart ? " The state lies outside PostgreSQL's segment." : "");
	if (full_mb <= room_mb)
		return "ok";
	*hint = fit_hint(sizes, room_mb);
	return "warning";
}
