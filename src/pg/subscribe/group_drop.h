/*
 * group_drop.h
 *		Dropping a consumer group.
 */
#ifndef QLOG_SUBSCRIBE_GROUP_DROP_H
#define QLOG_SUBSCRIBE_GROUP_DROP_H

#include "postgres.h"

#include "pg/base/args.h"

/*
 * Stage the drop of a group, or return false if there is none. Makes the transaction joint. Without `force`, the call or
 * the COMMIT raises 55000 if the group has unfinished messages or dead letters.
 */
extern bool qlog_group_drop(QlogName queue, QlogName name, bool force);

#endif							/* QLOG_SUBSCRIBE_GROUP_DROP_H */
