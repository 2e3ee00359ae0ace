/*
 * options.h
 *		Queue options as SQL sees them: a JSON object of names and values.
 */
#ifndef QLOG_CATALOG_OPTIONS_H
#define QLOG_CATALOG_OPTIONS_H

#include "postgres.h"

#include "utils/jsonb.h"

#include "pg/base/args.h"

#include "core/format/options.h"

/*
 * Parse a JSON object of options. Any value may be a string. Counts and sizes may also be numbers,
 * and switches booleans; null selects the default. Raises 22023 for an unknown name, a wrong type
 * or a value out of range.
 */
extern void qlog_options_parse(Jsonb *json, QcOptions *options);

/* Find an option by its name in any letter case, or raise 22023. */
extern QcOption qlog_option_by_name(const char *name);

/* Set an option from text, or reset it to its default. The errors are those of parsing. */
extern void qlog_options_set(QcOptions *options, const char *name, const char *value);
extern void qlog_options_reset(QcOptions *options, const char *name);

/* Raise an error if the options do not go together. */
extern void qlog_options_check(const QcOptions *options);

/* Complete the options of a new queue with qlog.default_replication, unless it has chosen itself. */
extern void qlog_options_inherit(QcOptions *options);

/*
 * Raise 22023 if a retention has become 0, which is easily taken for "no limit". Warn if retry_delay is now cut short.
 * A new queue has no `before`.
 */
extern void qlog_options_check_change(const QcOptions *before, const QcOptions *after);

/* Warn if a queue that exists lacks values that were set in `wanted`. */
extern void qlog_options_warn_of_ignored(QlogName name, const QcOptions *wanted, const QcOptions *kept);

/* The options that were set, as a jsonb datum or as its text. */
extern Datum qlog_options_show(const QcOptions *options);
extern char *qlog_options_text(const QcOptions *options);

/* The same for a call that sets them again. A retention of 0 becomes the least that can be set, which has the same effect. */
extern Datum qlog_options_show_settable(const QcOptions *options);

/* The same from text to text, for the options in a dump. The errors are those of parsing. */
extern char *qlog_options_make_settable(const char *json);

#endif							/* QLOG_CATALOG_OPTIONS_H */
