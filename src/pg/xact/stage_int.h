/*
 * stage_int.h
 *		The functions that the files for staging share.
 *
 *	 stage.c			subtransaction levels, limits, the list of operations and their messages
 *	 stage_answer.c		acknowledgements and dead letters
 *	 stage_catalog.c	changes of queues, partitions and groups
 */
#ifndef QLOG_XACT_STAGE_INT_H
#define QLOG_XACT_STAGE_INT_H

#include "pg/xact/stage.h"

#include "lib/rbtree.h"

/* An element of qlog_stage.taken_index. */
typedef struct QlogTakenNode
{
	RBTNode		node;
	QlogTaken	taken;
	uint64		take;			/* QlogStage.takes before it was added */
} QlogTakenNode;

/*
 * Enter the current subtransaction and count bytes against the transaction's limit. May raise
 * 25000, 54000.
 */
extern void qlog_stage_charge(uint64 bytes);

#endif							/* QLOG_XACT_STAGE_INT_H */
