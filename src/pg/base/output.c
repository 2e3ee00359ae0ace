/*
 * output.c
 *		Rows as text that does not depend on the settings of whoever writes them.
 *
 * As postgres_fdw does it: settings are set for a while, as SET LOCAL in a function would, and only those that differ, since
 * this is done for each row.
 */
#include "pg/base/output.h"

#include "catalog/pg_type.h"
#include "miscadmin.h"
#include "pgtime.h"
#include "utils/builtins.h"
#include "utils/bytea.h"
#include "utils/float.h"
#include "utils/guc.h"

static void
set(const char *name, const char *value)
{
	(void) set_config_option(name, value, PGC_USERSET, PGC_S_SESSION, GUC_ACTION_SAVE, true, 0,
							 false);
}

/* Is this a type whose text depends on nothing but the settings that are always looked at? */
static bool
is_plain(Oid type)
{
	static const Oid plain[] = {
		BOOLOID, BYTEAOID, CHAROID, NAMEOID, INT8OID, INT2OID, INT4OID, TEXTOID, OIDOID, JSONOID,
		FLOAT4OID, FLOAT8OID, BPCHAROID, VARCHAROID, DATEOID, TIMEOID, TIMESTAMPOID,
		TIMESTAMPTZOID, INTERVALOID, TIMETZOID, NUMERICOID, UUIDOID, JSONBOID
	};

	for (size_t i = 0; i < lengthof(plain); i++)
	{
		if (plain[i] == type)
			return true;
	}
	return false;
}

/* Names of objects (regclass and its kind) and money, which may stand in any type that is made of others. */
static bool
all_plain(TupleDesc desc)
{
	for (int i = 0; i < desc->natts; i++)
	{
		Form_pg_attribute column = TupleDescAttr(desc, i);

		if (!column->attisdropped && !is_plain(column->atttypid))
			return false;
	}
	return true;
}

int
qlog_output_begin(TupleDesc desc)
{
	int			nest_level = NewGUCNestLevel();

	if (DateStyle != USE_ISO_DATES)
		set("datestyle", "ISO");
	if (IntervalStyle != INTSTYLE_POSTGRES)
		set("intervalstyle", "postgres");
	if (strcmp(pg_get_timezone_name(session_timezone), "UTC") != 0)
		set("timezone", "UTC");
	if (extra_float_digits < 1)
		set("extra_float_digits", "1");
	if (bytea_output != BYTEA_OUTPUT_HEX)
		set("bytea_output", "hex");
	if (quote_all_identifiers)
		set("quote_all_identifiers", "off");
	if (!all_plain(desc))
	{
		set("search_path", "pg_catalog");
		set("lc_monetary", "C");
	}
	return nest_level;
}

void
qlog_output_end(int nest_level)
{
	AtEOXact_GUC(true, nest_level);
}
