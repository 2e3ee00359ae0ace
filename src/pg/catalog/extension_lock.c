/*
 * extension_lock.c
 *		Keeping one of our extensions in place (extension_lock.h).
 *
 * A drop locks the extension before its members, so we take that lock. A standby replays only the locks on relations.
 * There, one relation of the extension stands in for it.
 */
#include "pg/catalog/extension_lock.h"

#include "access/xlog.h"
#include "catalog/dependency.h"
#include "catalog/pg_class.h"
#include "catalog/pg_depend.h"
#include "catalog/pg_extension.h"
#include "storage/lmgr.h"
#include "utils/inval.h"
#include "utils/lsyscache.h"
#include "utils/syscache.h"

#include "pg/catalog/schemas.h"

/* What this process has last found of an extension. */
typedef struct KnownExtension
{
	Oid			oid;
	Oid			stand_in;		/* InvalidOid on a primary */
	uint64		checked_at;		/* the entry is valid while this equals `changes` */
} KnownExtension;

static KnownExtension known_extensions[QLOG_EXTENSIONS];

/* Counts the invalidations of functions and schemas. Each installation, drop, move or rename causes one. */
static uint64 changes = 1;

static void
extension_lock_note_change(Datum arg, int cache, uint32 hash)
{
	(void) arg;
	(void) cache;
	(void) hash;
	changes++;
}

/*
 * Return the relation that stands in for the extension, or InvalidOid if it has none. All servers must choose the same,
 * so it is the one with the lowest OID. A view is preferred, because VACUUM may lock a table.
 */
static Oid
extension_lock_find_stand_in(Oid extension)
{
	List	   *members = qlog_dependents_of(ExtensionRelationId, extension);
	Oid			view = InvalidOid;
	Oid			table = InvalidOid;
	ListCell   *cell;

	foreach(cell, members)
	{
		Form_pg_depend member = lfirst(cell);
		Oid		   *lowest;

		if (member->classid != RelationRelationId || member->deptype != DEPENDENCY_EXTENSION)
			continue;
		lowest = get_rel_relkind(member->objid) == RELKIND_VIEW ? &view : &table;
		if (!OidIsValid(*lowest) || member->objid < *lowest)
			*lowest = member->objid;
	}
	return OidIsValid(view) ? view : table;
}

/* Take the locks, which also processes the invalidations of a transaction that we have waited for. */
static void
extension_lock_take(Oid extension, Oid stand_in, LOCKMODE mode)
{
	if (OidIsValid(extension))
		LockDatabaseObject(ExtensionRelationId, extension, 0, mode);
	if (OidIsValid(stand_in))
		LockRelationOid(stand_in, mode);
}

Oid
qlog_extension_lock(QlogExtension which)
{
	KnownExtension *known = &known_extensions[which];

	/* Repeat until the catalogs show what we have locked. */
	for (;;)
	{
		KnownExtension found = {0};

		extension_lock_take(known->oid, known->stand_in, AccessShareLock);
		if (known->checked_at == changes && OidIsValid(known->oid))
			return known->oid;

		found.checked_at = changes;
		if (RecoveryInProgress() && OidIsValid(known->oid))
			found.stand_in = extension_lock_find_stand_in(known->oid);
		found.oid = qlog_extension_find(which);
		if (found.oid == known->oid && found.stand_in == known->stand_in)
		{
			qlog_schemas_report_renamed(which, ERROR);
			*known = found;
			return found.oid;
		}
		*known = (KnownExtension) {.oid = found.oid, .stand_in = found.stand_in};
	}
}

void
qlog_extension_lock_exclusively(Oid extension)
{
	extension_lock_take(extension, extension_lock_find_stand_in(extension), AccessExclusiveLock);
}

void
qlog_extension_lock_init(void)
{
	CacheRegisterSyscacheCallback(PROCOID, extension_lock_note_change, (Datum) 0);
	CacheRegisterSyscacheCallback(NAMESPACEOID, extension_lock_note_change, (Datum) 0);
}
