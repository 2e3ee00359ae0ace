/*
 * deliver.h
 *		The deliver effect: the messages that a pop has chosen become a lease.
 *
 * All functions need the state lock.
 */
#ifndef QC_APPLY_DELIVER_H
#define QC_APPLY_DELIVER_H

#include "core/apply/apply.h"

/*
 * Make a lease over the runs that the effect lists. Returns QC_NOTFOUND for an unknown queue or
 * group, QC_EXISTS if the lease id is in use, QC_FULL if memory runs out, and QC_DAMAGED if a run
 * does not fit the state.
 */
extern QcStatus qc_lease_deliver(QcState *st, const QcDeliver *deliver, const QcEffect *effect,
								 const QcApply *apply, QcError *err);

#endif							/* QC_APPLY_DELIVER_H */
