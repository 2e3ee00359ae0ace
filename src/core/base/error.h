/*
 * error.h
 *		Status codes and the error record of the storage core.
 *
 * Every fallible core function returns a QcStatus. On failure it has filled the caller's QcError
 * with a text, errno, the file and the position. The core never prints and never throws:
 * pg/base/report.c turns an error record into an ereport, and qlog_dump prints it.
 */
#ifndef QC_BASE_ERROR_H
#define QC_BASE_ERROR_H

#include <stdbool.h>
#include <stdint.h>

/* The enum, the names and the texts are all generated from this list. */
#define QC_STATUS_LIST(X) \
	X(OK, "ok") \
	X(END, "end of the written part") \
	X(SHORT, "more bytes are needed") \
	X(IO, "input/output error") \
	X(NOSPACE, "no space left on the device") \
	X(NOTFOUND, "not found") \
	X(EXISTS, "exists already") \
	X(DAMAGED, "damaged") \
	X(VERSION, "unknown format version") \
	X(FOREIGN, "belongs to somebody else") \
	X(MISSING, "missing") \
	X(INVALID, "invalid argument") \
	X(LIMIT, "limit exceeded") \
	X(FULL, "memory is full") \
	X(CONFLICT, "conflict") \
	X(BUSY, "busy") \
	X(RETRY, "changed meanwhile") \
	X(HISTORY, "of another line of history") \
	X(GAP, "a part of the history is missing") \
	X(PAUSED, "paused") \
	X(OVERFLOW, "over its limit") \
	X(INTERRUPTED, "interrupted") \
	X(INTERNAL, "internal error")

typedef enum [[nodiscard]] QcStatus
{
#define QC_STATUS_ENUM(name, text) QC_##name,
	QC_STATUS_LIST(QC_STATUS_ENUM)
#undef QC_STATUS_ENUM
	QC_STATUS_COUNT
} QcStatus;

/* The description of one failure. It holds no pointers, so it can be copied freely. */
typedef struct QcError
{
	QcStatus	code;
	int			sys_errno;		/* 0 if no system call failed */
	uint64_t	position;		/* offset in the file, or UINT64_MAX */
	char		file[256];		/* path relative to the data directory, or "" */
	char		text[256];		/* one sentence without file and position */
} QcError;

/* Reset to QC_OK. */
extern void qc_error_clear(QcError *err);

/* Fill err (which may be NULL) and return code.  Keeps file and position empty. */
extern QcStatus qc_error_set(QcError *err, QcStatus code, const char *format,...)
			__attribute__((format(printf, 3, 4)));

/* Report a failed allocation as QC_FULL. */
extern QcStatus qc_error_no_memory(QcError *err);

/* As qc_error_set, naming a file and a byte position in it. */
extern QcStatus qc_error_at(QcError *err, QcStatus code, const char *file, uint64_t position,
							const char *format,...) __attribute__((format(printf, 5, 6)));

/*
 * Report a failed system call: QC_NOSPACE for ENOSPC and EDQUOT, otherwise QC_IO. `what` is the
 * text, such as "could not write log file".
 */
extern QcStatus qc_error_sys(QcError *err, int sys_errno, const char *file, const char *what);

/* Add file and position to an error that has none yet. */
extern void qc_error_locate(QcError *err, const char *file, uint64_t position);

/* Return the identifier of a status, such as "QC_DAMAGED", or its description. */
extern const char *qc_status_name(QcStatus code);
extern const char *qc_status_text(QcStatus code);

/* Render "text: file at byte N: strerror" into buf; always terminated. */
extern void qc_error_format(const QcError *err, char *buf, uint32_t size);

#endif							/* QC_BASE_ERROR_H */
