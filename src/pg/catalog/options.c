/*
 * options.c
 *		Converting queue options from and to JSON, for SQL functions. No shared state is used.
 */
#include "pg/catalog/options.h"

#include "utils/builtins.h"
#include "utils/numeric.h"
#include "utils/timestamp.h"

#include "pg/base/args.h"
#include "pg/base/settings.h"

static const char *const type_words[] = {
	[QC_OPTION_INTERVAL] = "an interval, as a string",
	[QC_OPTION_BYTES] = "a number of bytes, or a size as a string",
	[QC_OPTION_COUNT] = "a whole number",
	[QC_OPTION_BOOL] = "true or false"
};

/* Raise 22023 for an unknown option, with a hint that lists the valid names. */
static void
option_report_unknown(const char *name)
{
	StringInfoData list;

	initStringInfo(&list);
	for (int i = 0; i < QC_OPTION_COUNT_; i++)
	{
		if (qc_option_public(i))
			appendStringInfo(&list, "%s%s", i == 0 ? "" : ", ", qc_option_info((QcOption) i)->name);
	}
	ereport(ERROR,
			(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
			 errmsg("unrecognized queue option \"%s\"", name),
			 errhint("Valid options are: %s.", list.data)));
}

/* Describe the values that an option accepts, for an error message. */
static const char *
option_describe_type(const QcOptionInfo *info)
{
	StringInfoData list;

	if (info->type != QC_OPTION_NAMED)
		return type_words[info->type];
	initStringInfo(&list);
	for (int64 value = 0; value <= info->max; value++)
	{
		if (value > 0)
			appendStringInfoString(&list, value < info->max ? ", " : " or ");
		appendStringInfo(&list, "\"%s\"", qc_option_value_name(info, value));
	}
	return list.data;
}

static void
option_report_wrong_type(const QcOptionInfo *info)
{
	ereport(ERROR,
			(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
			 errmsg("invalid value for queue option \"%s\"", info->name),
			 errdetail("It must be %s.", option_describe_type(info)),
			 info->type == QC_OPTION_INTERVAL ? errhint("Write it with a unit, such as \"30 s\" or \"500 ms\".") : 0));
}

static int64
option_check_range(const QcOptionInfo *info, int64 value)
{
	if (value < info->min || value > info->max)
		ereport(ERROR,
				(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
				 errmsg("queue option \"%s\" is out of range", info->name),
				 errdetail("It must be between %lld and %lld.", (long long) info->min,
						   (long long) info->max)));
	return value;
}

static int64
option_parse_count(const QcOptionInfo *info, const char *text)
{
	char	   *end;
	long long	value;

	errno = 0;
	value = strtoll(text, &end, 10);
	if (*text == '\0' || *end != '\0' || errno != 0)
		option_report_wrong_type(info);
	return option_check_range(info, value);
}

static int64
option_parse_interval(const QcOptionInfo *info, const char *text)
{
	return qlog_interval_us(qlog_interval_parse(text, info->name), info->name, info->min, info->max);
}

/* A size with or without a unit. */
static int64
option_parse_bytes(const QcOptionInfo *info, const char *text)
{
	return option_check_range(info, DatumGetInt64(DirectFunctionCall1(pg_size_bytes,
																	  CStringGetTextDatum(text))));
}

static int64
option_parse_bool(const QcOptionInfo *info, const char *text)
{
	bool		value;

	if (!parse_bool(text, &value))
		option_report_wrong_type(info);
	return value;
}

/* Find a value by its name. Case does not matter, as for PostgreSQL's settings. */
static int64
option_parse_named(const QcOptionInfo *info, const char *text)
{
	for (int64 value = 0; value <= info->max; value++)
	{
		if (pg_strcasecmp(text, qc_option_value_name(info, value)) == 0)
			return value;
	}
	option_report_wrong_type(info);
	pg_unreachable();
}

/* Parse and check a value according to the option's type. Intervals become microseconds. */
static int64
option_from_text(const QcOptionInfo *info, const char *text)
{
	switch (info->type)
	{
		case QC_OPTION_INTERVAL:
			return option_parse_interval(info, text);
		case QC_OPTION_BYTES:
			return option_parse_bytes(info, text);
		case QC_OPTION_COUNT:
			return option_parse_count(info, text);
		case QC_OPTION_BOOL:
			return option_parse_bool(info, text);
		case QC_OPTION_NAMED:
			return option_parse_named(info, text);
	}
	pg_unreachable();
}

/* Convert a JSON value of the fitting type. Counts and switches are not accepted as strings. */
static int64
option_from_json(const QcOptionInfo *info, const JsonbValue *value)
{
	if (info->type != QC_OPTION_COUNT && info->type != QC_OPTION_BOOL && value->type == jbvString)
		return option_from_text(info, pnstrdup(value->val.string.val, value->val.string.len));
	if (info->type == QC_OPTION_BOOL && value->type == jbvBool)
		return value->val.boolean;
	if ((info->type == QC_OPTION_COUNT || info->type == QC_OPTION_BYTES) &&
		value->type == jbvNumeric)
		return option_parse_count(info, DatumGetCString(DirectFunctionCall1(numeric_out,
																			NumericGetDatum(value->val.numeric))));
	option_report_wrong_type(info);
	pg_unreachable();
}

/* Find an option by name, or raise 22023. */
static QcOption
option_by_name(const char *name)
{
	QcOption	option = qc_option_by_name(name);

	if (option == QC_OPTION_COUNT_)
		option_report_unknown(name);
	return option;
}

static void
option_assign(QcOptions *options, QcOption option, int64 value)
{
	options->value[option] = value;
	options->set |= 1u << option;
}

void
qlog_options_set(QcOptions *options, const char *name, const char *value)
{
	QcOption	option = option_by_name(name);

	option_assign(options, option, option_from_text(qc_option_info(option), value));
}

void
qlog_options_reset(QcOptions *options, const char *name)
{
	QcOption	option = option_by_name(name);

	options->value[option] = qc_option_info(option)->def;
	options->set &= ~(1u << option);
}

void
qlog_options_inherit(QcOptions *options)
{
	int			replication = qlog_default_replication;

	if (replication == QC_REPLICATION_AUTO && qlog_wal_carry_all)
		replication = QC_REPLICATION_WAL;
	if ((options->set & (1u << QC_OPT_REPLICATION)) == 0 && replication != options->value[QC_OPT_REPLICATION])
		option_assign(options, QC_OPT_REPLICATION, replication);
}

void
qlog_options_parse(Jsonb *json, QcOptions *options)
{
	JsonbIterator *iterator;
	JsonbIteratorToken token;
	JsonbValue	key;
	JsonbValue	value;

	qc_options_default(options);
	if (!JB_ROOT_IS_OBJECT(json))
		qlog_arg_invalid("options", "It must be a JSON object.");
	iterator = JsonbIteratorInit(&json->root);
	while ((token = JsonbIteratorNext(&iterator, &key, true)) != WJB_DONE)
	{
		QcOption	option;

		if (token != WJB_KEY)
			continue;
		(void) JsonbIteratorNext(&iterator, &value, true);
		option = option_by_name(pnstrdup(key.val.string.val, key.val.string.len));
		if (value.type != jbvNull)
			option_assign(options, option, option_from_json(qc_option_info(option), &value));
	}
}

/* Append a value as JSON, in a form that qlog_options_parse() accepts. */
static void
option_show_value(StringInfo out, const QcOptionInfo *info, int64 value)
{
	if (info->type == QC_OPTION_BOOL)
		appendStringInfoString(out, value ? "true" : "false");
	else if (info->type == QC_OPTION_INTERVAL)
		appendStringInfo(out, "\"%s\"", qlog_interval_text(value));
	else if (info->type == QC_OPTION_NAMED)
		appendStringInfo(out, "\"%s\"", qc_option_value_name(info, value));
	else
		appendStringInfo(out, INT64_FORMAT, value);
}

Datum
qlog_options_show(const QcOptions *options)
{
	StringInfoData out;
	const char *separator = "";

	initStringInfo(&out);
	appendStringInfoChar(&out, '{');
	for (int i = 0; i < QC_OPTION_COUNT_; i++)
	{
		const QcOptionInfo *info = qc_option_info((QcOption) i);

		if (!qc_option_public(i) || (options->set & (1u << i)) == 0)
			continue;
		appendStringInfo(&out, "%s\"%s\": ", separator, info->name);
		option_show_value(&out, info, options->value[i]);
		separator = ", ";
	}
	appendStringInfoChar(&out, '}');
	return DirectFunctionCall1(jsonb_in, CStringGetDatum(out.data));
}
