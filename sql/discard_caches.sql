-- The stage "caches" of test/run runs this after "install". The later tests of this database then run without caches.
-- The scripts of qlog_jobs would take minutes each time, so they keep the caches.
CREATE SCHEMA regress_caches;
CREATE FUNCTION regress_caches.keep() RETURNS event_trigger LANGUAGE plpgsql AS $$
BEGIN
	SET LOCAL debug_discard_caches = 0;
END $$;
CREATE EVENT TRIGGER regress_caches ON ddl_command_start WHEN TAG IN ('CREATE EXTENSION', 'DROP EXTENSION')
EXECUTE FUNCTION regress_caches.keep();
ALTER DATABASE :DBNAME SET debug_discard_caches = 1;
\connect
SHOW debug_discard_caches;
