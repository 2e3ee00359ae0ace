/*
 * options.c
 *		Table of queue options and their encoding.
 */
#include "core/format/options.h"

#include <assert.h>
#include <string.h>

#include "core/base/assertion.h"

static const QcOptionInfo option_info[QC_OPTION_COUNT_] = {
#define QC_OPTION_ROW(number, NAME, name, type, def, min, max) \
	{name, QC_OPTION_##type, def, min, max},
	QC_OPTION_LIST(QC_OPTION_ROW)
#undef QC_OPTION_ROW
};

static const char *const replication_names[] = {
	[QC_REPLICATION_AUTO] = "auto",
	[QC_REPLICATION_WAL] = "wal",
	[QC_REPLICATION_NONE] = "none"
};

static const char *const dedup_until_names[] = {
	[QC_DEDUP_UNTIL_WINDOW] = "window",
	[QC_DEDUP_UNTIL_DONE] = "done"
};

/* For each option of type QC_OPTION_NAMED, the names of its values from 0 to its maximum. */
static const char *const *const option_value_names[QC_OPTION_COUNT_] = {
	[QC_OPT_REPLICATION] = replication_names,
	[QC_OPT_DEDUP_UNTIL] = dedup_until_names
};

const QcOptionInfo *
qc_option_info(QcOption option)
{
	assert((int) option >= 0 && option < QC_OPTION_COUNT_);
	qc_assert(option_info[option].min <= option_info[option].def &&
			  option_info[option].def <= option_info[option].max);
	return &option_info[option];
}

const char *
qc_option_value_name(const QcOptionInfo *info, int64_t value)
{
	assert(info->type == QC_OPTION_NAMED);
	return value < 0 || value > info->max ? NULL : option_value_names[info - option_info][value];
}

QcOption
qc_option_by_name(const char *name)
{
	for (int i = 0; i < QC_OPTION_COUNT_; i++)
	{
		if (qc_option_public(i) && strcmp(option_info[i].name, name) == 0)
			return (QcOption) i;
	}
	return QC_OPTION_COUNT_;
}

void
qc_options_default(QcOptions *options)
{
	options->set = 0;
	for (int i = 0; i < QC_OPTION_COUNT_; i++)
		options->value[i] = option_info[i].def;
}

void
qc_options_complete(QcOptions *options)
{
	if ((options->set & QC_OPTION_BIT(QC_OPT_RETRY_LIMIT)) == 0 && options->value[QC_OPT_NUMBERED] != 0)
		options->value[QC_OPT_RETRY_LIMIT] = QC_NUMBERED_RETRY_LIMIT;
}

void
qc_options_fill(QcOptions *options, uint64_t own, const QcOptions *base)
{
	options->set = base->set | own;
	for (int i = 0; i < QC_OPTION_COUNT_; i++)
	{
		if ((own & QC_OPTION_BIT(i)) == 0)
			options->value[i] = base->value[i];
	}
}

void
qc_options_put(QcWriter *w, const QcOptions *options)
{
	qc_assert(options->set >> QC_OPTION_COUNT_ == 0);
	for (int i = 0; i < QC_OPTION_COUNT_; i++)
	{
		if ((options->set & QC_OPTION_BIT(i)) == 0)
			continue;
		qc_put_u8(w, (uint8_t) i);
		qc_put_u64(w, (uint64_t) options->value[i]);
	}
}

QcStatus
qc_options_get(const uint8_t *bytes, size_t len, QcOptions *options, QcError *err)
{
	QcReader	r;

	qc_options_default(options);
	qc_reader_init(&r, bytes, len);
	while (qc_reader_left(&r) > 0)
	{
		uint8_t		number = qc_get_u8(&r);
		uint64_t	value = qc_get_u64(&r);

		if (r.bad)
			return qc_error_set(err, QC_DAMAGED, "queue options are cut short");
		if (number >= QC_OPTION_COUNT_)
			return qc_error_set(err, QC_VERSION, "unknown queue option %u", number);
		if (option_info[number].type == QC_OPTION_NAMED &&
			qc_option_value_name(&option_info[number], (int64_t) value) == NULL)
			return qc_error_set(err, QC_VERSION, "unknown value of queue option %u", number);
		options->set |= QC_OPTION_BIT(number);
		options->value[number] = (int64_t) value;
	}
	qc_options_complete(options);
	return QC_OK;
}
