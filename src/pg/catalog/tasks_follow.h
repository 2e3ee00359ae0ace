/*
 * tasks_follow.h
 *		Making handlers and schedules (tasks.h) follow their queue, their group and their owner.
 *
 * Each function changes the rows in the caller's transaction, copies included. The caller has checked the privileges.
 */
#ifndef QLOG_CATALOG_TASKS_FOLLOW_H
#define QLOG_CATALOG_TASKS_FOLLOW_H

#include "pg/xact/stage.h"

#include "nodes/nodes.h"

/* For these two, the caller has locked the names exclusively, so no other transaction is writing their rows. */
extern void qlog_tasks_drop_queue(QlogName queue);
extern void qlog_tasks_rename_queue(QlogName queue, QlogName new_name);

/* Drop the handler of a group that is being dropped. */
extern void qlog_tasks_drop_group(QlogName queue, QlogName group);

/*
 * DROP OWNED, if new_owner is InvalidOid, drops a role's handlers and schedules. REASSIGN OWNED gives its schedules
 * away. Its handlers get no owner and stop running, because new_owner might run their code with more privileges.
 */
extern void qlog_tasks_disown(Oid role, Oid new_owner);

/* After ALTER ROLE ... RENAME, let this database's handlers know their owner by its new name. */
extern void qlog_tasks_rename_role(const char *name, const char *new_name);

/*
 * Tools empty all tables, or disable all their triggers. Return the statement without our tables, which is a copy if
 * it named one, or NULL if nothing is left to do.
 */
extern Node *qlog_tasks_spare_tables(Node *statement);

#endif							/* QLOG_CATALOG_TASKS_FOLLOW_H */
