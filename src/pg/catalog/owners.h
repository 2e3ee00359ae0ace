/*
 * owners.h
 *		The owners of database objects.
 */
#ifndef QLOG_CATALOG_OWNERS_H
#define QLOG_CATALOG_OWNERS_H

#include "postgres.h"

/* Return the owner of a relation, function, operator, type or schema, or InvalidOid if it does not exist. */
extern Oid	qlog_owner_of(Oid class, Oid object);

/*
 * Some objects of qlog's extensions must belong to a superuser, or pg_upgrade and a restore with owners fail. Return
 * the commands that give those whose owner has lost that attribute to the bootstrap superuser, or NULL if there are none.
 */
extern const char *qlog_owners_repair(void);

#endif							/* QLOG_CATALOG_OWNERS_H */
