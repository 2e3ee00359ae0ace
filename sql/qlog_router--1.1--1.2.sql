-- qlog_router 1.1 to 1.2. A router preloads qlog, whose hook lets GRANT name a routine without its types.
\echo Use "ALTER EXTENSION qlog_router UPDATE" to load this file. \quit

DROP EVENT TRIGGER qlog_router_name_routines;
DROP FUNCTION qlog_router.name_routines();
