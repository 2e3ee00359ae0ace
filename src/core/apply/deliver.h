/*
 * deliver.h
 *		The deliver effect: the messages that a pop has chosen become a lease.
 *
 * All functions need the state lock.
 */
#ifndef QC_APPLY_DELIVER_H
#define QC_APPLY_DELIVER_H

#include "core/apply/apply.h"

/* Deliver: new lease over these runs.	QC_FULL, QC_EXISTS, QC_DAMAGED. */
extern QcStatus qc_lease_deliver(QcState *st, const QcDeliver *deliver, const QcEffect *effect,
								 const QcApply *apply, QcError *err);

#endif							/* QC_APPLY_DELIVER_H */
