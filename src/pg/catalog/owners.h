/*
 * owners.h
 *		Objects of qlog's extensions that only a superuser may own, but whose owner has lost that attribute.
 *
 * pg_upgrade and a restore with owners fail on them.
 */
#ifndef QLOG_CATALOG_OWNERS_H
#define QLOG_CATALOG_OWNERS_H

/* Return the commands that give those of this database to the bootstrap superuser, or NULL if there are none. */
extern const char *qlog_owners_repair(void);

#endif							/* QLOG_CATALOG_OWNERS_H */
