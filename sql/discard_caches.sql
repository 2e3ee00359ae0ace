-- The stage "caches" of test/run runs this after "install". The later tests of this database then run without caches.
ALTER DATABASE :DBNAME SET debug_discard_caches = 1;
\connect
SHOW debug_discard_caches;
