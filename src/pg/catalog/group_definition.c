/*
 * group_definition.c
 *		The pauses and options of consumer groups (group_definition.h).
 */
#include "postgres.h"

#include "pg/catalog/group_definition.h"

#include "access/xact.h"
#include "port/pg_bitutils.h"

#include "pg/shared/shmem.h"
#include "pg/xact/stage_catalog.h"

#include "core/state/group_definition.h"

QlogGroupDefinition *
qlog_group_definition_make(QlogName name)
{
	QlogGroupDefinition *definition = palloc0(sizeof(QlogGroupDefinition));

	definition->name = (QlogName) {pnstrdup(name.text, name.len), name.len};
	qc_options_default(&definition->options);
	return definition;
}

QlogGroupDefinition *
qlog_group_definitions_entry(List **definitions, const char *name)
{
	int			at = 0;

	for (; at < list_length(*definitions); at++)
	{
		QlogGroupDefinition *definition = list_nth(*definitions, at);
		int			order = strcmp(definition->name.text, name);

		if (order == 0)
			return definition;
		if (order > 0)
			break;
	}
	*definitions = list_insert_nth(*definitions, at, qlog_group_definition_make((QlogName) {name, (uint16) strlen(name)}));
	return list_nth(*definitions, at);
}

List *
qlog_group_definitions_in(const QcState *st, const QcQueue *queue)
{
	List	   *definitions = NIL;

	for (const QcGroup *group = QC_AT(st, QcGroup, queue->groups); group != NULL; group = QC_AT(st, QcGroup, group->next))
	{
		QlogGroupDefinition *definition;

		if (group->definition == 0 || group->state != QC_GROUP_LIVE)
			continue;
		definition = qlog_group_definitions_entry(&definitions, pnstrdup(qc_name_at(st, group->name), group->name_len));
		definition->is_paused = qc_group_is_paused(st, group);
		definition->options = *qc_group_options(st, group);
		definition->options.set = qc_group_own_options(st, group);
	}
	return definitions;
}

/* Return the list as it is after a change that the transaction has staged. Only a seek keeps the definition. */
static List *
definitions_follow(List *definitions, const QlogGroupChange *change)
{
	const QlogGroupDefinition *staged = change->definition;
	QlogGroupDefinition *definition;

	if (change->kind == QLOG_GROUP_SOUGHT || (definitions == NIL && staged == NULL))
		return definitions;
	definition = qlog_group_definitions_entry(&definitions, pnstrdup(change->name, change->name_len));
	if (staged == NULL || (!staged->is_paused && staged->options.set == 0))
		return list_delete_ptr(definitions, definition);
	definition->is_paused = staged->is_paused;
	definition->options = staged->options;
	return definitions;
}

List *
qlog_group_definitions(uint64 queue)
{
	List	   *changes = qlog_stage_group_changes(queue);
	List	   *definitions = NIL;
	const QcQueue *found;

	qlog_lock_state_shared();
	found = qc_queue_by_id(qlog_state, queue);
	if (found != NULL)
		definitions = qlog_group_definitions_in(qlog_state, found);
	qlog_unlock_state();
	for (int i = list_length(changes) - 1; i >= 0; i--)
		definitions = definitions_follow(definitions, list_nth(changes, i));
	list_free(changes);
	return definitions;
}

QlogGroupDefinition *
qlog_group_definition(uint64 queue, QlogName name)
{
	const QlogGroupChange *newest = qlog_stage_find_group(queue, name);

	/*
	 * Each change but a seek decides the whole definition, so the earlier ones need not be
	 * followed.
	 */
	List	   *definitions = newest != NULL && newest->kind != QLOG_GROUP_SOUGHT ? definitions_follow(NIL, newest) : qlog_group_definitions(queue);

	return qlog_group_definitions_entry(&definitions, pnstrdup(name.text, name.len));
}

void
qlog_group_options_check(const QcOptions *of_queue, QlogName group, uint64 options)
{
	uint64		refused = options & ~QC_GROUP_OPTIONS;

	if (refused != 0)
		ereport(ERROR,
				(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
				 errmsg("a consumer group cannot have its own \"%s\"", qc_option_info((QcOption) pg_rightmost_one_pos64(refused))->name),
				 errdetail("A group can have its own retry_limit, rate_limit, rate_period and concurrency_limit."),
				 errhint("To change the option for all groups, omit consumer_group.")));
	if (options != 0 && (group.len == 0 || of_queue->value[QC_OPT_NUMBERED] != 0))
		ereport(ERROR,
				(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
				 group.len == 0 ? errmsg("the default consumer group cannot have options of its own") :
				 errmsg("a consumer group of a numbered queue cannot have options of its own"),
				 errhint("To change the option for the queue, omit consumer_group.")));
}

QcGroupAlter
qlog_group_alter_effect(uint64 queue, const QlogGroupDefinition *definition, uint8 bytes[QC_OPTIONS_ENCODED_MAX])
{
	QcGroupAlter alter = {.queue = queue, .flags = definition->is_paused ? QC_QUEUE_NO_POP : 0};
	QcWriter	w;

	qc_writer_init(&w, bytes, QC_OPTIONS_ENCODED_MAX);
	qc_options_put(&w, &definition->options);
	alter.name = (QcStr) {(const uint8 *) definition->name.text, definition->name.len};
	alter.options = (QcStr) {bytes, (uint16) w.len};
	return alter;
}

void
qlog_group_definition_note(uint64 queue, uint64 id, bool own, const QlogGroupDefinition *definition)
{
	QlogGroupDefinition *kept;

	kept = MemoryContextAlloc(qlog_stage_context(), sizeof(QlogGroupDefinition));
	*kept = (QlogGroupDefinition) {.is_paused = definition->is_paused, .options = definition->options};
	qlog_stage_group(QLOG_GROUP_ALTERED, queue, id, own, definition->name)->definition = kept;
}

void
qlog_group_definition_stage(uint64 queue, uint64 id, bool own, const QlogGroupDefinition *definition)
{
	uint8		bytes[QC_OPTIONS_ENCODED_MAX];
	QcGroupAlter alter = qlog_group_alter_effect(queue, definition, bytes);

	(void) GetCurrentTransactionId();
	qlog_stage_effect(queue, QC_EFFECT_GROUP_ALTER, &alter);
	qlog_group_definition_note(queue, id, own, definition);
}
