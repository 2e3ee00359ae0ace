# Like full/clients/181_fuzz_sql.pl, for the functions of qlog_router. Both nodes are databases of the router's own server.
#
# Needs: postgresql-VERSION-plproxy

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogFuzz;
use QlogNode;
use QlogWire;
use Test::More;

my $seed = $ENV{QLOG_SEED} // int rand 1e9;
my $node = QlogNode->started('main', extension => 0, conf => [ 'fsync = off', 'log_statement = none', 'qlog.preallocate = 0' ]);
my $address = $node->connstr;

$node->sql('create role tenant login; create role stranger');
foreach my $database (qw(n0 n1))
{
	$node->sql("create database $database; grant create on database $database to tenant");
	$node->safe_psql($database, 'create extension qlog');
}
$node->sql(qq{create extension qlog_router cascade;
	create server qlog foreign data wrapper plproxy options (modular_mapping '1', p0 '$address dbname=n0', p1 '$address dbname=n1');
	create user mapping for public server qlog; grant usage on foreign server qlog to public;
	select qlog_router.spread('{0,1}'); select qlog_router.place('a', '{0,1}')});
my $fuzz = QlogFuzz->new(QlogWire->to($node), 'qlog_router');
$fuzz->learn($node->sql(q{select queue_push('victim', '"topsecret"') from generate_series(1, 2);
	select lease_id from queue_pop('victim', lease => '1 day')}), 'known');

# Pops may wait for a year.
my $session = QlogWire->to($node, user => 'tenant');
my (%succeeded, @leaks);
$session->query(q{set statement_timeout = '1s'});
srand $seed;
foreach my $function ((@{ $fuzz->{functions} }) x ($ENV{QLOG_CALLS} // 20))
{
	my ($sql, @parameters) = $fuzz->call($function);
	my $result = $session->execute($sql, @parameters);
	my $text = join ' ', grep { defined } $result->{message}, map { @$_ } @{ $result->{rows} };

	die "seed $seed: the connection was lost by $sql" if $result->{closed};
	push @leaks, $sql if $text =~ /topsecret/;
	$succeeded{ $function->{signature} } = 1 unless $result->{error};
	$fuzz->learn($text) if $sql =~ /queue_p(op|ush)/;
}
is("@leaks", '', "no leak (seed $seed)");
is($node->sql(q{select ready, leased, pushed from qlog_stat_queues where queue = 'victim'}), '1|1|2', 'the victim is unchanged');
is($node->sql('select count(*) from qlog_router.placements'), 2, 'and so are the placements');
cmp_ok(scalar keys %succeeded, '>', @{ $fuzz->{functions} } / 2, 'most functions have also succeeded');
$node->stop;
ok(slurp_file($node->logfile) !~ /TRAP:|PANIC:|terminated by signal/, 'no process has crashed');

done_testing();
