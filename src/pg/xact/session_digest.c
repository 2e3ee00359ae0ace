/*
 * session_digest.c
 *		A hash of the settings and the role that a session has set (session_digest.h).
 */
#include "pg/xact/session_digest.h"

#include "common/hashfn.h"
#include "utils/guc.h"
#include "utils/guc_tables.h"

#include "pg/base/compat.h"

/* The runner switches the guard itself, and the others end with their transaction. */
static const char *const ignored_names[] = {
	"qlog.require_ack", "transaction_deferrable", "transaction_isolation", "transaction_read_only"
};

/*
 * Has this setting the value that RESET would give it? A pooler sets some back in that way, on
 * those of its sessions that another client has changed.
 */
static bool
digest_is_set_back(const struct config_generic *setting)
{
	const char *value;
	const char *reset;

	/* GetConfigOptionResetString would raise an error for most roles. */
	if ((setting->flags & GUC_SUPERUSER_ONLY) != 0)
		return false;
	value = GetConfigOption(setting->name, false, false);
	reset = GetConfigOptionResetString(setting->name);
	return strcmp(value == NULL ? "" : value, reset == NULL ? "" : reset) == 0;
}

/* Does this setting count? It does if a SET or set_config() has given it another value. */
static bool
digest_covers(const struct config_generic *setting)
{
	if (setting->source != PGC_S_SESSION)
		return false;
	for (size_t i = 0; i < lengthof(ignored_names); i++)
	{
		if (strcmp(setting->name, ignored_names[i]) == 0)
			return false;
	}
	return !digest_is_set_back(setting);
}

/* Hash a text, which may be NULL. */
static uint64
digest_of_text(const char *text, uint64 seed)
{
	return text == NULL ? seed : hash_bytes_extended((const unsigned char *) text, (int) strlen(text), seed);
}

/* The show hook of qlog.session_digest. The hashes are added up, so that their order does not matter. */
static const char *
digest_show(void)
{
	static char shown[sizeof("18446744073709551615")];
	int			count;
	struct config_generic **settings = qlog_all_settings(&count);
	uint64		digest = 0;

	for (int i = 0; i < count; i++)
	{
		const char *name = settings[i]->name;

		if (digest_covers(settings[i]))
			digest += digest_of_text(GetConfigOption(name, false, false), digest_of_text(name, 0));
	}
	snprintf(shown, sizeof(shown), UINT64_FORMAT, digest);
	return shown;
}

/* Define qlog.session_digest, which is read-only. */
void
qlog_session_digest_init(void)
{
	/* The GUC machinery needs a variable, but the value is computed each time. */
	static char *unused;

	DefineCustomStringVariable("qlog.session_digest", "Shows a hash of the settings and the role that the session has set.",
							   NULL, &unused, "0", PGC_INTERNAL, GUC_NOT_IN_SAMPLE | GUC_DISALLOW_IN_FILE,
							   NULL, NULL, digest_show);
}
