-- Returns the public objects and the settings of qlog and qlog_jobs as one JSON value, for reference.pl.
WITH member AS (
	SELECT classid, objid, obj_description(objid, classid::regclass::name) AS comment
	FROM pg_depend JOIN pg_extension e ON e.oid = refobjid
	WHERE deptype = 'e' AND (extname = 'qlog'
		-- The overloads of qlog_jobs take the same arguments as their functions, in further types.
		OR extname = 'qlog_jobs' AND (pg_identify_object(classid, objid, 0)).schema <> '_qlog_jobs'
			AND obj_description(objid, classid::regclass::name) !~ '^Overload:')
), relation AS (
	SELECT attrelid, json_object_agg(attname, format_type(atttypid, NULL)) AS columns
	FROM pg_attribute WHERE attnum > 0 GROUP BY attrelid
), object AS (
	SELECT objid, proname AS name, comment, CASE prokind WHEN 'p' THEN 'procedure' ELSE 'function' END AS kind,
		pg_get_function_arguments(oid) AS arguments,
		CASE WHEN proretset THEN 'SETOF ' ELSE '' END || format_type(prorettype, NULL) AS result,
		(SELECT json_object_agg(name, format_type(type, NULL))
		 FROM unnest(proargnames, proallargtypes, proargmodes) AS a (name, type, mode) WHERE mode IN ('o', 't')) AS columns
	FROM member JOIN pg_proc ON (tableoid, oid) = (classid, objid)
	WHERE comment !~ '^(I/O|Internal:|Rows of the view|The row of the view)'
	UNION ALL
	SELECT objid, relname, comment, CASE relkind WHEN 'f' THEN 'foreign table' ELSE 'view' END, NULL, NULL, columns
	FROM member JOIN pg_class ON (tableoid, oid) = (classid, objid) JOIN relation ON attrelid = oid
	WHERE relkind IN ('v', 'f') AND comment !~ '^Internal:'
	UNION ALL
	SELECT objid, typname, comment, 'type', NULL, NULL, columns
	FROM member JOIN pg_type ON (tableoid, oid) = (classid, objid) LEFT JOIN relation ON attrelid = typrelid
	WHERE comment !~ '^Internal:'
), setting AS (
	SELECT name, ARRAY[
		CASE WHEN unit IN ('B', 'kB', 'MB') AND boot_val <> '-1' THEN pg_size_pretty(pg_size_bytes(boot_val || replace(' ' || unit, ' B', '')))
			WHEN unit IN ('ms', 's') THEN (
				SELECT milliseconds / size || ' ' || symbol
				FROM (VALUES (boot_val::bigint * CASE unit WHEN 's' THEN 1000 ELSE 1 END)) AS duration (milliseconds),
					(VALUES ('d', 86400000), ('min', 60000), ('s', 1000), ('ms', 1)) AS units (symbol, size)
				WHERE milliseconds % size = 0 ORDER BY size DESC LIMIT 1)
			WHEN enumvals IS NOT NULL THEN boot_val || ' (or ' || array_to_string(array_remove(enumvals, boot_val), ', ') || ')'
			ELSE coalesce(nullif(boot_val, ''), 'empty') END,
		CASE context WHEN 'postmaster' THEN 'restart' WHEN 'sighup' THEN 'reload' WHEN 'user' THEN 'session' ELSE context END] AS cells
	FROM pg_settings WHERE name LIKE 'qlog.%' AND name NOT LIKE 'qlog.debug%'
)
SELECT json_build_object('objects', (SELECT json_agg(object ORDER BY objid) FROM object),
	'settings', (SELECT json_object_agg(name, cells) FROM setting));
