-- The SQL surface of the installed extension qlog, one item a line, with tabs between the fields. compare.py compares two.
--
--   psql -X -q -f surface.sql > surface.txt        as a superuser, in a database that has the extension
--   psql -X -q -v extension=qlog_jobs -f surface.sql   the same for qlog_jobs, without its internal schema
--
--   function   NAME  (ARGUMENTS)  RESULT  (COLUMNS)  ATTRIBUTES  WHO MAY CALL        also: procedure
--   view       NAME  (COLUMNS)  WHO MAY READ                                        also: table, type
--   cast       SOURCE  TARGET  CONTEXT
--   setting    NAME  TYPE  UNIT  CONTEXT  VALUES  DEFAULT
--   option     NAME                                                                 of a queue
--   object     DESCRIPTION                                                          any other member of the extension
--
-- Lists are separated by " | ". A composite result is shown by its columns, so RETURNS TABLE and RETURNS SETOF a type look alike.
-- It changes nothing: the probe for the options is refused, and its error names them.
\set ON_ERROR_STOP on
\pset format unaligned
\pset tuples_only on
\pset fieldsep '\t'
\if :{?extension}
\else
\set extension qlog
\endif
BEGIN;
SET LOCAL IntervalStyle = postgres;
SET LOCAL lc_messages = 'C';
SELECT set_config('search_path', extnamespace::regnamespace::text, true) AS schema FROM pg_extension WHERE extname = 'qlog' \gset

DO $$
DECLARE hint text;
BEGIN
  PERFORM queue_create('surface probe', '{"no such option": 1}');
  RAISE 'an unknown option was accepted';
EXCEPTION WHEN invalid_parameter_value THEN
  GET STACKED DIAGNOSTICS hint = PG_EXCEPTION_HINT;
  IF hint !~ '\mlease\M.*\mretry_limit\M' THEN RAISE 'the hint no longer lists the options: %', hint; END IF;
  PERFORM set_config('surface.options', substring(hint FROM '\mlease\M[^.]*'), true);
END $$;

WITH member AS (
  SELECT d.classid, d.objid FROM pg_depend d JOIN pg_extension e ON e.oid = d.refobjid
  WHERE d.refclassid = 'pg_extension'::regclass AND d.deptype = 'e' AND e.extname = :'extension'
    AND (pg_identify_object(d.classid, d.objid, 0)).identity !~ '^_qlog_jobs\M'),
columns AS (
  SELECT attrelid, string_agg(format('%s %s', attname, format_type(atttypid, atttypmod)), ' | ' ORDER BY attnum) AS list
  FROM pg_attribute WHERE attnum > 0 AND NOT attisdropped GROUP BY attrelid),
routine AS (
  SELECT p.*, a.inputs, a.outputs
  FROM pg_proc p JOIN member m ON (m.classid, m.objid) = ('pg_proc'::regclass, p.oid),
  LATERAL (SELECT string_agg(format('%s %s', coalesce(nullif(name, ''), '_'), format_type(type, NULL))
                             || CASE mode WHEN 'b' THEN ' INOUT' WHEN 'v' THEN ' VARIADIC' ELSE '' END
                             || coalesce(' = ' || regexp_replace(pg_get_function_arg_default(p.oid, n::int), '::[a-z_ ]+(\[\])?$', ''), ''),
                             ' | ' ORDER BY n) FILTER (WHERE coalesce(mode, 'i') IN ('i', 'b', 'v')) AS inputs,
                  string_agg(format('%s %s', name, format_type(type, NULL)), ' | ' ORDER BY n) FILTER (WHERE mode IN ('o', 'b', 't')) AS outputs
           FROM unnest(coalesce(p.proallargtypes, p.proargtypes::oid[]), p.proargmodes, p.proargnames) WITH ORDINALITY u (type, mode, name, n)) a),
line AS (
  SELECT concat_ws(E'\t', CASE r.prokind WHEN 'p' THEN 'procedure' ELSE 'function' END, r.proname, '(' || coalesce(r.inputs, '') || ')',
                   CASE WHEN r.proretset THEN 'setof ' ELSE '' END || CASE WHEN t.typrelid <> 0 THEN 'record' ELSE format_type(t.oid, NULL) END,
                   '(' || coalesce(r.outputs, c.list, '') || ')',
                   CASE r.provolatile WHEN 'v' THEN 'volatile' WHEN 's' THEN 'stable' ELSE 'immutable' END
                   || CASE WHEN r.proisstrict THEN ' strict' ELSE '' END,
                   (SELECT coalesce(string_agg(who, ' | ' ORDER BY who), '-')
                    FROM aclexplode(coalesce(r.proacl, acldefault('f', r.proowner))) g,
                         LATERAL (SELECT CASE g.grantee WHEN 0 THEN 'PUBLIC' ELSE g.grantee::regrole::text END) w (who)
                    WHERE g.grantee <> r.proowner)) AS line
  FROM routine r JOIN pg_type t ON t.oid = r.prorettype LEFT JOIN columns c ON c.attrelid = t.typrelid
  UNION ALL
  SELECT concat_ws(E'\t', CASE r.relkind WHEN 'v' THEN 'view' ELSE 'table' END, r.relname, '(' || c.list || ')',
                   (SELECT coalesce(string_agg(who, ' | ' ORDER BY who), '-')
                    FROM aclexplode(r.relacl) g, LATERAL (SELECT CASE g.grantee WHEN 0 THEN 'PUBLIC' ELSE g.grantee::regrole::text END) w (who)
                    WHERE g.grantee <> r.relowner AND g.privilege_type = 'SELECT'))
  FROM pg_class r JOIN member m ON (m.classid, m.objid) = ('pg_class'::regclass, r.oid) JOIN columns c ON c.attrelid = r.oid
  WHERE r.relkind <> 'c'
  UNION ALL
  SELECT concat_ws(E'\t', 'type', t.typname, '(' || coalesce(c.list, '') || ')', '-')
  FROM pg_type t JOIN member m ON (m.classid, m.objid) = ('pg_type'::regclass, t.oid)
       LEFT JOIN pg_class r ON r.oid = t.typrelid LEFT JOIN columns c ON c.attrelid = t.typrelid
  WHERE t.typcategory <> 'A' AND coalesce(r.relkind, 'c') = 'c'
  UNION ALL
  SELECT concat_ws(E'\t', 'cast', format_type(castsource, NULL), format_type(casttarget, NULL),
                   CASE castcontext WHEN 'i' THEN 'implicit' WHEN 'a' THEN 'assignment' ELSE 'explicit' END)
  FROM pg_cast c JOIN member m ON (m.classid, m.objid) = ('pg_cast'::regclass, c.oid)
  UNION ALL
  SELECT E'object\t' || pg_describe_object(classid, objid, 0) FROM member
  WHERE classid NOT IN ('pg_proc'::regclass, 'pg_class'::regclass, 'pg_type'::regclass, 'pg_cast'::regclass)
  UNION ALL
  SELECT concat_ws(E'\t', 'setting', name, vartype, coalesce(unit, '-'), context,
                   coalesce(min_val || '..' || max_val, array_to_string(enumvals, ' | '), '-'), coalesce(nullif(boot_val, ''), '-'))
  FROM pg_settings WHERE name LIKE 'qlog.%' AND name NOT LIKE 'qlog.debug\_%' AND :'extension' = 'qlog'
  UNION ALL
  SELECT E'option\t' || word[1] FROM regexp_matches(current_setting('surface.options'), '[a-z_]+', 'g') word
  WHERE word[1] <> 'and' AND :'extension' = 'qlog')
SELECT line FROM line ORDER BY line COLLATE "C";
ROLLBACK;
