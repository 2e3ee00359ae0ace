/*
 * spelling.c
 *		Other spellings of a name (spelling.h).
 */
#include "pg/catalog/spelling.h"

#include "catalog/pg_collation.h"
#include "mb/pg_wchar.h"
#include "utils/builtins.h"
#include "utils/formatting.h"

/* Spaces that come along when a name is pasted: the plain, no-break and zero-width ones, and a byte order mark. */
#define SPELLING_SPACES " \xC2\xA0\xE2\x80\x8B\xEF\xBB\xBF"

List *
qlog_spellings(QlogName name)
{
	char	   *given = pnstrdup(name.text, name.len);
	char	   *bare = TextDatumGetCString(DirectFunctionCall2(btrim, CStringGetTextDatum(given), CStringGetTextDatum(SPELLING_SPACES)));
	size_t		len = strlen(bare);
	size_t		first = len == 0 ? 0 : (size_t) pg_utf_mblen((const unsigned char *) bare);
	char	   *initial = str_toupper(bare, first, DEFAULT_COLLATION_OID);
	char	   *spellings[] = {
		bare,
		str_tolower(bare, len, DEFAULT_COLLATION_OID),
		str_toupper(bare, len, DEFAULT_COLLATION_OID),
		str_initcap(bare, len, DEFAULT_COLLATION_OID),
		psprintf("%s%s", initial, bare + first),
		psprintf("%s%s", initial, str_tolower(bare + first, len - first, DEFAULT_COLLATION_OID)),
		psprintf("%s%s", str_tolower(bare, first, DEFAULT_COLLATION_OID), bare + first),
		psprintf("%s ", bare),
		psprintf(" %s", bare)
	};
	List	   *others = NIL;

	for (size_t i = 0; i < lengthof(spellings); i++)
	{
		if (len > 0 && strcmp(spellings[i], given) != 0 && strlen(spellings[i]) <= QLOG_NAME_MAX)
			others = lappend(others, spellings[i]);
	}
	return others;
}
