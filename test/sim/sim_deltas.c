/*
 * sim_deltas.c
 *		The deltas of a simulated server's checkpoint, and the partitions that sleep beside them.
 *
 * The steps of src/pg/worker/fold.c. The other simulated processes know no sleepers, so all are roused
 * in the step in which they go to sleep. Their objects are then those that the store's rows describe.
 */
#include "sim_server.h"

#include "core/checkpoint/rouse.h"
#include "core/checkpoint/sleeper.h"
#include "core/format/record.h"
#include "sim_store.h"
#include "store/deltas.h"

#include <string.h>

static int	mode = QC_SLEEP_NEVER;

/* The rows with a prefix. */
typedef struct Selection
{
	const uint8_t *prefix;
	size_t		len;
	uint64_t	digest;
	QcRowVisitor visit;			/* may be NULL */
	void	   *arg;
} Selection;

/* QsVisitor */
static QcStatus
select_row(void *context, const uint8_t *key, size_t key_len, const uint8_t *value, size_t value_len, QcError *err)
{
	Selection  *selection = context;

	if (key_len < selection->len || memcmp(key, selection->prefix, selection->len) != 0)
		return QC_OK;
	selection->digest += qc_digest(key, key_len) ^ qc_digest(value, value_len);
	return selection->visit == NULL ? QC_OK : selection->visit(selection->arg, key, key_len, value, value_len, err);
}

/* Read the checkpoint through a handle of its own, because a start is in the middle of qs_read. */
static QcStatus
read_through_deltas(const SimServer *server, Selection *selection, QcError *err)
{
	QsStore    *store;
	QcStatus	status = sim_store_open(server->world->disk, SIM_STORE_NAME, UINT32_MAX, false, true, &store, err);

	if (status != QC_OK)
		return status;
	status = qs_read(store, select_row, selection, err);
	qs_close(store);
	return status;
}

/*
 * QcSleepHost.read. A real process sees no delta, so the rows must be the same without them.
 * If they are not, the run has failed, and the right rows let it end in order.
 */
static QcStatus
read_rows(void *context, const uint8_t *prefix, size_t len, QcRowVisitor visit, void *arg, QcError *err)
{
	SimServer  *server = context;
	Selection	folded = {.prefix = prefix, .len = len};
	Selection	present = folded;
	Selection	wanted = {.prefix = prefix, .len = len, .visit = visit, .arg = arg};
	QcStatus	status = qs_read_prefix(server->store, prefix, len, select_row, &folded, err);

	if (status != QC_OK || (status = read_through_deltas(server, &present, err)) != QC_OK)
		return status;
	if (folded.digest == present.digest)
		return qs_read_prefix(server->store, prefix, len, visit, arg, err);
	(void) sim_world_fail(server->world, "partition %llu sleeps although a delta changes its rows",
						  (unsigned long long) qc_row_id(prefix + 1));
	return read_through_deltas(server, &wanted, err);
}

static bool
is_unfolded(void *context, const uint8_t *prefix, size_t len)
{
	return qs_is_unfolded(((SimServer *) context)->store, prefix, len);
}

static QcStatus
rouse_all(QcState *st, QcError *err)
{
	QcStatus	status = QC_OK;

	for (uint64_t id = 1; st->sleep.count > 0 && status == QC_OK; id++)
		status = qc_rouse_id(st, id, err);
	return status;
}

QcStatus
sim_load_rows(SimProc *p)
{
	SimServer  *server = p->server;
	QcStatus	status = qs_deltas_load(server->store, &p->err);

	server->sleep_host = (QcSleepHost) {.context = server, .mode = &mode, .read = read_rows, .is_unfolded = is_unfolded};
	server->st->sleep.host = &server->sleep_host;
	qc_sleeper_expect_deltas(server->st, qs_unfolded(server->store));
	if (status == QC_OK)
		status = qs_read(server->store, qc_sleeper_load, server->st, &p->err);
	if (status == QC_OK)
		status = qc_sleeper_loaded(server->st, p->world->now, p->world->monotonic, &p->err);
	return status == QC_OK ? rouse_all(server->st, &p->err) : status;
}

/* Every partition that can sleep does so for a moment. */
static void
nap(SimProc *p)
{
	QcState    *st = p->server->st;

	if (!p->world->config.sleeps || sim_disk_crashed(p->world->disk))
		return;
	mode = QC_SLEEP_ALWAYS;
	qc_evict_ahead(st);
	mode = QC_SLEEP_NEVER;
	if (rouse_all(st, &p->err) != QC_OK)
		sim_broken(p, "rousing");
}

/* Return the status of a write to the store, unless it was the end of this process. */
static QcStatus
written(SimProc *p, QcStatus status)
{
	if (status == QC_IO && p->err.sys_errno == SIM_CRASHED)
		(void) sim_disk_stepped(p, SIM_CRASHED);
	return status;
}

QcStatus
sim_store_batch(SimProc *p)
{
	SimServer  *server = p->server;
	SimBatch   *batch = &server->batch;
	QcStatus	status;

	if (!sim_disk_step(p))
		return QC_IO;
	if (batch->mark.copy % 8 == 0)
		status = qs_apply(server->store, batch->bytes, batch->len, &p->err);
	else
		status = qs_append(server->store, batch->bytes, batch->len, QC_ROW_REASON, &p->err);
	if (written(p, status) != QC_OK)
		return status;
	batch->len = 0;
	qc_rows_stored(server->st, &batch->mark);
	qc_evict_note_unfolded(server->st, qs_unfolded(server->store));
	nap(p);
	return QC_OK;
}

void
sim_fold(SimProc *p)
{
	SimServer  *server = p->server;

	if (qs_unfolded(server->store) == 0 || !sim_disk_step(p))
		return;
	if (written(p, qs_fold_slice(server->store, 1 + (uint32_t) sim_below(p->world, 40), &p->err)) != QC_OK)
	{
		sim_broken(p, "a fold");
		return;
	}
	qc_evict_note_unfolded(server->st, qs_unfolded(server->store));
	nap(p);
}
