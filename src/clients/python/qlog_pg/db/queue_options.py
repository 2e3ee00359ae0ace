"""Reading the options that hold on the server, and comparing them with the wanted ones."""

from __future__ import annotations

from .sql_text import literal

# A condition on the texts `key`, `value` and `kept`. The last two are NULL if the option is unset.
# The server shows a value in its own form, as "120 s" for "2 min", so that form tells the type.
# "none" unsets three options, for which 0 is a limit. It sets any other to 0 or false.
DIFFERS = """CASE
    WHEN value IS NULL THEN kept IS NULL
    WHEN lower(value) IN ('none', 'off', 'unset') THEN CASE
        WHEN lower(key) IN ('retention', 'retention_bytes', 'max_bytes') THEN kept IS NULL
        ELSE kept IN ('none', '0', '0 s', 'false') END
    WHEN kept IN ('true', 'false') THEN CAST(value AS boolean) = CAST(kept AS boolean)
    WHEN kept ~ '^[0-9]+ ' THEN CAST(value AS interval) = CAST(kept AS interval)
    WHEN kept ~ '^[-0-9]+$' THEN pg_size_bytes(value) = CAST(kept AS bigint)
    ELSE lower(value) = kept END IS NOT TRUE"""


def options_for(group: str | None) -> str:
    """Return SQL for the options that hold for a group, from the row `q` of qlog_queues.

    Only a named group has options of its own.
    """
    if not group:
        return "q.options"
    return f"(q.options || coalesce(q.group_options -> {literal(group)}, '{{}}'))"
