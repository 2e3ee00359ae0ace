# The promises of doc/operations/security.md about search_path, the server log and file modes.

use strict;
use warnings;

use File::Find ();
use PostgreSQL::Test::Utils;
use QlogNode;
use QlogWire;
use Test::More;

umask 0;
my $node = QlogNode->started('main', extension => 0, conf => [ 'log_statement = none', "qlog.segment_size = '1MB'" ]);

# A role that may create objects in the target schema lays traps before the superuser comes.
$node->sql('create role attacker; grant create on schema public to attacker');
foreach my $case (
	[ '42723', 'one of our functions', q{create function queue_drop(text, boolean) returns boolean return true} ],
	[ '42P07', 'one of our views', q{create view qlog_queues as select 1} ])
{
	my ($state, $what, $trap) = @$case;

	is($node->sqlstate("begin; set role attacker; $trap; reset role; create extension qlog"), $state, "CREATE EXTENSION refuses $what");
}
is($node->sqlstate('set role attacker; create extension qlog'), '42501', 'only a superuser creates the extension');
$node->sql('create extension qlog');

is( $node->sql(q{select p.oid::regprocedure from pg_proc p join pg_language l on l.oid = prolang
		where pronamespace = 'public'::regnamespace
			and (prosecdef or proleakproof or not (lanname in ('c', 'internal') or prosqlbody is not null or coalesce(proconfig::text, '') ~ 'search_path='))}),
	'', "no function has its owner's rights or looks up names in the caller's search_path");
is($node->sql(q{set role attacker; select name from pg_settings where name ~ '^qlog.*_directory$'}), '', 'paths are hidden from other roles');
is($node->sqlstate("set role attacker; set qlog.$_ = ''"), '42501', "qlog.$_ is for superusers") foreach qw(debug_stop debug_fault);

# The life of messages with every log level on. Payloads are parameters, as the page advises.
$node->append_conf('postgresql.conf', "log_min_messages = debug5\nlog_error_verbosity = verbose");
$node->restart;
my $session = QlogWire->to($node);
my $push = sub { $session->execute("select queue_push('../q', \$1 $_[1])", [25], $_[0])->{error} // 'ok' };
$session->value(q{select queue_create('../q', '{"retry_limit": 0, "trace_every": 1, "compression_level": 0}')});
is($push->('{"topsecret": 1}', $_), 'ok', "pushed$_")
  foreach ', headers => $1::json', ", dedup_id => 'd'", ", dedup_id => 'd'", ", ttl => '1 us'", ", delay => '1 ms'", ", '../p'";
is($push->('{"topsecret": topsecret}', ''), '22P02', 'a payload that is not JSON is refused');
is($session->execute('select queue_transaction($1)', [25], '[topsecret]')->{error}, '22P02', 'also in queue_transaction');
is($push->('"' . 'topsecret' x 100000 . '"', ''), '54000', 'and so is one that is too large');
$session->value($_)
  foreach q{select queue_nack(lease_id) from queue_pop('../q')}, q{select queue_reject(lease_id) from queue_pop('../q')},
  q{select queue_pop('../q', lease => '1 ms')};
$node->poll_sql('select dead = 3 from qlog_stat_queues');
$push->('"' . 'topsecret' x 40000 . '"', '') foreach 1 .. 4;
$node->kill9_everything;
$node->start;
$node->sql('select qlog_checkpoint(true)');

my @files;
File::Find::find(sub { push @files, $File::Find::name }, $node->qlog_dir);
my ($damaged) = grep { /\.qlog$/ && slurp_file($_) =~ /topsecrettopsecret/ } sort @files;
QlogNode::patch($damaged, index(slurp_file($damaged), 'topsecrettopsecret'), 'X');
is($node->sqlstate(q{select count(*) from queue_peek('../q', '', batch => 100)}), 'XX001', 'a damaged payload is reported');
$node->sql('select count(*) from qlog_verify()');
$node->stop;
my $log = slurp_file($node->logfile);
ok($log =~ /stops being JSON near byte 23 of 24/, 'the log has the position of the syntax error');
is(join("\n", $log =~ /^(.{0,200}(?:opsecret|6f70736563726574))/mg), '', 'and no payload or header');

is(join(' ', grep { -e && ((stat _)[2] & 07777) != (-d _ ? 0700 : 0600) } @files), '', 'files are 0600 and directories 0700, whatever the umask');

done_testing();
