# Dumps without messages, copy tools and subscriptions bring the definitions of queues, and say where the messages have stayed.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogExactDump;
use QlogNode;
use QlogStored;
use Test::More;

my $source = QlogNode->started('source', extension => 0, init => { allows_streaming => 'logical' }, conf => ['fsync = off']);
my $target = QlogNode->started('target', extension => 0, init => { allows_streaming => 1 }, conf => ['fsync = off']);
my $tmp = PostgreSQL::Test::Utils::tempdir();
$source->sql('create role alice; create role "Bob B"; create role backup in role pg_read_all_data; create database app; create database old');
$target->sql('create role "Bob B"; create role backup; create role alice');
define_queues($source, 'app');
define_queues($source, 'old', '1.0');
my $expected = definitions_of($source, 'app');
my $place = qr/database "app" of the PostgreSQL \d+ cluster on port ${\ $source->port }, with system identifier ${\ $source->sql('select system_identifier from pg_control_system()') }/;

# Dumps a database of the source, and restores it into a new one of the target.
sub restore
{
	my ($from, $to, @options) = @_;

	system_or_bail('pg_dump', '-f', "$tmp/$to", WITHOUT_MESSAGES, @options, $source->connstr($from));
	$target->sql("create database $to");
	return $target->safe_psql($to, slurp_file("$tmp/$to"));
}

$source->safe_psql('app', 'revoke execute on all functions in schema public from public');
restore('app', 'restored', '--role=backup');
is(definitions_of($target, 'restored'), $expected, 'a role that may call no function dumps all definitions');
like(moved_check($target, 'restored'), qr/^warning\|3 queues .*$place.*queue_import/, 'the check says where the messages are');
like(complaints($target, 'restored', q{select queue_push('mail', '6')}), qr/WARNING:  queue "mail" was moved here without its messages.*$place.*HINT:.*queue_import/s,
	'so does the first use');
is(complaints($target, 'restored', q{select queue_push('mail', '7')}), '', 'the second is quiet');
like(moved_check($target, 'restored'), qr/^warning\|3 queues/, 'but the check is not');
$target->sql('create database clone template restored');
is(complaints($target, 'clone', q{select queue_push('implicit', '1')}), '', 'a clone of it is quiet');

$source->safe_psql('app', "\\copy (select * from queue_export('mail')) to '$tmp/mail'");
$target->safe_psql('restored', "create table incoming of qlog_export_row;\n\\copy incoming from '$tmp/mail'
	select queue_import('mail', m, null) from incoming m order by ordinal");
is($target->safe_psql('restored', q{select string_agg(payload::text, '') from queue_peek('mail')}), '6712345', 'the messages can be brought after that use');
is($target->safe_psql('restored', 'select qlog_finish_move()'), 3, 'the move is finished');
like(moved_check($target, 'restored'), qr/^ok/, 'and the check is content');
is(complaints($target, 'restored', q{select queue_push('topic', '1')}), '', 'as is the first use of another queue');

restore('old', 'from_old');
is(definitions_of($target, 'from_old'), $expected, 'a dump of version 1.0 is restored');
rows_match_ok($target, 'from_old', 'and stored');
like(moved_check($target, 'from_old'), qr/^warning\|3 queues/, 'with a warning');

# A restore with disabled triggers leaves rows, which the first use turns into queues.
$target->sql('create database untriggered');
$target->safe_psql('untriggered', 'create extension qlog');
system_or_bail('pg_dump', '-f', "$tmp/data", '--data-only', '--disable-triggers', WITHOUT_MESSAGES, $source->connstr('app'));
$target->safe_psql('untriggered', slurp_file("$tmp/data"));
like(complaints($target, 'untriggered', q{select queue_push('mail', '1')}), qr/without its messages.*$place/s, 'without triggers, the first use warns too');
is(definitions_of($target, 'untriggered'), $expected, 'and the definitions are there');

# As pgcopydb does it.
my $from = $source->safe_psql('app', q{select extconfig[1]::regclass || ' ' || extcondition[1] from pg_extension where extname = 'qlog'});
foreach my $format ('text', 'binary')
{
	$target->sql("create database in_$format");
	$source->safe_psql('app', "copy (select * from $from) to '$tmp/$format' (format $format)");
	$target->safe_psql("in_$format", "create extension qlog; copy qlog_dumped_queues from '$tmp/$format' (format $format)");
	is(definitions_of($target, "in_$format"), $expected, "SELECT * from the configuration table is copied as $format");
}

# Logical replication.
restore('app', 'subscriber', '--schema-only');
$source->safe_psql('app', 'create publication everything for all tables');
$target->safe_psql('subscriber', "create subscription s connection '${\ $source->connstr } dbname=app' publication everything");
$target->poll_query_until('subscriber', q{select bool_and(srsubstate = 'r') from pg_subscription_rel}) or die 'no synchronization';
is(definitions_of($target, 'subscriber'), $expected, 'a subscriber gets the definitions');
$source->safe_psql('app', q{select queue_push('late', '1'); select queue_subscribe('late', 'g'); select queue_set('late', 'ordered', 'on');
	select queue_unsubscribe('mail', 'audit', force => true), queue_revoke('mail', 'public', 'pop'), queue_resume('topic')});
$source->wait_for_catchup('s');
is(definitions_of($target, 'subscriber'), definitions_of($source, 'app'), 'and later queues and changes');
like(moved_check($target, 'subscriber'), qr/^warning\|4 queues .*$place/, 'the check says where the messages are');
like(complaints($target, 'subscriber', q{select queue_push('late', '2')}), qr/without its messages.*$place/s, 'so does the first use');
$source->safe_psql('app', q{select queue_pause('late', 'both'); select queue_drop('late'); truncate qlog_dumped_queues});
$source->wait_for_catchup('s');
is($target->safe_psql('subscriber', q{select paused, depth from qlog_queues join qlog_stat_queues using (queue) where queue = 'late'}), '|1',
	'once it is used, the publisher can neither change nor drop a queue');
rows_match_ok($target, 'subscriber', 'the rows of the subscriber are its own');
$target->stop;
$source->stop;
done_testing();
