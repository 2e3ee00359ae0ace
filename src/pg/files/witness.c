/*
 * witness.c
 *		Reading and writing qlog.witness, qlog.restored and qlog.upgraded in PGDATA (witness.h).
 */
#include "pg/files/witness.h"

#include <fcntl.h>
#include <unistd.h>

#include "access/xlog.h"
#include "port/pg_crc32c.h"
#include "storage/fd.h"

#include "pg/base/settings.h"
#include "pg/shared/shmem.h"

#define RESTORED_FILE "qlog.restored"
#define UPGRADED_FILE "qlog.upgraded"
#define LINE_BYTES 256
#define LINE_VERSION 1

/* The lines, in the order of the file. */
typedef enum WitnessLine
{
	WITNESS_LOGS,
	WITNESS_STASH,
	WITNESS_ADOPTED
} WitnessLine;

/* The numbers of a line, in their order. A checksum follows. */
enum
{
	FIELD_VERSION, FIELD_DIRECTORY, FIELD_QUEUES, FIELD_EPOCH, FIELD_SEQ, FIELD_TIMELINE, FIELD_LSN, FIELDS
};

/* Write the numbers and their checksum, padded with blanks. */
static void
witness_format(char bytes[LINE_BYTES], const uint64 *fields)
{
	int			len = 0;
	pg_crc32c	crc;

	for (int i = 0; i < FIELDS; i++)
		len += snprintf(bytes + len, (size_t) (LINE_BYTES - len), UINT64_FORMAT " ", fields[i]);
	INIT_CRC32C(crc);
	COMP_CRC32C(crc, bytes, (size_t) len);
	FIN_CRC32C(crc);
	len += snprintf(bytes + len, (size_t) (LINE_BYTES - len), "%u", crc);
	memset(bytes + len, ' ', (size_t) (LINE_BYTES - len));
	bytes[LINE_BYTES - 1] = '\n';
}

/* Read the numbers of a line, and return its witness. Everything is 0 unless the line is intact. */
static QcWitness
witness_get(const char *path, WitnessLine line, uint64 *fields)
{
	char		bytes[LINE_BYTES + 1] = "";
	char		again[LINE_BYTES];
	char	   *at = bytes;
	int			fd = BasicOpenFile(path, O_RDONLY | PG_BINARY);

	if (fd >= 0 ? pread(fd, bytes, LINE_BYTES, (off_t) line * LINE_BYTES) < 0 : errno != ENOENT)
		ereport(WARNING, (errcode_for_file_access(), errmsg("qlog: could not read file \"%s\": %m", path)));
	if (fd >= 0)
		close(fd);
	for (int i = 0; i < FIELDS; i++)
		fields[i] = strtoull(at, &at, 10);
	witness_format(again, fields);
	if (fields[FIELD_VERSION] != LINE_VERSION || memcmp(bytes, again, LINE_BYTES) != 0)
		memset(fields, 0, FIELDS * sizeof(uint64));
	return (QcWitness) {fields[FIELD_EPOCH], fields[FIELD_SEQ], fields[FIELD_LSN], (uint32) fields[FIELD_TIMELINE]};
}

/* Overwrite a line. A failure is logged once, until a write succeeds again. */
static void
witness_put(WitnessLine line, uint64 directory, const QcWitness *witness, bool sync)
{
	static bool failing = false;
	const uint64 fields[FIELDS] = {LINE_VERSION, directory, line == WITNESS_LOGS ? qlog_state->queue_names.count : 0,
		witness->epoch, witness->seq, witness->timeline, witness->lsn};
	char		bytes[LINE_BYTES];
	int			fd = BasicOpenFile(QLOG_WITNESS_FILE, O_WRONLY | O_CREAT | PG_BINARY);
	bool		done;

	witness_format(bytes, fields);
	done = fd >= 0 && pwrite(fd, bytes, LINE_BYTES, (off_t) line * LINE_BYTES) == LINE_BYTES && (!sync || pg_fsync(fd) == 0);
	if (!done && !failing)
		ereport(LOG,
				(errcode_for_file_access(),
				 errmsg("qlog: could not write file \"%s\": %m", QLOG_WITNESS_FILE),
				 errdetail("Without it, a start may not notice that the directory of qlog is missing or too old.")));
	failing = !done;
	if (fd >= 0)
		close(fd);
}

/* A directory without queues holds nothing that could be missed, so another may take its place. */
void
qlog_witness_read(QcRecover *recover)
{
	uint64		fields[FIELDS];

	recover->had_stashed = witness_get(QLOG_WITNESS_FILE, WITNESS_STASH, fields);
	if (fields[FIELD_DIRECTORY] != 0 && fields[FIELD_DIRECTORY] != qlog_state->directory_id)
		recover->had_stashed.seq = 0;
	recover->had_logged = witness_get(QLOG_WITNESS_FILE, WITNESS_LOGS, fields);
	recover->had_directory = fields[FIELD_QUEUES] > 0 ? fields[FIELD_DIRECTORY] : 0;
	if (fields[FIELD_DIRECTORY] != qlog_state->directory_id)
		recover->had_logged.seq = 0;
	recover->from_backup = access(RESTORED_FILE, F_OK) == 0;
}

/*
 * Return one number (FIELD_*) of what the cluster in `pgdata` has recorded about qlog's logs in
 * its file qlog.witness. Returns 0 if the file is missing or that line is damaged.
 */
static uint64
witness_field_of(const char *pgdata, int field)
{
	char		path[MAXPGPATH];
	uint64		fields[FIELDS];

	snprintf(path, sizeof(path), "%s/" QLOG_WITNESS_FILE, pgdata);
	(void) witness_get(path, WITNESS_LOGS, fields);
	return fields[field];
}

uint64
qlog_witness_directory(const char *pgdata)
{
	return witness_field_of(pgdata, FIELD_DIRECTORY);
}

/* Return how many queues the cluster in `pgdata` had, according to its witness file. */
uint64
qlog_witness_queues(const char *pgdata)
{
	return witness_field_of(pgdata, FIELD_QUEUES);
}

/*
 * After this cluster has adopted (taken over) another cluster's directory, record the number of
 * the directory's last log entry in the witness file. qlog_witness_seq can then tell whether the
 * directory has been used since.
 */
void
qlog_witness_note_adoption(void)
{
	witness_put(WITNESS_ADOPTED, qlog_state->directory_id, &(QcWitness) {.seq = qlog_state->seq}, false);
}

uint64
qlog_witness_seq(uint64 directory)
{
	uint64		fields[FIELDS];
	QcWitness	adopted = witness_get(QLOG_WITNESS_FILE, WITNESS_ADOPTED, fields);

	(void) witness_get(QLOG_WITNESS_FILE, WITNESS_LOGS, fields);
	return fields[FIELD_DIRECTORY] == directory && fields[FIELD_SEQ] > adopted.seq ? fields[FIELD_SEQ] : 0;
}

static void
witness_put_logs(uint64 seq, bool sync)
{
	QcWitness	witness = {qc_epoch(qlog_state), seq, GetFlushRecPtr(NULL), qlog_shared->timeline};

	witness_put(WITNESS_LOGS, qlog_state->directory_id, &witness, sync);
}

/* A base backup can copy the line at any time, so its WAL must have announced the seq (W5). */
void
qlog_witness_logged(uint64 seq)
{
	/* A checkpoint's mark may be older than the last confirm. */
	seq = Max(seq, qlog_shared->confirmed_durable);
	if (!qlog_state->replicating || seq <= qlog_shared->barrier_seq)
		witness_put_logs(seq, false);
}

/* How far a standby has come is in the line of the stash. */
void
qlog_witness_followed(void)
{
	witness_put(WITNESS_LOGS, qlog_state->directory_id, &(QcWitness) {0}, false);
}

void
qlog_witness_stashed(uint64 directory, const QcWitness *witness)
{
	witness_put(WITNESS_STASH, directory, witness, false);
}

void
qlog_witness_started(void)
{
	qlog_witness_stashed(0, &(QcWitness) {0});
	witness_put_logs(qlog_state->seq, true);
}

static void
witness_create_empty(const char *path)
{
	int			fd = BasicOpenFile(path, O_WRONLY | O_CREAT | PG_BINARY);

	if (fd < 0)
		ereport(FATAL, (errcode_for_file_access(), errmsg("could not create file \"%s\": %m", path)));
	close(fd);
	fsync_fname(".", true);
}

void
qlog_witness_note_backup(void)
{
	if (access(BACKUP_LABEL_FILE, F_OK) == 0)
		witness_create_empty(RESTORED_FILE);
}

QcStatus
qlog_witness_forget_backup(QcError *err)
{
	if (access(RESTORED_FILE, F_OK) != 0 || durable_unlink(RESTORED_FILE, LOG) == 0)
		return QC_OK;
	return qc_error_sys(err, errno, "", "could not remove the file \"" RESTORED_FILE "\" of PGDATA");
}

void
qlog_witness_note_upgrade(void)
{
	witness_create_empty(UPGRADED_FILE);
}

void
qlog_witness_forget_upgrade(void)
{
	if (access(UPGRADED_FILE, F_OK) == 0)
		(void) durable_unlink(UPGRADED_FILE, LOG);
}

/*
 * Has the cluster in `pgdata` come from pg_upgrade, and not yet adopted the old cluster's queues?
 */
bool
qlog_witness_awaits_queues(const char *pgdata)
{
	return access(psprintf("%s/" UPGRADED_FILE, pgdata), F_OK) == 0;
}

/*
 * Has this cluster taken over its data directory from another cluster? Such an adoption leaves a
 * trace in the directory's history: it sets the id of the oldest epoch to this cluster's system
 * identifier (pg/worker/adopt.c).
 */
bool
qlog_witness_has_adopted(void)
{
	return qlog_state->epochs[0].epoch == GetSystemIdentifier();
}

void
qlog_witness_warn_of_upgrade(void)
{
	if (qlog_witness_has_adopted())
		qlog_witness_forget_upgrade();
	else if (access(UPGRADED_FILE, F_OK) == 0)
		ereport(WARNING,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("qlog: any queues from before pg_upgrade were left behind in the old cluster's directory"),
				 errdetail("Databases that had queues refuse them, and their qlog_stat_server shows \"left behind\"."),
				 errhint("To keep the messages, stop the server, move \"%s\" away, put the old directory in its place, start again, and call qlog_adopt(). "
						 "If the messages are not needed, call qlog_finish_move() in each database that has the extension.", qlog_directory())));
}

void
qlog_witness_remove(uint64 directory_id)
{
	uint64		fields[FIELDS];

	qlog_witness_forget_upgrade();
	(void) witness_get(QLOG_WITNESS_FILE, WITNESS_LOGS, fields);
	if ((fields[FIELD_QUEUES] == 0 || fields[FIELD_DIRECTORY] == directory_id) && access(QLOG_WITNESS_FILE, F_OK) == 0)
		(void) durable_unlink(QLOG_WITNESS_FILE, ERROR);
}
