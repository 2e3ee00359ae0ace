# The queries on the pages for operators run after the README's installation, and show the troubles that the pages describe.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogNode;
use QlogPage;
use QlogWire;
use Test::More;

# The section about damage shows the name of a log file.
QlogNode::plain_layout();

my $node = QlogNode->started('main', extension => 0, conf => [ 'fsync = off', 'qlog.scrub_interval = 0' ]);

sub as_app { return $node->safe_psql('shop', $_[0], extra_params => [qw(-U app)]) }

page_database($node, 'shop');
$node->sql('create role watcher login in role pg_monitor');

# The second of three messages is damaged, below the checkpoint.
as_app(qq{select qlog.queue_push('audit', '"$_"')}) foreach qw(first second third);
$node->safe_psql('shop', 'select qlog.qlog_checkpoint(true)');
my $file = $node->qlog_dir . '/qlog/q1/r00000001.qlog';
QlogNode::patch($file, index(slurp_file($file), 'second'), 'X');
page_sql_ok($node, 'shop', 'doc/operations/troubleshooting.md#a-queue-is-damaged');
is(as_app(q{select string_agg(payload::text, ' ') from qlog.queue_pop('audit', 10, auto_ack => true)}),
	'"first" "third"', 'after the steps of the page, the other messages are delivered');

# One partition waits for a lease, and another for a retry.
as_app(q{
	select qlog.queue_push('orders', '{}', p) from unnest('{ann,ann,ann,bob,bob}'::text[]) p;
	select qlog.queue_pop('orders', partition => 'ann', lease => '1 h');
	select qlog.queue_nack(lease_id, retry_after => '1 h') from qlog.queue_pop('orders', partition => 'bob')});
block_sql_ok($node, 'shop', $_, 'app') foreach grep { $_->{code} !~ /'audit'/ } page_blocks('doc/operations/troubleshooting.md', 'sql');
page_sql_ok($node, 'shop', 'doc/operations/monitoring.md', 'app');
is(as_app(q{select attempt from qlog.queue_pop('orders', partition => 'ann')}), 2, 'the remedy for a hung consumer counts an attempt');

# A worker takes the poison message again as soon as it has failed, and must not get ahead of the page's statement.
as_app(q{
	select qlog.queue_drop('orders'); select qlog.queue_create('orders', '{"retry_limit": -1}');
	select qlog.queue_push('orders', to_json(n), 'bob') from generate_series(1, 3) n});
my $worker = QlogWire->to($node, user => 'app', dbname => 'shop');
my ($script) = grep { /SET state = 'dead'/ } map { $_->{code} } page_blocks('doc/operations/troubleshooting.md', 'sql');
$worker->send_query(q{
	do $$ begin
		while (select depth from qlog_stat_queues where queue = 'orders') > 0 loop
			perform case payload::text when '1' then queue_fail(lease_id, reason => 'bad') else queue_ack(lease_id) end
			from queue_pop('orders', wait => '100 ms');
			commit;
			perform pg_sleep(0.002);
		end loop;
	end $$});
$node->poll_query_until('shop', q{select nacked > 3 from qlog.qlog_stat_queues where queue = 'orders'});
as_app(q{select queue_set('orders', 'dead_letters', 'false')});
like(QlogWire->to($node, user => 'app', dbname => 'shop')->query($script)->{message}, qr/cannot make a dead letter/,
	'the statement is refused if the message would not be kept');
as_app(q{select queue_reset('orders', 'dead_letters')});
as_app($script);
is($worker->result->{error}, undef, 'a running worker finishes the key');
is(as_app(q{select payload, reason, acked from qlog_dead_letters join qlog_stat_queues using (queue) where queue = 'orders'}),
	'1|bad|2', 'only the poison message is a dead letter');
page_sql_ok($node, 'shop', 'doc/operations/memory-and-disk.md', 'watcher');

page_sql_ok($node, 'shop', 'doc/operations/security.md#let-an-application-use-a-queue', 'app');
$node->safe_psql('shop', q{select queue_push('mail', '"hello"')}, extra_params => [qw(-U web)]);
is($node->safe_psql('shop', q{select payload, queue_ack(lease_id) from queue_pop('mail')}, extra_params => [qw(-U worker)]),
	'"hello"|1', "with the page's grants, one role pushes and the other consumes");

$node->append_conf('postgresql.conf', (page_blocks('doc/operations/going-live.md', 'ini'))[0]{code});
$node->restart;
page_sql_ok($node, 'shop', 'doc/operations/going-live.md', 'watcher');
is($node->safe_psql('shop', q{select status from qlog_check_setup() where name = 'worker_slots'}), 'ok', 'the settings for going live leave enough processes');
$node->stop;

done_testing();
