/*
 * output.h
 *		Output of qlog_dump: rows of named fields, as text or as one JSON object a line.
 *
 * Text:  "type name=value name=value", items of a list on lines of their own, indented.
 * JSON:  {"type":"type","name":value,"list":[{"type":...},...]}
 *
 * Output is always valid UTF-8 without control characters, whatever the bytes printed.
 */
#ifndef BIN_OUTPUT_H
#define BIN_OUTPUT_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>

/* The output stream, and the nesting of the row that is being printed. */
typedef struct DumpRow
{
	FILE	   *out;
	bool		json;
	bool		first_item;		/* the innermost open list is still empty */
	int			depth;			/* number of open lists */
} DumpRow;

extern void dump_row_begin(DumpRow *row, const char *type);
extern void dump_row_end(DumpRow *row);

/* Print a list inside a row. Each item is a nested row, between item_begin and item_end. */
extern void dump_row_list_begin(DumpRow *row, const char *name);
extern void dump_row_list_end(DumpRow *row);
extern void dump_row_item_begin(DumpRow *row, const char *type);
extern void dump_row_item_end(DumpRow *row);

extern void dump_row_u64(DumpRow *row, const char *name, uint64_t value);
extern void dump_row_i64(DumpRow *row, const char *name, int64_t value);
extern void dump_row_word(DumpRow *row, const char *name, const char *word);

/* Print a flag, but only if it is set. */
extern void dump_row_flag(DumpRow *row, const char *name, bool set);

/* Print a name or an id. The text format quotes it if it contains anything unusual. */
extern void dump_row_string(DumpRow *row, const char *name, const void *bytes, size_t len);

/* Print free text such as a payload. The text format never quotes it, so it should come last. */
extern void dump_row_text(DumpRow *row, const char *name, const void *bytes, size_t len);
extern void dump_row_hex(DumpRow *row, const char *name, const void *bytes, size_t len);
extern void dump_row_uuid(DumpRow *row, const char *name, const uint8_t id[16]);

/* Print a digest as 16 hex digits, or an LSN as PostgreSQL does. */
extern void dump_row_digest(DumpRow *row, const char *name, uint64_t value);
extern void dump_row_lsn(DumpRow *row, const char *name, uint64_t lsn);

/* Print microseconds since the Unix epoch: as UTC in the text format, as a number in JSON. */
extern void dump_row_time(DumpRow *row, const char *name, int64_t microseconds);

/* Print an array of little-endian u64 values. */
extern void dump_row_u64_list(DumpRow *row, const char *name, const uint8_t *values, uint32_t count);

#endif							/* BIN_OUTPUT_H */
