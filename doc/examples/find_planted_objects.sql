-- Lists the triggers and foreign keys that have been added to qlog's extensions, all objects that have been added to the
-- schema _qlog_jobs, and the triggers on other tables that call the SECURITY DEFINER functions of that schema.
-- Run it in each database, and drop whatever you did not create yourself. If a listed trigger has the name of one of
-- qlog's, such as "guard", it has replaced that trigger. Create the original again from the extension's script.
--
-- Until then, qlog skips a trigger that could run an ordinary role's code, with a warning, and does not enforce a foreign
-- key from an ordinary role's table. COPY, TRUNCATE and writes to a view fail instead, and so do the functions of qlog_jobs
-- while their schema has another role's overload. Two kinds of triggers still fire: one that calls a superuser's function,
-- with the arguments that its creator chose, and an ordinary role's trigger on a table that a superuser's deferred audit
-- trigger writes.
SELECT pg_describe_object(d.classid, d.objid, 0) AS object
FROM pg_depend d
JOIN pg_depend m ON (m.classid, m.objid, m.deptype) = (d.refclassid, d.refobjid, 'e')
JOIN pg_extension e ON e.oid = m.refobjid AND extname ~ '^(qlog|pgmq)'
LEFT JOIN pg_trigger t ON (t.tableoid, t.oid) = (d.classid, d.objid)
LEFT JOIN pg_constraint c ON (c.tableoid, c.oid) = (d.classid, d.objid)
WHERE (NOT tgisinternal OR contype = 'f'
       OR d.refobjid = to_regnamespace('_qlog_jobs') AND d.classid <> 'pg_rewrite'::regclass)
  AND NOT EXISTS (SELECT FROM pg_depend WHERE (objid, refobjid, deptype) = (coalesce(tgfoid, conrelid, d.objid), e.oid, 'e')
                  AND (tgqual IS NULL OR tgname = 'commit_adding'))
UNION
SELECT pg_describe_object(t.tableoid, t.oid, 0)
FROM pg_trigger t JOIN pg_proc p ON p.oid = tgfoid
WHERE prosecdef AND pronamespace = to_regnamespace('_qlog_jobs')
  AND NOT EXISTS (SELECT FROM pg_depend JOIN pg_extension e ON e.oid = refobjid
                  WHERE (objid, deptype, extname) = (tgrelid, 'e', 'qlog_jobs'));
