/*
 * admission.h
 *		Choosing the queues that a restore fills (doc/internals/protocol.md, D4).
 *
 * At the last row, missing queues are created and the others are locked. At PRE_COMMIT, each queue with dumped messages
 * is replaced by a successor (pg/replace/replace.h), which is filled before the commit record. A queue that cannot
 * take its messages fails the whole restore.
 */
#ifndef QLOG_DUMP_ADMISSION_H
#define QLOG_DUMP_ADMISSION_H

/* The last row of the session's restore has come. */
extern void qlog_admit_queues(void);

/* The two steps at PRE_COMMIT. Each follows its namesake in replace.h. */
extern void qlog_admission_stage(void);
extern void qlog_admission_fill(void);

/* Let the stored rows of queues know of restores, while preloading. */
extern void qlog_admission_init(void);

#endif							/* QLOG_DUMP_ADMISSION_H */
