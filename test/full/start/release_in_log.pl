# The server's log, qlog_check_setup() and the programs name the release with its patch number.
# qlog_version() stays the version of the extension.
# Needs: python3

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogNode;
use Test::More;

my ($release) = slurp_file("$ENV{TEST_INPUTS}/doc/changelog.md") =~ /^## (\S+)/m;
my $node = QlogNode->started('main');

$node->sql(q{select queue_create('q')});
is(join(' ', slurp_file($node->logfile) =~ /LOG: +qlog: starting release (\S+)$/mg), $release, 'the log names the newest release of the changelog');
is($node->sql('select qlog_version()'), $release =~ s/\.\d+$//r, 'qlog_version() has no patch number');
is($node->sql(q{select status, detail from qlog_check_setup() where name = 'release'}),
	"ok|The server runs qlog $release.", 'qlog_check_setup() names the release');
$node->stop;

foreach my $program (qw(qlog_load qlog_move qlog_report))
{
	command_like([ $program, '--version' ], qr/^$program \(qlog\) \Q$release\E$/, "$program names the release");
}
command_like([qw(qlog_dump --version)], qr/^qlog_dump \(qlog\) \Q$release\E, format version \d+$/,
	'qlog_dump names the release and the format');

done_testing();
