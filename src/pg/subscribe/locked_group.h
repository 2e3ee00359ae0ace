/*
 * locked_group.h
 *		The consumer group that a call changes.
 */
#ifndef QLOG_SUBSCRIBE_LOCKED_GROUP_H
#define QLOG_SUBSCRIBE_LOCKED_GROUP_H

#include "pg/group/group.h"

/* Its name is locked, whether or not the group exists. */
typedef struct QlogLockedGroup
{
	QlogName	queue_name;
	QlogQueue	queue;
	QlogName	name;
	QlogGroupFound found;
	uint64		id;
} QlogLockedGroup;

/* Check the privilege manage, lock the group until the transaction ends, and look it up. */
extern void qlog_locked_group(QlogName queue, QlogName name, QlogLockedGroup *group);

/* A call that changes nothing keeps no lock, so that it holds nobody up until COMMIT. */
extern void qlog_locked_group_release(const QlogLockedGroup *group);

#endif							/* QLOG_SUBSCRIBE_LOCKED_GROUP_H */
