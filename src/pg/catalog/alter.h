/*
 * alter.h
 *		Changing a queue's name, owner, options, ACL and pauses within a transaction.
 *
 * An SQL function calls qlog_alter_begin, changes its copy of the queue, and stages the copy. Its
 * own transaction sees the change at once, and others after COMMIT. Rolling back to a savepoint
 * undoes it.
 */
#ifndef QLOG_CATALOG_ALTER_H
#define QLOG_CATALOG_ALTER_H

#include "pg/catalog/lookup.h"
#include "pg/catalog/namelock.h"

/*
 * Find the queue and lock it against other changes until the transaction ends. The current role
 * must own it or, unless by_owner is set, have QLOG_MANAGE. mode is ShareUpdateExclusiveLock, or
 * ExclusiveLock if the name will go away. Raises 42704 or 42501.
 */
extern void qlog_alter_begin(QlogName name, bool by_owner, LOCKMODE mode, QlogQueue *queue);

/*
 * Stage *queue as the new definition, known to this transaction under `name`, and assign an xid.
 * The caller holds the lock on the name. Raises 54000 if the ACL is too long.
 */
extern void qlog_alter_stage(const QlogQueue *queue, QlogName name);

/*
 * At PRE_COMMIT, stage each queue again whose dedup window grows. The old window has gone on
 * forgetting ids since the call, and they stay forgotten, up to the transaction's own first one.
 */
extern void qlog_alter_pre_commit(void);

/* As qlog_alter_stage, under a new name, which the caller has locked and found free. */
extern void qlog_alter_rename(const QlogQueue *queue, QlogName name, QlogName new_name);

/* Give the copy, and the old owner's grants, to a new owner. The caller checks the permission. */
extern void qlog_alter_owner(QlogQueue *queue, Oid owner);

/* Grant or revoke privileges in the copy. InvalidOid means PUBLIC. */
extern void qlog_alter_acl(QlogQueue *queue, Oid role, AclMode privileges, bool add);

#endif							/* QLOG_CATALOG_ALTER_H */
