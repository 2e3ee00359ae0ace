# A dump fails exactly if it would have something that its role may not read.

use strict;
use warnings;

use QlogExactDump;
use QlogNode;
use Test::More;

my $node = QlogNode->started('main', conf => ['fsync = off']);

$node->sql('create role app login; create role pay; alter database postgres owner to app; grant create on database postgres to pay');

sub as_pay { return $node->sql("set role pay; $_[0]") }
sub dump_as_app { return run_tool($node, qw(pg_dump -U app), @_, 'postgres') }

# Returns which of the secrets a dump has, or its error.
sub secrets
{
	my $dump = dump_as_app(@_);

	return $dump->{status} ? $dump->{errors} : join ' ', grep { $dump->{output} =~ /$_/ } qw(order_1 rent);
}

# Expects a dump to fail, and each way out that its hint names to work.
sub check_refusal
{
	my ($error, $secret) = @_;
	my $dump = dump_as_app();
	my ($excluded) = $dump->{errors} =~ /--exclude-table-data='(.*?)'/;

	like($dump->{errors}, qr/$error.*HINT: .*privilege pop.*pg_read_all_data/s, "$secret: the dump fails with a hint");
	ok($dump->{status} && $dump->{output} !~ /$secret/, "$secret: and shows nothing of it");
	is(secrets("--exclude-table-data=$excluded"), '', "$secret: it can be left out");
	$node->sql('grant pg_read_all_data to app');
	is(secrets(), $secret, "$secret: pg_read_all_data dumps it");
	$node->sql('revoke pg_read_all_data from app');
	as_pay(q{select queue_grant('payments', 'app', 'pop')});
	is(secrets(), $secret, "$secret: so does the privilege pop");
	as_pay(q{select queue_revoke('payments', 'app', 'pop')});
	return;
}

my $push = q{select queue_push('payments', '1', dedup_id => 'order_1');};
my $ack = q{select queue_pop('payments', auto_ack => true);};

as_pay("select queue_create('payments'); select queue_push('payments', '0'); $ack");
is(secrets(), '', 'a finished message without a dedup id fails no dump');
as_pay("$push delete from qlog_messages; begin; $push rollback");
is(secrets(), '', 'nor does a dedup id that is free again');

as_pay("$push $ack");
check_refusal(qr/may not read the dedup ids/, 'order_1');
as_pay(q{select queue_set('payments', 'dedup_window', '1 us')});
is(secrets(), '', 'a dedup id beyond its window fails no dump');

as_pay(q{select schedule_set('payments', 'rent', '@yearly')});
check_refusal(qr/permission denied to dump the schedules of queue "payments"/, 'rent');
is(secrets('--schema-only'), '', 'a dump without data needs no privilege');

like(run_tool($node, qw(psql -Xq postgres), \q{insert into qlog_dumped_work values ('{"omitted 2"}')})->{errors},
	qr/WARNING:  the dump lacks 2 schedules/, 'the restore of an older dump says what that lacks');
$node->stop;

done_testing();
