/*
 * fullness.h
 *		How close the state memory is to slowing or refusing a call.
 */
#ifndef QLOG_FULLNESS_H
#define QLOG_FULLNESS_H

#include "postgres.h"

/*
 * Return a figure from 0 to 1, at which some queue cannot grow: that of the fullest queue, or of the
 * memory as a whole if that is higher (core/state/share.h). *queue is the id of the fullest queue, or 0 if
 * there is none. The caller has passed the gate. Takes the state lock in shared mode, for a slice of
 * the queues at a time.
 */
extern double qlog_state_fullness(uint64 *queue);

#endif							/* QLOG_FULLNESS_H */
