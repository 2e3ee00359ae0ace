/*
 * group_alter.c
 *		Changing the definition of a consumer group (group_alter.h).
 */
#include "core/apply/group_alter.h"

#include "core/apply/alter.h"
#include "core/delivery/rate.h"
#include "core/state/group_definition.h"
#include "core/state/wait.h"

QcStatus
qc_group_alter_make(QcState *st, const QcGroupAlter *fields, bool credited, QcRef *alter, QcError *err)
{
	QcQueueAlter as_queue = {.flags = fields->flags, .name = fields->name, .options = fields->options};
	QcStatus	status = qc_alter_make(st, &as_queue, 0, credited, alter, err);
	QcAlter    *made;

	if (status != QC_OK)
		return status;
	made = QC_AT(st, QcAlter, *alter);
	if ((made->options.set & ~QC_GROUP_OPTIONS) != 0 || (made->flags & ~QC_QUEUE_NO_POP) != 0)
	{
		qc_alter_discard(st, *alter);
		return qc_error_set(err, QC_DAMAGED, "a consumer group has a setting that only a queue can have");
	}
	made->overrides = (uint32_t) made->options.set;
	return QC_OK;
}

void
qc_group_define(QcState *st, QcGroup *group, QcRef alter)
{
	QcAlter    *made = QC_AT(st, QcAlter, alter);

	qc_assert_exclusive(st);
	if (group->definition != 0)
		qc_alter_discard(st, group->definition);
	group->definition = 0;
	if (made->overrides == 0 && made->flags == 0)
	{
		qc_alter_discard(st, alter);
		return;
	}
	group->definition = alter;
	qc_options_fill(&made->options, made->overrides, &QC_AT(st, QcQueue, group->queue)->options);
}

void
qc_group_alter_install(QcState *st, QcQueue *queue, QcRef alter, int64_t monotonic)
{
	const QcAlter *made = QC_AT(st, QcAlter, alter);
	QcGroup    *group = queue->state == QC_QUEUE_DEAD ? NULL : qc_group_by_name(st, queue, qc_name_at(st, made->name), made->name_len);
	QcOptions	before;

	if (group == NULL)
	{
		qc_alter_discard(st, alter);
		return;
	}
	before = *qc_group_options(st, group);
	qc_group_define(st, group, alter);
	qc_dirty_group(st, group);
	qc_rate_altered(st, group, &before, monotonic);
	qc_wake_resumed(st, group);
}
