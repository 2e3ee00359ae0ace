# Today's qlog_move finishes a move that the last release has prepared, and finds what a migration has done since.
#
# Needs: python3 rsync
# Needs the last release

use strict;
use warnings;

use QlogBlueGreen;
use QlogOperator;
use Test::More;

plan skip_all => 'the last release is not available' if !$ENV{TEST_RELEASED};

my ($blue, $green) = QlogBlueGreen::servers();
my $move = QlogBlueGreen->between($blue, $green)->use_program_in($ENV{TEST_RELEASED});
my @switch = qw(switch --accept-schema-changes);

$blue->sql(q{create extension qlog; select queue_push('mail', '1');
	create table users (id int primary key); insert into users select generate_series(1, 100)});
$move->succeeds([ 'prepare', '--blue=' . $blue->connstr . q{ options='-c work_mem=5MB'} ], qr/^Green follows/m, 'the release prepares the move');
$move->use_program_in($green->config_data('--bindir'));
$move->succeeds(['check'], qr/\A(?!.*comparing).*^Nothing stands in the way/ms, 'there is nothing to compare');
$_->sql('alter table users add token uuid default gen_random_uuid()') foreach $blue, $green;
$move->fails(\@switch, qr/Column "token" of public.users/, 'other tokens are refused');
$move->succeeds(['prepare'], qr/copied again/, 'the table is copied again');
like($green->sql('select subconninfo from pg_subscription'), qr/work_mem=5MB -c statement_timeout=0/, "the subscription has the operator's options, and no timeout");

my $contents = 'table users order by id; select payload from qlog_messages';
my $on_blue = $blue->sql($contents);

$move->succeeds(\@switch, qr/^Green is open/m, 'green opens');
is($green->sql($contents), $on_blue, "it has blue's tokens and message");

done_testing();
