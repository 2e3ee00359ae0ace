#!/bin/sh
# Runs the test sql/billing.sql of doc/howto/testing.md on a temporary server that preloads qlog.
# The server accepts pushes even on a nearly full disk, and has the schema qlog on its search path.
# The first run only creates expected/billing.out, so check that file. In a PGXS Makefile, put these options into REGRESS_OPTS.
#
# To test results and flows, begin the test with CREATE EXTENSION qlog_jobs SCHEMA qlog.
# CALL job_upkeep() then pushes the job that follows a flow.
set -e

mkdir -p expected && touch expected/billing.out
printf "shared_preload_libraries = qlog\nqlog.disk_high_pct = 100\nsearch_path = 'public, qlog'\n" >qlog.conf
regress="$(dirname "$(pg_config --pgxs)")/../test/regress/pg_regress --bindir=$(pg_config --bindir)
  --temp-instance=tmp_check --temp-config=qlog.conf --encoding=UTF8
  --load-extension=qlog --load-extension=qlog_own_schema"

$regress billing || cp results/billing.out expected/
$regress billing
