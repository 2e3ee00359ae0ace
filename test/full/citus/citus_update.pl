# On a real Citus, the setup for two phases comes with the update from the last release that lacked it, and a dump restores over it.

use strict;
use warnings;

use QlogCitus;
use QlogExactDump;
use Test::More;

my ($coordinator, @workers) = (QlogCitus->cluster)[ 0 .. 2 ];
my $work = q{begin; insert into orders values (1, (random() * 1e9)::int); select queue_push('mail', '1'); commit};

# The number of transactions that the work prepares on workers, or its error.
sub prepares
{
	my (undef, undef, $said) = $coordinator->psql('shop', "set citus.log_remote_commands = on; $work");

	return $said =~ /((?:ERROR|WARNING): .*)/ ? $1 : scalar(() = $said =~ /issuing PREPARE TRANSACTION/g);
}

# Gives each node the objects of 1.11.
sub install_old_release
{
	$coordinator->sql(q{select queue_drop('mail'); drop extension qlog cascade; drop schema if exists _qlog_citus, _qlog_citus_one_phase cascade});
	return $coordinator->sql(q{create extension qlog version '1.11' schema public; select queue_create('mail')});
}

$coordinator->sql(q{select queue_create('mail')});
is(prepares(), 1, 'a new installation commits in two phases');

my $dump = run_tool($coordinator, qw(pg_dump --schema=_qlog_citus shop))->{output};
is($coordinator->script($dump), '', "a dump's schema restores over the setup");
like(prepares(), qr/cannot commit distributed rows/, 'the restored table does not pass for the setup');
$coordinator->sql('create extension if not exists qlog');
is(prepares(), 1, 'naming the extension again mends that');

install_old_release();
is(prepares(), 0, 'the objects of 1.11 commit as they did');
like($coordinator->script('begin; alter extension qlog update; commit'), qr/\A.*WARNING:  every dump of this database .*\n\z/, 'the update runs');
is(prepares(), 1, 'it has made the setup');
isnt($workers[0]->sql(q{select extversion from pg_extension where extname = 'qlog'}), '1.11', 'it has reached a worker');

install_old_release();
is($coordinator->sql('select qlog_citus_two_phase(false)'), 't', 'one phase can be chosen before the update');
$coordinator->sql('alter extension qlog update');
is(prepares(), 0, 'that choice holds');

$_->stop foreach $coordinator, @workers;
done_testing();
