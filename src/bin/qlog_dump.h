/*
 * qlog_dump.h
 *		The options, counters and functions that the files of qlog_dump share.
 *
 * README.md describes the files. The program is single-threaded and never writes: of the I/O table
 * it calls only open, close, read, size and list.
 */
#ifndef BIN_QLOG_DUMP_H
#define BIN_QLOG_DUMP_H

#include "bin/output.h"
#include "core/base/error.h"
#include "core/checkpoint/snapshot.h"
#include "core/dir/io_posix.h"
#include "core/dir/mount.h"
#include "core/dir/site.h"
#include "core/format/effect.h"
#include "core/format/logfile.h"
#include "core/format/record.h"

/* exit codes */
#define DUMP_EXIT_CLEAN		0
#define DUMP_EXIT_FAILED	1	/* wrong usage, or a file could not be read */
#define DUMP_EXIT_DAMAGE	2

typedef enum DumpPayload
{
	DUMP_PAYLOAD_NONE,
	DUMP_PAYLOAD_TEXT,
	DUMP_PAYLOAD_HEX
} DumpPayload;

#define DUMP_ANY (-1)

/* The command line. Each one_* flag enables the filter in the fields that follow it. */
typedef struct DumpOptions
{
	const char *path;
	uint64_t	start;			/* seq, inclusive */
	uint64_t	end;			/* seq, inclusive */
	uint64_t	limit;			/* records */
	bool		one_log;
	uint64_t	log;
	const char *queue;			/* by its name, looked up in the checkpoint */
	bool		one_partition;
	uint64_t	partition;
	bool		one_queue;		/* set only if the queue shares its log */
	uint64_t	queue_id;
	const uint64_t *partitions; /* of the queue, ascending */
	uint32_t	npartitions;
	int			kind;			/* QcKind or DUMP_ANY */
	int			effect;			/* QcEffectKind or DUMP_ANY */
	DumpPayload payload;
	bool		json;
	bool		quiet;
	bool		stats;
	bool		verify;
	bool		summary;
	bool		follow;
} DumpOptions;

/* The outcome of parsing the command line. */
typedef enum DumpParsed
{
	DUMP_PARSED_RUN,
	DUMP_PARSED_DONE,			/* help or version was printed */
	DUMP_PARSED_WRONG			/* the reason was printed */
} DumpParsed;

#define DUMP_KINDS (QC_KIND_SOLO + 1)

/* The counters of one log, or of all logs together. */
typedef struct DumpStats
{
	uint64_t	files;
	uint64_t	bytes;			/* of records */
	uint64_t	records[DUMP_KINDS];
	uint64_t	messages;
	uint64_t	raw_bytes;		/* of payloads, unpacked */
	uint64_t	stored_bytes;	/* of payloads */
	uint64_t	effects[QC_EFFECT_KIND_END];
	uint64_t	first_seq;		/* 0 = no record */
	uint64_t	last_seq;
	int64_t		first_time;
	int64_t		last_time;
	uint64_t	damages;
	uint64_t	torn;			/* 1 for a log with a torn tail */
} DumpStats;

typedef struct DumpParts DumpParts;

/* A queue of the checkpoint. */
typedef struct DumpQueue
{
	uint64_t	id;
	uint64_t	log;
	uint32_t	database;
	bool		damaged;
	uint16_t	name_len;
	char		name[256];
} DumpQueue;

/* A partition of the checkpoint, and the id of its queue. */
typedef struct DumpPartition
{
	uint64_t	id;
	uint64_t	queue;
} DumpPartition;

/* A summary of the rows of a checkpoint or snapshot. */
typedef struct DumpRows
{
	uint64_t	seq;			/* the mark */
	uint64_t	rows;
	uint64_t	bytes;
	uint32_t	deltas;			/* of the store, which the rows include */
	uint64_t	kinds[26];		/* rows by the letter of their key */
	DumpQueue  *queues;
	uint32_t	nqueues;
	uint32_t	cap_queues;
	DumpPartition *partitions;
	uint32_t	npartitions;
	uint32_t	cap_partitions;
} DumpRows;

/* One run of the program. */
typedef struct Dump
{
	DumpOptions options;
	const QcIo *io;
	DumpRow		row;
	FILE	   *errors;
	uint64_t	shown;			/* records that passed the filters */
	DumpStats	total;
	uint64_t	directory_id;	/* 0 = not known */
	uint64_t	low_water;		/* entries up to this seq may have been reclaimed */
	bool		failed;			/* something could not be read */
	DumpParts  *parts;			/* collected in a directory with --verify, otherwise NULL */
	uint8_t    *raw;			/* buffer for unpacked payloads */
	size_t		raw_cap;
} Dump;

/* Parts of the directory that live elsewhere. */
typedef struct DumpSites
{
	QcMounts	mounts;
	QcIoPosix	roots[QC_SITES];
	bool		open[QC_SITES];
} DumpSites;

/* Mount the directory's sites into dump->io. That table is valid until dump_sites_close. */
extern void dump_sites_open(Dump *dump, DumpSites *sites);
extern void dump_sites_close(DumpSites *sites);

/* The log whose files are being read, in order. */
typedef struct DumpLog
{
	bool		known;			/* is `id` valid? It may not be for a single file */
	uint64_t	id;
	uint64_t	last_seq;
	DumpStats	stats;
} DumpLog;

/* A file read whole. */
typedef struct DumpFile
{
	const char *path;
	uint8_t    *bytes;
	size_t		len;
	uint64_t	salt;			/* of a log file; set by dump_find_salt */
} DumpFile;

/*
 * Set file->salt. A plausible header is trusted; otherwise the salt comes from the directory id or
 * from the first records. `log` is UINT64_MAX if it is unknown. file_id is 0 for a piece that
 * recovery has cut off, which may have no header.
 */
extern void dump_find_salt(const Dump *dump, DumpFile *file, uint64_t log, uint64_t file_id);

/* Parse the command line into *options. Help goes to `out`, and usage errors to `errors`. */
extern DumpParsed dump_parse(int argc, char **argv, DumpOptions *options, FILE *out, FILE *errors);

/* Run the whole program and return its exit code. */
extern int	dump_main(int argc, char **argv, FILE *out, FILE *errors);

/* Have as many records been shown as --limit allows? --verify ignores the limit. */
extern bool dump_limit_reached(const Dump *dump);

/* Print an error record and remember that something could not be read. */
extern void dump_fail(Dump *dump, const QcError *err);

/*
 * Read a whole file, or return QC_MISSING if it does not exist. The caller frees file->bytes,
 * which has room for one more byte.
 */
extern QcStatus dump_read_file(Dump *dump, const char *path, DumpFile *file, QcError *err);

/*
 * Report damage in a file. It is always printed and decides the exit code. Pass UINT64_MAX for an
 * unknown position, and 0 for an unknown number of bytes.
 */
extern void dump_damage(Dump *dump, DumpStats *stats, const char *path, uint64_t position,
						uint64_t bytes, const char *reason);

/* Are ordinary rows printed? They are not with --quiet, --stats or --verify. */
extern bool dump_shows_lines(const Dump *dump);

/* Report a derived file that fails its checks. That is not damage, as the server rebuilds it. */
extern void dump_to_be_rebuilt(Dump *dump, const char *type, const DumpFile *file,
							   const QcError *reason);

/* Summarize, follow or dump the data directory at dump->io, as the options ask. */
extern void dump_directory(Dump *dump);

/*
 * Dump a log file and return the length of its written part. Unless file_id is 0, the header must
 * name it. `later` answers whether a later file of the log holds a record, which makes bad bytes
 * at the end damage instead of a torn tail. It is NULL if there are no later files.
 */
extern uint64_t dump_log_file(Dump *dump, DumpLog *log, const DumpFile *file, uint64_t file_id,
							  bool (*later) (void *context), void *context);

/* Dump a piece of a log file that recovery has cut off. It has no header. */
extern void dump_cut_file(Dump *dump, DumpLog *log, const DumpFile *file);

/* Does a log file hold any record?  Its header may be damaged. */
extern bool dump_holds_record(const DumpFile *file);

/* Check the contents of a decoded record. If it passes the filters, count and print it. */
extern void dump_record(Dump *dump, DumpLog *log, const DumpFile *file, uint64_t position,
						const QcRecord *record);

/* Return the name under which a kind of record is printed, or "unknown". */
extern const char *dump_kind_name(QcKind kind);

/* Print the effects of an entry as a list of the open row. */
extern void dump_effects(DumpRow *row, QcReader effects, uint32_t count);

/* Create or free the collection of parts for --verify. Creation returns NULL without memory. */
extern DumpParts *dump_parts_create(void);
extern void dump_parts_free(DumpParts *parts);

/*
 * Begin a log, and then add its records in order. `reclaimed` says that its first file is gone. If
 * memory runs out, both give up, and dump_parts_compare reports the failure.
 */
extern void dump_parts_log(DumpParts *parts, uint64_t log, bool reclaimed);
extern void dump_parts_add(DumpParts *parts, const QcRecord *record);

/* Compare the logs. Report incomplete entries, and report a lost durable part as damage. */
extern void dump_parts_compare(Dump *dump);

/*
 * Check and print a .qidx. Unless log_file is NULL, compare it with that file, whose written part
 * has log_length bytes.
 */
extern void dump_index(Dump *dump, const DumpFile *file, uint64_t file_id, const DumpFile *log_file,
					   uint64_t log_length);

/* Do the same for a .qhsh, a .qids and a .qdup. */
extern void dump_hashes(Dump *dump, const DumpFile *file, uint64_t file_id,
						const DumpFile *log_file, uint64_t log_length);
extern void dump_ids(Dump *dump, const DumpFile *file, uint64_t file_id, const DumpFile *log_file,
					 uint64_t log_length);
extern void dump_dedup_ids(Dump *dump, const DumpFile *file, uint64_t file_id, const DumpFile *log_file,
						   uint64_t log_length);

/* A kind of derived file: its suffix and the function that dumps it. */
typedef struct DumpDerived
{
	const char *suffix;
	void		(*dump) (Dump *dump, const DumpFile *file, uint64_t file_id,
						 const DumpFile *log_file, uint64_t log_length);
} DumpDerived;
#define DUMP_DERIVED	4
extern const DumpDerived dump_derived[DUMP_DERIVED];
extern void dump_stash(Dump *dump, const DumpFile *file);
extern void dump_text_file(Dump *dump, const char *path);

/* Print an overview of a directory without reading its records. */
extern void dump_summary(Dump *dump);

/* Check all snapshots, and show them unless --verify. */
extern void dump_snapshots(Dump *dump);

/* Print a directory's records as they are written, until a signal or --limit. */
extern void dump_follow(Dump *dump);

/*
 * Read the rows of the store (QC_BUSY if a server uses it) or of a snapshot. dump_rows_newest
 * tries the store and then the snapshots. Call dump_rows_free afterwards, even after an error.
 */
extern QcStatus dump_rows_store(Dump *dump, DumpRows *rows, QcError *err);
extern QcStatus dump_rows_snapshot(Dump *dump, uint64_t seq, DumpRows *rows, QcSnapshotHead *head,
								   QcError *err);
extern QcStatus dump_rows_newest(Dump *dump, DumpRows *rows, QcError *err);
extern void dump_rows_free(DumpRows *rows);

/* Add up counters, count one record, or print counters as a row. `log` is NULL for the total. */
extern void dump_stats_add(DumpStats *to, const DumpStats *from);
extern void dump_stats_record(DumpStats *stats, const QcRecord *record);
extern void dump_stats_print(Dump *dump, const char *type, const DumpLog *log, const DumpStats *stats);

#endif							/* BIN_QLOG_DUMP_H */
