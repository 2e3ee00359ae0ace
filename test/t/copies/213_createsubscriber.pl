# pg_createsubscriber promotes a standby, stops it and gives it a new system identifier. This does the same on any version.

use strict;
use warnings;

use File::Path qw(rmtree);
use PostgreSQL::Test::Utils;
use QlogNode;
use QlogStored;
use Test::More;

# The identifier is the first field of pg_control. Its checksum follows the last field, and is found by trying.
sub renew_identifier
{
	my ($node) = @_;
	my $path = $node->data_dir . '/global/pg_control';
	my $control = slurp_file($path);
	my ($length) = grep { crc32c(substr $control, 0, $_) == unpack 'L', substr $control, $_, 4 } map { 4 * $_ } 60 .. 90;

	defined $length or die 'no checksum in pg_control';
	substr $control, 0, 8, pack 'Q', 1 + unpack 'Q', $control;
	substr $control, $length, 4, pack 'L', crc32c(substr $control, 0, $length);
	QlogNode::patch($path, 0, $control);
	return system_or_bail('pg_resetwal', '-D', $node->data_dir);
}

sub crc32c
{
	my ($bytes) = @_;
	my $crc = 0xFFFFFFFF;

	foreach my $byte (unpack 'C*', $bytes)
	{
		$crc ^= $byte;
		$crc = ($crc >> 1) ^ ($crc & 1 ? 0x82F63B78 : 0) foreach 1 .. 8;
	}
	return $crc ^ 0xFFFFFFFF;
}

my $primary = QlogNode->started('primary', extension => 0, init => { allows_streaming => 'logical' });
$primary->sql('create role alice; create role "Bob B"; create database app');
define_queues($primary, 'app');
$primary->safe_psql('app', q{create table t (i int primary key); create trigger o after insert on t for each row execute function queue_push_row('mail')});
my $expected = definitions_of($primary, 'app');
my $depth = q{select depth from qlog_stat_queues where queue = 'mail'};

$primary->backup('base');
my $subscriber = QlogNode->new('subscriber');
$subscriber->init_from_backup($primary, 'base', has_streaming => 1);
$subscriber->start;
$primary->safe_psql('app', 'insert into t values (1)');
$primary->wait_for_catchup($subscriber);
$subscriber->promote;

# The tool works on the promoted server for a while before it stops it.
$subscriber->safe_psql('app', $depth);
$subscriber->stop;
renew_identifier($subscriber);
$subscriber->start;

like(complaints($subscriber, 'app', 'insert into t values (2)'), qr/HINT:.*pg_createsubscriber.*qlog_adopt/, 'the hint names the tool and the remedy');
append_to_file($subscriber->qlog_dir . '/replication/FOLLOWING', '');
like(complaints($subscriber, 'app', 'select qlog_adopt(dry_run => false)'), qr/HINT:.*pg_createsubscriber.*qlog_finish_move/,
	'if qlog had not finished the promotion, the hint names the other way');
unlink $subscriber->qlog_dir . '/replication/FOLLOWING' or die $!;
$subscriber->safe_psql('app', 'select qlog_adopt(dry_run => false); insert into t values (2)');
is($subscriber->safe_psql('app', $depth), 7, 'after the adoption the subscriber has the old messages, and is writable');
$subscriber->kill9_everything;
$subscriber->start;
is($subscriber->safe_psql('app', $depth), 7, 'also after a crash');
is(definitions_of($subscriber, 'app'), $expected, 'with all definitions');
like(moved_check($subscriber, 'app'), qr/^ok/, 'nothing was left behind');

# The other way leaves the messages to the publisher.
$subscriber->stop;
rmtree([ $subscriber->qlog_dir, $subscriber->data_dir . '/qlog.witness' ]);
$subscriber->start;
$subscriber->safe_psql('app', 'select qlog_finish_move(); insert into t values (3)');
is($subscriber->safe_psql('app', $depth), 1, 'without the directory it starts with empty queues');
is(definitions_of($subscriber, 'app'), $expected, 'and all definitions');
$subscriber->stop;
$primary->stop;
done_testing();
