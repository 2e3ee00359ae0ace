-- Runs at the first start of the image for development, in the database that POSTGRES_DB names.
-- That may be one of the other two, hence IF NOT EXISTS.
\set install 'CREATE EXTENSION IF NOT EXISTS qlog_own_schema CASCADE; CREATE EXTENSION IF NOT EXISTS qlog_jobs SCHEMA qlog;'
:install

\connect postgres
:install

-- New databases are copies of this one.
\connect template1
:install
