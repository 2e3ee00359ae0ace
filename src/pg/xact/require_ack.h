/*
 * require_ack.h
 *		The setting qlog.require_ack: no change commits without an ack.
 */
#ifndef QLOG_XACT_REQUIRE_ACK_H
#define QLOG_XACT_REQUIRE_ACK_H

/* Raise QL003 if the transaction has changes but no ack. Call this before qlog's other steps of a COMMIT or PREPARE. */
extern void qlog_require_ack_check(void);

#endif							/* QLOG_XACT_REQUIRE_ACK_H */
