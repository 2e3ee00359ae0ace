# A push from either package needs EXECUTE on one form of queue_push, and with on_duplicate on its longer forms, and explains an extension that has vanished.
# Needs: python3-psycopg
# Needs from npm: pg@8

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogNode;
use Test::More;

my $packages = "$ENV{TEST_INPUTS}/doc/clients";
my $node = QlogNode->started('main', extension => 0, conf => ['fsync = off']);

# Each program pushes with three sets of options, runs its argument as a superuser, and pushes again. It prints a line for each push.
my %programs = (
	Python => [ 'python3', '-c', <<'PYTHON' ],
import os, sys, psycopg, qlog_pg
db = psycopg.connect(user="app", autocommit=True)
def push(**options):
    try:
        print(type(qlog_pg.push(db, "q", 1, **options)).__name__)
    except psycopg.Error as error:
        print(str(error).splitlines()[0])
push(); push(partition=7, delay="1 h"); push(dedup_id=7, on_duplicate="ignore")
psycopg.connect(os.environ["QLOG_ADMIN"], autocommit=True).execute(sys.argv[1])
push()
PYTHON
	'Node.js' => [ 'node', '-e', <<"NODE" ]);
const { Client } = require('pg');
const qlog = require('$packages/node');
const [db, admin] = [new Client({ user: 'app' }), new Client()];
const push = async (options) => console.log(await qlog.push(db, 'q', 1, options).then((id) => id.length === 36 && 'UUID', (error) => error.message));
(async () => {
  await Promise.all([db.connect(), admin.connect()]);
  for (const options of [{}, { partition: 7, delay: '1 h' }, { dedupId: 7, onDuplicate: 'ignore' }]) await push(options);
  await admin.query(process.argv[1]);
  await push({});
  await Promise.all([db.end(), admin.end()]);
})();
NODE

$node->sql('create role app login');
local @ENV{qw(PGHOST PGPORT PGDATABASE PGUSER PYTHONPATH QLOG_ADMIN)} =
  ($node->host, $node->port, 'postgres', $node->sql('select current_user'), "$packages/python", $node->connstr('postgres'));

my $rest = 'qlog_json, timestamptz, qlog_interval, qlog_interval';
my $form = "queue_push(text, qlog_json, text, text, $rest)";
my $only_those = qq{revoke execute on all functions in schema public from public;
	grant execute on function $form, queue_push_1_1(text, qlog_json, text, text, $rest, text),
		queue_push(qlog_queue, qlog_json, qlog_key, qlog_key, $rest, text, bigint), qlog_interval_in, qlog_json_in to app};

# Returns the lines of a program on a new installation.
sub lines
{
	my ($program, $before, $between) = @_;

	$node->sql("set client_min_messages = error; drop extension if exists qlog; create extension qlog;
		select queue_create('q'), queue_grant('q', 'app', 'push'); $before");
	my ($out, $err) = run_command([ @$program, $between ]);
	die $err if $err;
	return split /\n/, $out;
}

foreach my $name (sort keys %programs)
{
	my $program = $programs{$name};
	my $denied = 'permission denied for function queue_push';

	is_deeply([ lines($program, $only_those, "revoke execute on function $form from app") ],
		[ ('UUID') x 3, $denied ], "$name: the grants on those forms are enough");
	is_deeply([ lines($program, "revoke execute on function $form from public", "grant execute on function $form to app") ],
		[ ($denied) x 3, 'UUID' ], "$name: a REVOKE on that form stops every push");
	like((lines($program, '', q{select queue_drop('q'); drop extension qlog}))[3],
		qr/^the extension qlog is outdated, or was just dropped/, "$name: the error names a dropped extension");
	like((lines($program, q{alter role app set qlog.auto_create = off}, q{select queue_drop('q')}))[3],
		qr/^queue "q" does not exist/, "$name: but not if only the queue is missing");
}
$node->stop;

done_testing();
