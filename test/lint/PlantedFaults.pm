# The faults that planted.pl plants, for each lint. All faults of one lint are planted together, in the current directory.
#
#   fault WORDS OF THE RULE, PATTERN OF ITS REPORT, sub { PLANT IT };
package PlantedFaults;

use strict;
use warnings;

use Exporter 'import';
use File::Basename 'dirname';
use File::Path 'make_path';

our @EXPORT = qw(%FAULTS);
our %FAULTS;
my $lint;

sub fault
{
	my ($rule, $reported, $plant) = @_;

	return push @{ $FAULTS{$lint} }, { rule => $rule, reported => $reported, plant => $plant };
}

# Replaces a file with what CODE makes of $_. A file that is not there begins empty.
sub edit
{
	my ($file, $code) = @_;
	local $_ = -e $file ? do { local (@ARGV, $/) = $file; <<>> } : '';
	my $before = $_;

	$code->();
	die "the planted fault does not change $file\n" if $_ eq $before;
	unlink $file;
	make_path(dirname($file));
	open(my $out, '>', $file) or die "$file: $!\n";
	print $out $_;
	return close $out;
}

sub append { my ($file, $text) = @_; return edit($file, sub { $_ .= "$text\n" }) }

sub add_function { my ($file, $name, @lines) = @_; return append($file, join "\n", 'void', "$name(void)", '{', (map { "\t$_" } @lines), '}') }

# A new C file in a room, with one function. The rule must name the file or the function.
sub c_fault
{
	my ($rule, $room, @lines) = @_;
	my $name = 'planted_' . @{ $FAULTS{$lint} // [] };

	return fault $rule, qr/\b$name\b/, sub { add_function("src/$room/$name.c", $name, @lines) };
}

# Lines at the end of a file. The rule must report the word "planted", unless a pattern is given.
sub text_fault
{
	my ($rule, $file, $text, $reported) = @_;

	return fault $rule, $reported // qr/planted/i, sub { append($file, $text) };
}

# The first statement of a function of src/pg.
sub begin_function
{
	my ($file, $name, $statement) = @_;

	return edit("src/pg/$file", sub { s/^($name\(.*?\n\{\n)/$1\t$statement\n/ms });
}

sub compile { return system($ENV{CC} || 'gcc', @_) == 0 || die "could not compile a planted fault\n" }

my ($version) = do { local @ARGV = 'qlog.control'; map { /^default_version = '(.*)'/ } <<>> };
my $script = "sql/qlog--$version.sql";

$lint = 'alerts.pl';
sub add_finding { my ($row) = @_; return edit('doc/reference/server.md', sub { s/^(\| code \| means \| alert \|\n.*\n)/$1$row\n/m }) }
text_fault 'gives each finding an alert', 'src/pg/health/planted.c', '.code = "planted"';
fault 'only findings that exist', qr/planted_gone/, sub { add_finding('| `planted_gone` | Text. | none for `info` |') };
fault 'is in alerts.yml', qr/QlogPlantedGone/, sub { add_finding('| `planted_a` | Text. | `QlogPlantedGone` |') };
fault 'selects those that the page lists', qr/planted_b/, sub { add_finding('| `planted_b` | Text. | `QlogPlanted` |') };
text_fault 'gives to another alert', 'src/monitoring/alerts.yml', qq{      - alert: QlogPlanted\n        expr: x{finding="paused"}\n        for: 1m};

$lint = 'budgets.pl';
text_fault 'manual has at most', 'doc/howto/planted.md', 'word ' x 66_001, qr/It has \d+/;

$lint = 'cited_tests.pl';
text_fault 'a page cites is there', 'doc/planted.md', "The test `$_` checks it.", qr/: $_$/m foreach qw(planted_test 998_planted);
text_fault 'bare number', 'doc/planted.md', 'Run the test 008.', qr/planted.md:\d+: 008/;

$lint = 'figures.pl';
text_fault 'lists each column', $script, 'CREATE VIEW planted AS SELECT * FROM qlog_queues();';
fault 'nothing else', qr/planted/, sub { edit('test/perl/QlogFigureColumns.pm', sub { s/^1;$/\$CHECKED{planted_gone} = [];\n1;/m }) };

$lint = 'formats.pl';
fault 'has a new version number', qr/effect planted/, sub { append($_, '1 00 effect planted') foreach glob 'test/stored/*.formats' };
fault 'a test opens the clusters', qr/0\.1/, sub { edit('test/releases/history.txt', sub { s/^/0.1 clusters tree\n/ }) };
text_fault 'has stored clusters', 'doc/changelog.md', '## 0.2.0', qr/0\.2\.0/;

$lint = 'hooks.pl';
c_fault 'lists each hook', 'pg/base', 'planted_hook = mine;';
text_fault 'each listed hook is installed', 'src/pg/module/README.md', '| `planted_gone_hook` | `base/times.c` | Observes. |';
fault 'order of the calls', qr/ProcessUtility_hook/, sub { edit('src/pg/module/README.md', sub { s/^(\| `ProcessUtility_hook.*\n)(.*\n)/$2$1/m }) };

$lint = 'house.pl';
c_fault 'is in a room', 'pg/nowhere';
text_fault 'includes name the room', 'src/pg/base/planted_near.c', '#include "times.h"';
text_fault 'only the rooms above', 'src/core/base/planted_include.c', '#include "pg/base/times.h"', qr/planted_include/;
c_fault 'only the rooms above', 'core/base', 'qlog_now();';
fault 'form a circle', qr/planted_a.c -> .*planted_b.c/, sub {
	add_function('src/pg/base/planted_a.c', 'planted_a', 'planted_b();');
	add_function('src/pg/base/planted_b.c', 'planted_b', 'planted_a();');
};
text_fault 'no room of pg has more', 'src/pg/log/planted_long.c', "\n" x 13_000, qr{pg/log};
c_fault 'changes a QcReturn', 'pg/base', 'QcReturn how = {0};';
c_fault 'has a README', 'pg/base';
fault 'no two functions have one name', qr/planted_twin/, sub { add_function('src/pg/pop/planted_twin.c', 'qlog_now') };
c_fault 'retired word', 'pg/base', 'int lane;';
text_fault 'a number of its own', 'test/full/commit/001_planted.pl', '1;';
text_fault 'helpers stand apart', 'test/unit/planted.c', '';
text_fault 'names a source file', 'doc/planted.md', 'See `planted_gone.c`.';
text_fault 'each struct has a comment', 'src/pg/base/planted_struct.h', "\nstruct Planted\n{\n};";

$lint = 'internals.pl';
sub add_internal { my ($row) = @_; return edit('src/pg/README.md', sub { s/^(?=\| `log\/rmgr\.c`)/$row\n/m }) }
fault 'names files that are there', qr/planted_gone/, sub { add_internal('| `base/planted_gone.c` | | Text. | text | `001_durable` |') };
fault 'symbols is used', qr/PlantedSymbol/, sub { add_internal('| `base/times.c` | `PlantedSymbol` | Text. | text | `001_durable` |') };
fault 'names tests that are there', qr/planted_test/, sub { add_internal('| `base/times.c` | | Text. | text | `planted_test` |') };
c_fault 'only the internals', 'pg/base', $_ foreach 'RmgrTable[0];', 'AfterTriggerFireDeferred();';

$lint = 'links.pl';
text_fault 'leads to a file', 'doc/sql.md', '[Text](planted_gone.md)';
text_fault 'is a heading', 'doc/sql.md', '[Text](concepts.md#planted)';
text_fault 'list each page', 'doc/howto/planted.md', '# Text';
text_fault 'relies on doc/internals', 'doc/sql.md', '[Text](internals/design.md)', qr{sql.md: internals/design};
text_fault 'a hint, an alert', 'src/pg/base/planted.c', '"See doc/sql.md#planted."';
text_fault 'meta-command', 'doc/sql.md', "```sql\nSELECT 1 AS planted \\gset\nSELECT 2;\n```";

$lint = 'packages.pl';
my ($python, $node) = ('src/clients/python/qlog_pg', 'src/clients/node/lib');
text_fault 'only the rooms above', "$python/time/planted_up.py", 'from ..run import popping', qr/planted_up.py/;
text_fault 'only the rooms above', "$node/time/planted_up.js", "require('../run/popping');", qr/planted_up.js/;
fault 'form no circle', qr/planted_a.js/, sub {
	append("$node/run/planted_a.js", "require('./planted_b');");
	append("$node/run/planted_b.js", "require('./planted_a');");
};
text_fault 'have each room', 'src/clients/README.md', '| `planted/` | text |';
text_fault 'do no I/O', "$python/rules/planted_io.py", 'import socket', qr/planted_io.py/;
text_fault 'do no I/O', "$node/rules/planted_io.js", 'Date.now();', qr/planted_io.js/;
text_fault 'columns', "$node/run/planted_wide.js", 'x' x 101;

$lint = 'privileged_sql.pl';
my $routine = 'CREATE FUNCTION planted() RETURNS int LANGUAGE plpgsql';
text_fault 'qualified type', 'src/jobs/planted.sql', "$routine AS \$\$ DECLARE a uuid; BEGIN END \$\$;";
text_fault 'sets the search path', 'src/jobs/planted.sql', "$routine SECURITY DEFINER AS \$\$ BEGIN END \$\$;";
text_fault 'no other extension', $script, "$routine SECURITY DEFINER AS \$\$ BEGIN END \$\$;";

$lint = 'released.pl';
text_fault 'its recorded checksum', 'sql/qlog--1.1--1.2.sql', '-- Text.', qr/qlog--1.1--1.2.sql/;
text_fault 'has each released script', 'sql/qlog_planted--0.1.sql', '-- Text.';
text_fault 'only the archives', 'test/stored/planted.tar.xz', 'text';

$lint = 'rules.pl';
c_fault 'core includes', 'core/base', '#include "postgres.h"';
fault 'says how it travels', qr/APPEND/, sub { edit('src/core/format/effect.h', sub { s/(QcAppend, )QC_WITH_PARTITION/$1QC_WITH_NOTHING/ }) };
c_fault 'store includes libc', 'store', '#include "postgres.h"';
c_fault 'programs of src/bin', 'bin', '#include "pg/base/times.h"';
c_fault 'includes lmdb.h', 'pg/base', '#include <lmdb.h>';
c_fault 'do not include workers', 'pg/sql', '#include "pg/worker/duty.h"';
c_fault 'tests PG_VERSION_NUM', 'pg/base', '#if PG_VERSION_NUM > 0';
c_fault 'maps statuses', 'pg/base', 'case QC_FULL:', 'return ERRCODE_DISK_FULL;';
c_fault 'blocking libc call', 'core/base', 'strcpy(a, b);';
c_fault 'no subtransaction', 'pg/base', 'BeginInternalSubTransaction(NULL);';
c_fault 'no SQL is run', 'pg/base', 'SPI_execute(text);';
c_fault 'no libc allocation', 'pg/base', 'malloc(1);';
c_fault 'files are opened', 'pg/base', 'open(path);';
c_fault 'not with elog', 'pg/sql', 'elog(ERROR, "text");';
c_fault 'end the process', 'core/base', 'abort();';
c_fault 'the state lock is taken', 'pg/base', 'LWLockAcquire(&qlog_shared->state_lock);';
c_fault 'comments are', 'pg/base', '// Text.';

# These two are in pieces, so that this file passes.
c_fault 'unfinished work', 'pg/base', '/* FIX' . 'ME */';
c_fault 'path of one machine', 'pg/base', '/* See /ho' . 'me/ann. */';
c_fault 'a spinlock is held', 'pg/base', 'SpinLockAcquire(lock);', 'palloc(1);', 'SpinLockRelease(lock);';
c_fault 'out of PG_TRY', 'pg/base', 'PG_TRY();', 'return;', 'PG_END_TRY();';
fault 'transaction raises no error', qr/planted_raise/, sub {
	add_function('src/pg/base/planted_raise.c', 'planted_raise', 'elog(ERROR, "text");');
	begin_function('commit/xact.c', 'xact_commit', 'planted_raise();');
};
fault 'transaction reads no catalog', qr/xact_abort: 'table_open/, sub { begin_function('commit/xact.c', 'xact_abort', 'table_open(1);') };
c_fault 'hooks of settings', 'pg/base', 'GUC_check_errdetail("text");', 'superuser();';
fault 'encoder of a small entry', qr/planted_encode/,
  sub { add_function('src/pg/base/planted_encode.c', 'planted_encode', 'entry.encode = planted_encode;', 'palloc(1);') };
c_fault 'no palloc in a critical', 'pg/base', 'palloc(1);', 'END_CRIT_SECTION();';
c_fault 'critical sections begin', 'pg/base', 'START_CRIT_SECTION();';
c_fault 'one that it has replaced', 'pg/base', 'planted_hook = mine;';
c_fault 'death of the postmaster', 'pg/base', 'WaitLatch(MyLatch, WL_LATCH_SET);';
c_fault 'uses a latch', 'pg/base', 'pg_usleep(1);', 'CHECK_FOR_INTERRUPTS();';
c_fault 'each wait has a name', 'pg/base', 'wait_for(PG_WAIT_EXTENSION);';
c_fault 'no thread, child', 'pg/base', $_ foreach 'pthread_create(thread);', 'fork();';
c_fault 'no socket', 'pg/base', 'PQconnectdb(text);';
c_fault 'no dynamic shared memory', 'pg/base', 'dsm_create(1);';
c_fault 'opens LMDB for writing', 'pg/base', 'qs_open(path, false, &store, &err);';
c_fault 'boots with the value', 'pg/base', 'DefineCustomIntVariable(name, &value, 1);';
text_fault 'one processor', 'Makefile', '# -march=native', qr/-march/;
text_fault 'adopt no object', $script, $_->[0], $_->[1]
  foreach [ 'CREATE OR REPLACE VIEW v;', qr/OR REPLACE/ ], [ 'CREATE TABLE IF NOT EXISTS t;', qr/IF NOT EXISTS/ ], [ ' DROP VIEW v CASCADE;', qr/CASCADE/ ];
text_fault 'with its argument types', $script, "$_;", qr/\Q$_\E'/
  foreach 'ON FUNCTION planted', 'ON ROUTINE f(int), planted', 'DROP PROCEDURE IF EXISTS s.planted', "'planted'::regproc";
text_fault 'only declares objects', $script, 'DO $$ BEGIN END $$;', qr/'DO '/;
c_fault 'no source file has more', 'pg/base', ('a;') x 900;
c_fault 'begins with a comment', 'pg/base';
c_fault 'no white space', 'pg/base', 'a; ';
text_fault 'is listed in REGRESS', 'sql/planted_input.sql', 'SELECT 1;';
fault 'each name in REGRESS', qr/queue_rename/, sub { unlink 'sql/queue_rename.sql' };
text_fault 'each regression input has', 'sql/planted_alone.sql', 'SELECT 1;', qr/planted_alone/;
text_fault 'each expected output has', 'expected/planted_output.out', 'text';
text_fault 'each isolation spec has', 'test/isolation/specs/planted_spec.spec', 'text';
text_fault 'isolation output has', 'test/isolation/expected/planted_output.out', 'text';
text_fault 'checkers.exempt has', 'test/lint/checkers.exempt', '# planted';
c_fault 'that a comment cites', 'core/base', "/* See doc/internals/protocol.md, $_. */" foreach 'Z99', 'G1 and Z99', 'G1 to Z99';
text_fault 'protocol.md names is there', 'doc/internals/protocol.md', 'Tests: tap `planted`';
c_fault 'no comment names a page', 'core/base', '/* See doc/planted.md. */';
c_fault 'that is raised stands', 'pg/base', 'errcode(ERRCODE_INVALID_XML_COMMENT);';
c_fault 'stands in its COMMENT', 'pg/sql', 'errcode(ERRCODE_DISK_FULL);';
text_fault 'of a COMMENT stands', $script, "COMMENT ON FUNCTION planted() IS 'Errors: 2200S.';";
text_fault 'top of the tree', 'planted.txt', 'text';

$lint = 'symbols.pl';
my @object = ('-c', 'src/core/base/planted.c', '-o', 'build/' . (($ENV{CC} // '') =~ /clang/ ? 'clang' : 'gcc') . '-debug/src/core/base/planted.o');
sub add_symbol { append('src/core/base/planted.c', @_); make_path(dirname($object[-1])); return compile(@object) }
fault 'symbols.allow lists', qr/needs planted_call/, sub { add_symbol('void planted_call(void); void qc_planted(void) { planted_call(); }') };
fault 'symbols.allow lists', qr/variable qc_planted_count/, sub { add_symbol('int qc_planted_count = 1;') };
fault 'begin with qc_', qr/planted_name/, sub { add_symbol('void planted_name(void) {}') };
fault 'does not show the core', qr/qc_planted/, sub { compile(qw(-shared -fPIC -o qlog.so src/core/base/planted.c)) };

1;
