// Reading the options that hold on the server, and comparing them with the wanted ones.
'use strict';

const { literalToQualify } = require('./sql_text');

// A condition on the texts `key`, `value` and `kept`. The last two are NULL if the option is unset.
// The server shows a value in its own form, as "120 s" for "2 min", so that form tells the type.
// "none" unsets three options, for which 0 is a limit. It sets any other to 0 or false.
const DIFFERS = `CASE
  WHEN value IS NULL THEN kept IS NULL
  WHEN lower(value) IN ('none', 'off', 'unset') THEN CASE
    WHEN lower(key) IN ('retention', 'retention_bytes', 'max_bytes') THEN kept IS NULL
    ELSE kept IN ('none', '0', '0 s', 'false') END
  WHEN kept IN ('true', 'false') THEN value::boolean = kept::boolean
  WHEN kept ~ '^[0-9]+ ' THEN value::interval = kept::interval
  WHEN kept ~ '^[-0-9]+$' THEN pg_size_bytes(value) = kept::bigint
  ELSE lower(value) = kept END IS NOT TRUE`;

/**
 * Returns SQL for the rows of qlog_queues, with the options that hold for a group. Only a named
 * group has options of its own.
 * @param {string | undefined} group
 */
function queuesFor(group) {
  if (!group) return 'qlog.qlog_queues';
  const own = `group_options -> ${literalToQualify(String(group))}`;
  return `(SELECT queue, options || coalesce(${own}, '{}') AS options
           FROM qlog.qlog_queues) AS queues`;
}

module.exports = { DIFFERS, queuesFor };
