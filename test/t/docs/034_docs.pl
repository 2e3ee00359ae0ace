# The code of doc/sql.md runs and gives what it says.
#
# A block of SQL is run by psql; each line that ends with "-- => text" stands for one line of its output,
# rows unaligned, in order. The blocks run as an ordinary role after the README's installation, each in a session of its own.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogNode;
use QlogPage;
use Test::More;

my $inputs = $ENV{TEST_INPUTS} or die 'TEST_INPUTS is not set';
my $node = QlogNode->started('main');

sub slurp_doc { return slurp_file("$inputs/$_[0]") }

# The options in the reference are those that there are, in the same order.
my ($hint) = ($node->psql('postgres', q{create extension if not exists qlog; select queue_create('q', '{"no such": 1}')}))[2]
	=~ /Valid options are: (.*)\./;
my @options = (slurp_doc('doc/reference/queues.md') =~ /^## Options\n(.*?)^#/ms)[0] =~ /^\| `(\w+)` \|.*$/mg;
is(join(', ', @options), $hint, 'doc/reference/queues.md has every option of a queue');

page_database($node, 'shop');
page_sql_ok($node, 'shop', 'doc/sql.md', 'app');
ok($node->poll_query_until('shop', 'table sale order by id', "1|t\n2|t"), 'one sale is invoiced by hand, and one by the handler');
$node->stop;
done_testing();
