# A pop reads ahead in a backlog with keys that is not in the page cache, and so serves later pops.
#
# Needs a disk

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogNode;
use Test::More;

QlogNode::plain_layout();

my ($KEYS, $EACH) = (500, 20);
my $node = QlogNode->started('main');

# Each message has a record of its own. Those of one key lie about 170 kB apart.
$node->sql(qq{set synchronous_commit = off; set qlog.compression_level = 0;
	do \$\$ begin for i in 0 .. $KEYS * $EACH - 1 loop
		perform queue_push('q', json_build_array(i, repeat('x', 250))::text, 'key' || i % $KEYS); commit; end loop; end \$\$;
	select qlog_checkpoint()});
my ($file) = glob $node->log_dir(1) . '/*.qlog';

sub cached_kb { return qx{fincore --bytes --noheadings --output RES $file} / 1024 }

system_or_bail('dd', "of=$file", qw(oflag=nocache conv=notrunc,fdatasync count=0 status=none));
plan skip_all => 'this file system keeps its files in memory' if cached_kb() > 500;
is($node->sql(q{select string_agg(payload->>0, ' ') from queue_pop('q', 100, partition => 'key7')}),
	join(' ', map { 7 + $KEYS * $_ } 0 .. $EACH - 1), 'a pop returns the messages of one key');
ok($node->wait_until(sub { cached_kb() >= 128 * ($EACH - 2) }, 'the chunks'), '... and has their surroundings read');
$node->stop;
done_testing();
