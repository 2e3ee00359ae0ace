/*
 * sim_sector.c
 *		One zeroed sector in a log, after work of every kind (doc/internals/protocol.md, R14 to R16).
 *
 * If the start mends it, the oracle must hold. Otherwise the start is refused without a change, and
 * one salvage opens the directory, however often the power fails meanwhile. It loses the messages
 * that the refused start has announced, and leaves logs that every later start replays as they are.
 */
#include "sim_run.h"

#include <stdlib.h>
#include <string.h>

#define SECTOR		512
#define RESUMES		6000
#define FILES_MAX	256
#define CRASHES		4			/* during one salvage, at most */
#define START_STEPS 150

/* A sector of a log file. */
typedef struct Sector
{
	char		path[QC_PATH_MAX];
	uint64_t	position;
} Sector;

/* The end of the file's last byte that is not zero. */
static uint64_t
written_size(const QcIo *io, const char *path)
{
	QcHandle	handle;
	uint64_t	size = 0;
	size_t		done = 0;
	uint8_t    *bytes;

	if (io->open(io->context, path, 0, &handle) != 0 || io->size(io->context, handle, &size) != 0)
		abort();
	bytes = sim_alloc((size_t) size + 1);
	if (io->read(io->context, handle, bytes, (size_t) size, 0, &done) != 0)
		abort();
	io->close(io->context, handle);
	while (done > 0 && bytes[done - 1] == 0)
		done--;
	free(bytes);
	return done;
}

/* Draw a sector of the file, as one of *n so far. It is not among the last ones, which may pass for a torn end. */
static void
draw_in_file(SimWorld *w, uint64_t log, uint64_t file, uint64_t *n, Sector *sector)
{
	char		path[QC_PATH_MAX];
	uint64_t	size;

	qc_path_file(path, QC_LAYOUT_FLAT, log, file, "qlog");
	size = written_size(sim_disk_io(w->disk), path);
	for (uint64_t at = 0; at + 3 * (uint64_t) SECTOR <= size; at += SECTOR)
	{
		if (sim_below(w, ++*n) != 0)
			continue;
		memcpy(sector->path, path, sizeof(path));
		sector->position = at;
	}
}

/* Zero one sector of all logs. Returns false if they are too short. */
static bool
zero_sector(SimWorld *w)
{
	static const uint8_t zeros[SECTOR];
	const QcIo *io = sim_disk_io(w->disk);
	Sector		sector;
	QcHandle	handle;
	uint64_t   *logs;
	uint32_t	nlogs;
	uint64_t	n = 0;

	if (qc_dir_logs(io, QC_LAYOUT_FLAT, &logs, &nlogs, NULL) != QC_OK)
		abort();
	for (uint32_t i = 0; i < nlogs; i++)
	{
		uint64_t   *files;
		uint32_t	nfiles;

		if (qc_dir_files(io, QC_LAYOUT_FLAT, logs[i], &files, &nfiles, NULL) != QC_OK)
			abort();
		for (uint32_t k = 0; k < nfiles && k < FILES_MAX; k++)
			draw_in_file(w, logs[i], files[k], &n, &sector);
		free(files);
	}
	free(logs);
	if (n == 0)
		return false;
	if (io->open(io->context, sector.path, QC_OPEN_WRITE, &handle) != 0 ||
		io->write(io->context, handle, &(QcIoSlice) {zeros, SECTOR}, 1, sector.position) != 0 || io->sync(io->context, handle) != 0)
		abort();
	io->close(io->context, handle);
	return true;
}

/* Start until a start is not cut short. */
static SimServer *
start(SimWorld *w, uint32_t crashes, QcStatus *status, QcError *err)
{
	for (;; crashes--)
	{
		SimServer  *server;

		w->given_messages = 0;
		w->crash_step = crashes == 0 ? 0 : w->steps + 1 + sim_below(w, START_STEPS);
		w->crash_point = (SimPoint) sim_below(w, 3);
		server = sim_server_boot(w, status, err);
		w->crash_step = 0;
		if (server != NULL || !w->crashed)
			return server;
		sim_world_crash(w, sim_any_crash(w));
	}
}

/* The state is sound, and the next start needs no grant and reaches the same entry. */
static bool
is_settled(SimWorld *w, SimServer *server)
{
	uint64_t	seq = server->st->seq;
	bool		good = sim_check(server, true);
	QcStatus	status;
	QcError		err;

	sim_end(server, sim_any_crash(w));
	w->give_up_seq = 0;
	server = start(w, 0, &status, &err);
	if (server == NULL)
		return sim_world_fail(w, "the start after a salvage is refused: %s", err.text);
	if (server->st->seq != seq)
		good = sim_world_fail(w, "the start after a salvage logs something");
	good = good && sim_check(server, true);
	sim_server_free(server);
	return good;
}

/* Grant what the refused start has named. If replay has refused an intact entry, it could not count the rest. */
static bool
salvage(SimWorld *w, bool is_counted)
{
	uint64_t	announced = w->given_messages;
	uint32_t	crashes = sim_chance(w, 50) ? 0 : 1 + (uint32_t) sim_below(w, CRASHES);
	SimServer  *server;
	QcStatus	status;
	QcError		err;

	w->give_up_seq = w->given_seq;
	server = start(w, crashes, &status, &err);
	if (server == NULL)
		return sim_world_fail(w, "one salvage is not enough: %s", err.text);

	/* A start that goes on with a salvage reports only the rest. */
	if (is_counted && crashes == 0 && w->given_messages != announced)
		(void) sim_world_fail(w, "%u messages were announced, and %u are given up", (unsigned) announced, (unsigned) w->given_messages);
	return is_settled(w, server) && !sim_world_failed(w);
}

bool
sim_zeroed_sector(SimWorld *w)
{
	SimServer  *server = sim_boot(w, 0);
	QcStatus	status;
	QcError		err;

	if (server == NULL)
		return false;
	sim_start(server);
	(void) sim_server_run(server, RESUMES / 2 + sim_below(w, RESUMES), NULL, NULL);
	sim_end(server, SIM_CRASH_KEEP);
	if (sim_world_failed(w) || !zero_sector(w))
		return !sim_world_failed(w);
	w->allow_damage = true;
	server = start(w, sim_chance(w, 50) ? (uint32_t) sim_below(w, CRASHES) : 0, &status, &err);
	if (server == NULL)
		return w->given_seq != 0 ? salvage(w, strstr(err.text, "was durable") != NULL) : sim_world_fail(w, "refused without a way out: %s", err.text);
	if (server->recover.mended.code != QC_OK && !sim_look(server))
	{
		sim_server_free(server);
		return false;
	}
	return is_settled(w, server);
}
