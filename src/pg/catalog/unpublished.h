/*
 * unpublished.h
 *		Telling whoever sets up logical replication that it carries no messages.
 *
 * qlog cannot know whether the subscriber is to replace the publisher. So this is a notice, which does not fail
 * the tools that take a warning for an error. qlog_check_setup() has the lasting report (pg/dump/move.h).
 *
 * Tests: tap 991.
 */
#ifndef QLOG_CATALOG_UNPUBLISHED_H
#define QLOG_CATALOG_UNPUBLISHED_H

#include "postgres.h"

#include "nodes/nodes.h"

/* The remedy, for the notices and the check. */
#define QLOG_UNPUBLISHED_HINT \
	"If the subscriber is to replace the publisher, follow \"Move by logical replication\" in the manual of qlog. " \
	"It copies qlog's directory at the switch, and calls qlog_adopt()."

/* Does the statement create a publication or a subscription, and not as part of a restore? */
extern bool qlog_unpublished_concerns(const Node *statement);

/* After such a statement has run, send the notice if queues may be affected. This waits for no lock on a table. */
extern void qlog_unpublished_notify(const Node *statement);

#endif							/* QLOG_CATALOG_UNPUBLISHED_H */
