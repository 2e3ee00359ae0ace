/*
 * test_doc_format.c
 *		The golden vectors of doc/internals/format.md against the encoder, so that neither can drift.
 *
 * Every fenced block "hex NAME" of test/stored/vectors.txt must be the bytes of the example NAME, and every example
 * must have its block.  Rows of the checkpoint are examples too
 * (doc_rows.h).  With --print the program writes the blocks as they should be, for pasting.
 */
#include "doc_rows.h"
#include "sample.h"
#include "unit.h"

#include <stdio.h>
#include <stdlib.h>

#define FENCE "```hex "

static char *vectors;

static char *
read_input(const char *path)
{
	FILE	   *file = fopen(unit_input_path(path), "r");
	size_t		cap = 1 << 20;
	char	   *text = calloc(1, cap);
	size_t		len;

	if (file == NULL || text == NULL)
	{
		printf("Bail out! cannot read %s\n", unit_input_path(path));
		exit(1);
	}
	len = fread(text, 1, cap - 1, file);
	text[len] = '\0';
	fclose(file);
	return text;
}

/* The text behind the fence of block NAME, or NULL. */
static const char *
find_block(const char *name)
{
	const char *at = vectors;
	size_t		len = strlen(name);

	while ((at = strstr(at, FENCE)) != NULL)
	{
		at += strlen(FENCE);
		if (strncmp(at, name, len) == 0 && at[len] == '\n')
			return at + len + 1;
	}
	return NULL;
}

static int
hex_digit(char c)
{
	if (c >= '0' && c <= '9')
		return c - '0';
	return c >= 'a' && c <= 'f' ? c - 'a' + 10 : -1;
}

/* Bytes of a block up to its closing fence. */
static size_t
parse_block(const char *at, uint8_t out[SAMPLE_MAX])
{
	size_t		len = 0;
	int			high = -1;

	for (; *at != '`' && *at != '\0' && len < SAMPLE_MAX; at++)
	{
		int			digit = hex_digit(*at);

		if (digit < 0)
			continue;
		if (high < 0)
			high = digit;
		else
		{
			out[len++] = (uint8_t) (high * 16 + digit);
			high = -1;
		}
	}
	return len;
}

static void
compare(const char *name, const uint8_t *expected, size_t expected_len)
{
	uint8_t		bytes[SAMPLE_MAX];
	const char *block = find_block(name);

	if (CHECK(block != NULL))
		CHECK_BYTES(bytes, parse_block(block, bytes), expected, expected_len);
}

static void
check_sample(const void *argument)
{
	const Sample *sample = argument;
	uint8_t		expected[SAMPLE_MAX];

	compare(sample->name, expected, sample->make(expected));
}

static void
check_effect(const void *argument)
{
	QcEffectKind kind = *(const QcEffectKind *) argument;
	uint8_t		expected[SAMPLE_MAX];
	char		name[64];

	(void) snprintf(name, sizeof(name), "effect %s", qc_effect_name(kind));
	compare(name, expected, sample_effect(kind, expected));
}

static void
check_row(const void *argument)
{
	const DocRow *row = argument;
	uint8_t		expected[SAMPLE_MAX];
	size_t		len = doc_row(row, expected);

	CHECK(len > 0);
	compare(row->name, expected, len);
}

static int
count_blocks(void)
{
	int			count = 0;

	for (const char *at = vectors; (at = strstr(at, FENCE)) != NULL; at++)
		count++;
	return count;
}

static void
test_every_block_has_an_example(void)
{
	int			expected = DOC_ROWS;

	for (const Sample *s = samples; s->name != NULL; s++)
		expected++;
	for (const QcEffectKind *kind = sample_kinds; *kind != QC_EFFECT_KIND_END; kind++)
		expected++;
	CHECK_U64(count_blocks(), expected);
}

static void
print_block(const char *name, const uint8_t *bytes, size_t len)
{
	printf(FENCE "%s", name);
	for (size_t i = 0; i < len; i++)
		printf("%s%02x", i % 32 == 0 ? "\n" : i % 4 == 0 ? " " : "", bytes[i]);
	printf("\n```\n\n");
}

static void
print_all(void)
{
	uint8_t		bytes[SAMPLE_MAX];
	char		name[64];

	for (const Sample *s = samples; s->name != NULL; s++)
		print_block(s->name, bytes, s->make(bytes));
	for (const QcEffectKind *kind = sample_kinds; *kind != QC_EFFECT_KIND_END; kind++)
	{
		(void) snprintf(name, sizeof(name), "effect %s", qc_effect_name(*kind));
		print_block(name, bytes, sample_effect(*kind, bytes));
	}
	for (int i = 0; i < DOC_ROWS; i++)
		print_block(doc_rows[i].name, bytes, doc_row(&doc_rows[i], bytes));
}

int
main(int argc, char **argv)
{
	char		name[64];

	if (argc > 1 && strcmp(argv[1], "--print") == 0)
	{
		print_all();
		return 0;
	}
	vectors = read_input("test/stored/vectors.txt");
	for (const Sample *s = samples; s->name != NULL; s++)
		unit_run_with(s->name, check_sample, s);
	for (const QcEffectKind *kind = sample_kinds; *kind != QC_EFFECT_KIND_END; kind++)
	{
		(void) snprintf(name, sizeof(name), "effect %s", qc_effect_name(*kind));
		unit_run_with(name, check_effect, kind);
	}
	for (int i = 0; i < DOC_ROWS; i++)
		unit_run_with(doc_rows[i].name, check_row, &doc_rows[i]);
	UNIT_RUN(test_every_block_has_an_example);
	free(vectors);
	return unit_end();
}
