/*
 * pgmq_table.c
 *		Looking for a queue's table in the schema pgmq (pgmq_table.h).
 */
#include "pg/catalog/pgmq_table.h"

#include "catalog/namespace.h"
#include "catalog/pg_class.h"
#include "utils/inval.h"
#include "utils/lsyscache.h"

bool
qlog_has_pgmq_table(const QlogQueue *queue, QlogName name)
{
	char	   *table;
	Oid			schema;

	if (queue->options.value[QC_OPT_NUMBERED] == 0)
		return false;

	/* The table may have come or gone while the caller waited for the queue's name. */
	AcceptInvalidationMessages();
	table = psprintf("q_%.*s", QLOG_NAME(name));
	schema = get_namespace_oid("pgmq", true);
	return OidIsValid(schema) && strlen(table) < NAMEDATALEN && get_rel_relkind(get_relname_relid(table, schema)) == RELKIND_FOREIGN_TABLE;
}

void
qlog_refuse_with_pgmq_table(const QlogQueue *queue, QlogName name, const char *action, const char *hint)
{
	if (qlog_has_pgmq_table(queue, name))
		ereport(ERROR,
				(errcode(ERRCODE_DEPENDENT_OBJECTS_STILL_EXIST),
				 errmsg("cannot %s queue \"%.*s\" because pgmq has a table for it", action, QLOG_NAME(name)),
				 errhint("%s", hint)));
}
