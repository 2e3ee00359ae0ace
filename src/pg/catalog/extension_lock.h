/*
 * extension_lock.h
 *		Keeping one of our extensions in place while privileged SQL names its objects.
 *
 * The owner of a schema can drop it with the extensions in it, and with those that require them. It can then create
 * objects with the same names, which a statement that was already running would use. So privileged code locks the
 * extension before it looks up a name. The locks last until the transaction ends.
 */
#ifndef QLOG_CATALOG_EXTENSION_LOCK_H
#define QLOG_CATALOG_EXTENSION_LOCK_H

#include "pg/catalog/extension.h"

/*
 * Keep the extension from being dropped or moved, and its schemas from being renamed. This does not conflict with an update.
 * Returns its OID, or InvalidOid if it is not installed. Raises 55000 if its SQL names a schema that has been renamed.
 */
extern Oid	qlog_extension_lock(QlogExtension which);

/* Before a move or a rename, wait for all who have locked the extension, and keep others from it. */
extern void qlog_extension_lock_exclusively(Oid extension);

/* Register the callbacks that notice a drop or a rename. */
extern void qlog_extension_lock_init(void);

#endif							/* QLOG_CATALOG_EXTENSION_LOCK_H */
