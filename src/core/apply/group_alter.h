/*
 * group_alter.h
 *		Changing the definition of a consumer group: its pause, and the options that it overrides.
 *
 * A definition is a QcAlter with the group's name. It waits in its entry until that is settled, and then belongs to the group
 * of that name. The caller holds the state lock exclusively.
 */
#ifndef QC_APPLY_GROUP_ALTER_H
#define QC_APPLY_GROUP_ALTER_H

#include "core/base/error.h"
#include "core/format/effect.h"
#include "core/state/state.h"

/* Build a definition. Fails with QC_DAMAGED if it has an option or a flag that no group can have. */
extern QcStatus qc_group_alter_make(QcState *st, const QcGroupAlter *fields, bool credited, QcRef *alter, QcError *err);

/* Give a definition to the live group of its name, and let it take effect. Frees it if there is no such group. */
extern void qc_group_alter_install(QcState *st, QcQueue *queue, QcRef alter, int64_t monotonic);

/* Give a definition to a group without further effects, in place of its old one. One that says nothing is freed. */
extern void qc_group_define(QcState *st, QcGroup *group, QcRef alter);

#endif							/* QC_APPLY_GROUP_ALTER_H */
