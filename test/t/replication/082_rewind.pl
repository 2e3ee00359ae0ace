# An old primary that went on alone, or died, is made to follow its successor with pg_rewind, which copies the successor's queues: from a server
# that runs, and from files of one that does not. Then it takes over again.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogLine;
use QlogNode;
use Test::More;

foreach my $how ('stopped', 'crashed')
{
	my $x = QlogLine::primary("x_$how");
	my $y = QlogLine::standby("y_$how", $x);

	QlogLine::joint($x, 1 .. 10);
	QlogLine::consume($x, 3);
	$x->wait_for_catchup($y, 'replay');
	$y->promote;

	# both are primaries for a while
	QlogLine::joint($x, 51 .. 60);
	$x->sql(q{select queue_push('o', '9')}) for 1 .. 10;
	QlogLine::joint($y, 101 .. 110);
	QlogLine::consume($y, 1);
	$how eq 'stopped' ? $x->stop : $x->kill9_everything;
	QlogLine::rewind($x, $y);
	QlogLine::joint($y, 111 .. 120);
	QlogLine::same($x, $y, "$how: rewound");
	$y->stop;
	$x->promote;
	QlogLine::agree($x, "$how: the old primary takes over again");
	QlogLine::joint($x, 201 .. 203);
	$x->kill9_everything;
	$x->start;
	QlogLine::agree($x, "$how: over a crash");
	$x->stop;
}

done_testing();
