/*
 * fuzz_json.c
 *		qc_json_valid says the same as the grammar written down a second time; only what is nested deeper than it looks may
 *		be refused without being wrong. qc_json_split agrees with that grammar too, and the vector search with the portable one.
 */
#include "fuzz.h"
#include "json_grammar.h"
#include "core/base/json.h"

#include <string.h>

/* The text that is being split, and the elements seen so far. */
typedef struct Split
{
	const char *text;
	size_t		end;			/* of the last element; 0 before the first */
} Split;

static bool
is_space(char c)
{
	return c == ' ' || c == '\t' || c == '\n' || c == '\r';
}

/* Apart from white space, exactly these bytes must lie between the last element and `to`. */
static void
check_gap(const Split *split, size_t to, const char *expected)
{
	for (size_t i = split->end; i < to; i++)
		FUZZ_CHECK(is_space(split->text[i]) || (*expected != '\0' && split->text[i] == *expected++));
	FUZZ_CHECK(*expected == '\0');
}

static void
check_element(void *arg, size_t offset, size_t len)
{
	Split	   *split = arg;
	int			depth;

	check_gap(split, offset, split->end == 0 ? "[" : ",");
	FUZZ_CHECK(json_grammar(split->text + offset, len, &depth));
	FUZZ_CHECK(!is_space(split->text[offset]) && !is_space(split->text[offset + len - 1]));
	split->end = offset + len;
}

/* The split must succeed exactly if the text is acceptable and begins with a bracket. */
static void
check_split(const char *text, size_t size, bool known_valid, bool acceptable)
{
	Split		split = {text, 0};
	bool		done = qc_json_split(text, size, known_valid, check_element, &split);

	while (acceptable && is_space(*text))
		text++;
	FUZZ_CHECK(done == (acceptable && *text == '['));
	if (done)
		check_gap(&split, size, split.end == 0 ? "[]" : "]");
}

/* Compare both searches with a loop over the bytes, from every offset. */
static void
check_searches(const uint8_t *data, size_t size)
{
	size_t		special = size;

	for (size_t i = size; i-- > 0;)
	{
		if (data[i] < 0x20 || data[i] == '"' || data[i] == '\\')
			special = i;
		FUZZ_CHECK(qc_json_special(data + i, data + size) == data + special);
		FUZZ_CHECK(qc_json_special_portable(data + i, data + size) == data + special);
	}
}

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	int			depth;
	bool		valid = json_grammar((const char *) data, size, &depth);

	FUZZ_CHECK(qc_json_valid(data, size) == (valid && depth <= QC_JSON_DEPTH));
	check_split((const char *) data, size, false, valid && depth <= QC_JSON_DEPTH + 1);
	if (valid)
		check_split((const char *) data, size, true, true);
	check_searches(data, size);
	return 0;
}

#ifndef FUZZ_LIBFUZZER
static void
add_seeds(void)
{
	static const char *const seeds[] = {
		"null", "true", "false", "-1.5e3", "\"a\\u00e4\\n\xc3\xa4\"", "[1,2,[3]]", "{\"a\": {\"b\": [null]}, \"c\": \"\"}",
		" [ { } , 0 ] ", "[]", "[\"a string of more than two vectors, \\\"quoted\\\" ]\", {\"and a rather long key\": 1}]",
		("[1,[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[\"]\""
		 "]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]],2]")
	};

	for (size_t i = 0; i < sizeof(seeds) / sizeof(seeds[0]); i++)
		fuzz_seed(seeds[i], strlen(seeds[i]));
}

int
main(int argc, char **argv)
{
	return fuzz_main(argc, argv, "json", 850000, LLVMFuzzerTestOneInput, add_seeds);
}
#endif
