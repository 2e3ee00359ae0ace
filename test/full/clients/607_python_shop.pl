# The Python package's example application, and the typed queue of doc/howto/workers.md, with the installed package.
# Needs: python3-pip python3-setuptools python3-wheel
# Needs from conda-forge: python=3.12 psycopg=3.3.3 psycopg-pool=3.3.0 psycopg2 django=6.0.3 sqlalchemy=2.1.4 greenlet=3 pytest freezegun time-machine opentelemetry-sdk=1.44.0 sentry-sdk=2.55.0

use strict;
use warnings;

use IPC::Run ();
use JSON::PP qw(decode_json);
use PostgreSQL::Test::Utils;
use QlogNode;
use QlogPage;
use Test::More;

plan skip_all => 'micromamba is not installed' unless $ENV{TEST_CONDA};

my $node = QlogNode->started('main', extension => 0, conf => ['fsync = off']);
my $dir = PostgreSQL::Test::Utils::tempdir;
my $python = "$ENV{TEST_CONDA}/bin/python";
my @in_example = (init => sub { chdir "$dir/example" });
my $worker;

END { local $?; $worker->kill_kill(grace => 1) if $worker; }

page_database($node, 'shop');
$node->safe_psql('shop', 'create extension if not exists qlog_jobs schema qlog');
system_or_bail('sh', '-ec', qq{
	cd '$dir'
	cp -rH '$ENV{TEST_INPUTS}/doc/clients/python' source
	chmod -R u+w source
	python3 -m pip install -q --no-index --no-deps --no-compile --no-build-isolation --target packages ./source
	mv source/example .
	rm -r source});
local @ENV{qw(PGHOST PGPORT PGDATABASE PYTHONPATH)} = ($node->host, $node->port, 'shop', "$dir/packages");

# Returns what Python prints, or how it has failed.
sub python
{
	my @command = ('timeout', $PostgreSQL::Test::Utils::timeout_default, 'env', 'PGUSER=app', $python, @_);
	my $has_passed = IPC::Run::run(\@command, '<', \undef, '>', \my $printed, '2>', \my $errors, @in_example);

	return $has_passed ? $printed : "failed: $printed$errors";
}

is(python(qw(shop.py setup)), '', 'the shop is set up');
$worker = IPC::Run::start([ 'env', 'PGUSER=app', $python, "$dir/packages/bin/qlog-worker", 'shop:worker' ], '<', \undef, '&>', \my $log, @in_example);
$node->poll_query_until('shop', q{select count(*) = 2 from qlog.qlog_queues});
is(python(qw(shop.py export)), "1\n", 'it starts an export');
$node->poll_query_until('shop', q{select state = 'ready' from exports});
like(python(qw(shop.py show 1)), qr/\Aready\n1,2024,customer 1,1\n(?:.*\n){498}500,2025,customer 3,500\n\z/, 'which has all orders');
is(python(qw(shop.py cancel 1)), "too late\n", 'and can no longer be cancelled');
$worker->signal('TERM');
ok($worker->finish, 'the worker stops at SIGTERM') || diag $log;
undef $worker;

# The request, its push, two years with four steps each, and the follow-up.
my @spans = map { decode_json($_) } split /\n/, slurp_file("$dir/example/traces.jsonl");
my %traces = map { $_->{context}{trace_id} => 1 } @spans;
is(scalar(@spans) . ' in ' . keys %traces, '13 in 1', 'both processes have written all spans of one trace');
is(python(qw(-m unittest)), '', "the shop's own tests pass");

is(python('-c', $_->{code}), $_->{output}, "$_->{place} runs, and prints what it says") foreach page_blocks('doc/howto/workers.md#define-a-queue-once', 'python');
$node->stop;

done_testing();
