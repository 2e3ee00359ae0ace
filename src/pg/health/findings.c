/*
 * findings.c
 *		Collecting and wording the findings of qlog_health (findings.h).
 */
#include "pg/health/findings.h"

void
qlog_health_add(Health *health, Severity severity, const char *code, const char *detail, const char *hint)
{
	Finding    *finding = palloc(sizeof(Finding));

	*finding = (Finding) {.code = code, .detail = detail, .hint = hint};
	if (health->queue != NULL)
		finding->queue = pnstrdup(health->queue->name, health->queue->name_len);
	if (health->group != NULL)
		finding->group = pnstrdup(health->group->name, health->group->name_len);
	health->findings[severity] = lappend(health->findings[severity], finding);
}

char *
qlog_health_count(uint64 n, const char *noun)
{
	return psprintf(UINT64_FORMAT " %s%s", n, noun, n == 1 ? "" : "s");
}
