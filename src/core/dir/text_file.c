/*
 * text_file.c
 *		Small text files of "key = value" lines.
 */
#include "core/dir/text_file.h"

#include <inttypes.h>
#include <stdckdint.h>
#include <stdio.h>
#include <string.h>

#include "core/base/assertion.h"
#include "core/dir/whole_file.h"

/*
 * Split off the next line, and terminate its key and value in place. *value is NULL if the line
 * has no " = ". Return false at the end of the text.
 */
static bool
text_next_line(char **at, char **key, char **value)
{
	char	   *line = *at;
	char	   *end = strchr(line, '\n');
	char	   *equals;

	if (*line == '\0')
		return false;
	*at = end == NULL ? line + strlen(line) : end + 1;
	if (end != NULL)
		*end = '\0';
	equals = strstr(line, " = ");
	*key = line;
	*value = NULL;
	if (equals != NULL)
	{
		*equals = '\0';
		*value = equals + 3;
	}
	return true;
}

QcStatus
qc_text_damaged(const char *path, QcError *err)
{
	return qc_error_at(err, QC_DAMAGED, path, UINT64_MAX, "file does not have the expected text");
}

bool
qc_text_number(const char *text, uint64_t *value)
{
	uint64_t	sum = 0;

	if (*text == '\0')
		return false;
	for (; *text != '\0'; text++)
	{
		unsigned	digit = (unsigned) (*text - '0');

		if (digit > 9 || ckd_mul(&sum, sum, 10) || ckd_add(&sum, sum, digit))
			return false;
	}
	*value = sum;
	return true;
}

/*
 * Check the format_version line. This comes first, so that the unknown keys of a newer format give
 * QC_VERSION and not QC_DAMAGED.
 */
static QcStatus
text_check_version(const char *path, const char *text, uint32_t newest, uint32_t *found, QcError *err)
{
	static const char key[] = "format_version = ";
	char		number[32];
	uint64_t	version;
	size_t		len;

	if (strncmp(text, key, sizeof(key) - 1) != 0)
		return qc_text_damaged(path, err);
	text += sizeof(key) - 1;

	len = strcspn(text, "\n");
	if (len >= sizeof(number))
		return qc_text_damaged(path, err);
	memcpy(number, text, len);
	number[len] = '\0';
	if (!qc_text_number(number, &version) || version == 0)
		return qc_text_damaged(path, err);
	if (version > newest)
		return qc_error_at(err, QC_VERSION, path, UINT64_MAX,
						   "format version is %" PRIu64 ", this program knows %" PRIu32, version, newest);
	*found = (uint32_t) version;
	return QC_OK;
}

QcStatus
qc_text_read_versioned(const QcIo *io, const char *path, uint32_t newest, uint32_t *version,
					   QcTextField *fields, int nfields, QcError *err)
{
	char		text[QC_TEXT_MAX + 1];
	size_t		len;
	char	   *at = text;
	char	   *key;
	char	   *value;
	int			seen = -1;		/* the version's line */
	QcStatus	status = qc_dir_read_file(io, path, text, QC_TEXT_MAX, &len, err);

	qc_assert(nfields > 0);
	if (status != QC_OK)
		return status;
	qc_assert(len <= QC_TEXT_MAX);
	text[len] = '\0';

	status = text_check_version(path, text, newest, version, err);
	while (status == QC_OK && text_next_line(&at, &key, &value))
	{
		int			i = 0;

		while (i < nfields && strcmp(fields[i].key, key) != 0)
			i++;
		if (seen++ < 0)
			continue;
		if (i == nfields || fields[i].seen || value == NULL || strlen(value) >= QC_TEXT_VALUE)
			return qc_text_damaged(path, err);
		qc_assert(seen <= nfields);
		fields[i].seen = true;
		memcpy(fields[i].value, value, strlen(value) + 1);
	}
	return status;
}

QcStatus
qc_text_read(const QcIo *io, const char *path, QcTextField *fields, int nfields, QcError *err)
{
	uint32_t	version;
	QcStatus	status = qc_text_read_versioned(io, path, QC_TEXT_VERSION, &version, fields, nfields, err);

	for (int i = 0; i < nfields && status == QC_OK; i++)
		if (!fields[i].seen)
			status = qc_text_damaged(path, err);
	return status;
}

QcStatus
qc_text_write(const QcIo *io, const char *path, const char *lines, QcError *err)
{
	char		text[QC_TEXT_MAX];
	int			len = snprintf(text, sizeof(text), "format_version = %d\n%s", QC_TEXT_VERSION, lines);

	qc_assert(lines[0] == '\0' || lines[strlen(lines) - 1] == '\n');
	if (len >= (int) sizeof(text))
		return qc_error_at(err, QC_LIMIT, path, UINT64_MAX, "text is longer than %d bytes", QC_TEXT_MAX);
	return qc_dir_write_file(io, path, text, (size_t) len, err);
}

QcStatus
qc_text_or_missing(QcStatus status, bool *missing, QcError *err)
{
	*missing = status == QC_MISSING;
	if (*missing && err != NULL)
		qc_error_clear(err);
	return *missing ? QC_OK : status;
}
