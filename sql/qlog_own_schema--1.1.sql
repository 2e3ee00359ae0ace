-- qlog_own_schema: the installation that schema tools do not notice (doc/howto/frameworks.md).
--
-- qlog's own control file cannot name the schema, because a plain CREATE EXTENSION qlog must keep installing on the search path.
-- And a SCHEMA clause is lost by tools, such as Rails, that record only the names of extensions. They do record this one.
\echo Use "CREATE EXTENSION qlog_own_schema CASCADE" to load this file. \quit

ALTER EXTENSION qlog SET SCHEMA qlog;
GRANT USAGE ON SCHEMA qlog TO PUBLIC;

-- These have the signatures of pg_get_publication_tables in PostgreSQL 15 and from 16 on. pg_upgrade runs no script, so both are made.
CREATE FUNCTION qlog_publication_tables(pubname text, OUT relid oid, OUT attrs int2vector, OUT qual pg_node_tree)
RETURNS SETOF record AS 'MODULE_PATHNAME', 'qlog_publication_tables' LANGUAGE C STABLE STRICT PARALLEL SAFE;
COMMENT ON FUNCTION qlog_publication_tables(text) IS
'Internal: lists the tables of a publication on PostgreSQL 15.
It leaves qlog_dumped_queues out of FOR ALL TABLES.';

CREATE FUNCTION qlog_publication_tables(VARIADIC pubname text[], OUT pubid oid, OUT relid oid, OUT attrs int2vector, OUT qual pg_node_tree)
RETURNS SETOF record AS 'MODULE_PATHNAME', 'qlog_publication_tables' LANGUAGE C STABLE STRICT PARALLEL SAFE;
COMMENT ON FUNCTION qlog_publication_tables(text[]) IS
'Internal: lists the tables of publications from PostgreSQL 16 on.
It leaves qlog_dumped_queues out of FOR ALL TABLES.';

-- Default privileges must not take these functions from the roles of subscriptions.
GRANT EXECUTE ON FUNCTION qlog_publication_tables(text), qlog_publication_tables(text[]) TO PUBLIC;
