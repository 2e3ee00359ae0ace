# The examples of doc/howto/several-services.md give what they say, as an ordinary role after the README's installation.
# Needs: python3-psycopg
# Needs from npm: pg@8

use strict;
use warnings;

use IPC::Run ();
use PostgreSQL::Test::Utils;
use QlogNode;
use QlogPage;
use QlogWire;
use Test::More;

my $page = 'doc/howto/several-services.md';
my $inputs = $ENV{TEST_INPUTS};
my $node = QlogNode->started('main', extension => 0, conf => ['fsync = off']);
my $dir = PostgreSQL::Test::Utils::tempdir;
my %programs = (python => [qw(python3 -B -)], js => [qw(node --input-type=module)]);

mkdir "$dir/node_modules";
symlink "$inputs/doc/clients/node", "$dir/node_modules/qlog-pg" or die $!;

page_database($node, 'shop');
my @blocks = page_blocks($page, 'sql');
my $rename = pop @blocks;

# The group "billing" has one message left, which its workers finish before it is replaced.
block_sql_ok($node, 'shop', $_, 'app') foreach @blocks;
is($node->safe_psql('shop', q{select payload from queue_pop('orders', consumer_group => 'billing', auto_ack => true)}), '{"order": 2}', 'a resumed group gets what it has missed');
block_sql_ok($node, 'shop', $_, 'app') foreach example_block('replace_group.sql'), $rename, example_block('replies.sql');

my $db = QlogWire->to($node, dbname => 'shop', user => 'app');

is($db->query(q{select queue_push('orders', '3')})->{error}, '55000', 'after the rename, an old producer fails');
$db->value(q{select queue_push('sales', '3')});
is($db->value(q{select string_agg(consumer_group || ' ' || payload, ', ') from qlog_messages}), 'invoicing 3', 'the new group gets only the new message');

$db->value(q{select queue_push('unread', '1'), queue_push('unread', '2', delay => '1 day')});
$db->value(q{select queue_subscribe('unread', 'first', 'oldest'), queue_unsubscribe('unread', '', force => true)});
is($db->value(q{select string_agg(consumer_group || ' ' || payload, ', ' order by payload::text) from qlog_messages where queue = 'unread'}),
	'first 1, first 2', 'a group that nobody has read is replaced without loss');

foreach my $language (sort keys %programs)
{
	my ($block) = page_blocks($page, $language);

	page_database($node, $language);
	block_sql_ok($node, $language, (page_blocks($page, 'sql'))[0], 'app');

	local @ENV{qw(PGHOST PGPORT PGUSER PGDATABASE PYTHONPATH)} = ($node->host, $node->port, 'app', $language, "$inputs/doc/clients/python");
	IPC::Run::run([ 'timeout', $PostgreSQL::Test::Utils::timeout_default, @{ $programs{$language} } ],
		'<', \$block->{code}, '>', \my $output, '2>', \my $errors, init => sub { chdir $dir });
	is_deeply([ $?, $output ], [ 0, $block->{output} ], "$block->{place} prints what it says") or diag $errors;
	is($node->safe_psql($language, 'select group_options from qlog_queues'), '{"shipping": {"retry_limit": 3}}', "$language: only its group has the limit");
}
$node->stop;

done_testing();
