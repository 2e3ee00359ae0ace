# qlog_remove_files lists the files of qlog, and deletes them and nothing else once the library is gone.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogNode;
use Test::More;

my $site = PostgreSQL::Test::Utils::tempdir_short();
my $node = QlogNode->started('main', conf => [ "qlog.journal_directory = '$site/journal'", "qlog.checkpoint_directory = '$site/store'" ]);
my $dir = $node->qlog_dir;

sub preload
{
	$node->append_conf('postgresql.conf', "shared_preload_libraries = '$_[0]'");
	return $node->restart;
}

$node->sql(q{select queue_push('q', '1'); create table t as select 42 as n; create role plain});
is($node->sql('select path, bytes > 0, action from qlog_remove_files()'),
	join("\n", map { "$_|t|would be deleted" } "$site/journal", "$site/store", $dir), 'a dry run lists the three directories');
is($node->sqlstate('select qlog_remove_files(false, force => true)'), '55006', 'files in use are not deleted');
preload('');
is($node->sqlstate('select qlog_remove_files(false)'), '2BP01', 'nor are queues that were not dropped');
is($node->sqlstate(q{select qlog_remove_files(false, 'base', true)}), '55000', 'nor is another directory');
is($node->sqlstate('grant execute on function qlog_remove_files to plain; set role plain; select qlog_remove_files()'), '42501', 'it is for superusers');

# A copy names the sites of its original.
system_or_bail('cp', '-a', $dir, "$site/copy");
is($node->sql("select string_agg(left(action, 4), ' ') from qlog_remove_files(false, '$site/copy', true)"), 'kept kept dele', 'a copy is deleted without them');
preload('qlog');
is($node->sql(q{select payload from queue_peek('q')}), 1, 'the queue is unharmed');

$node->sql('drop extension qlog');
preload('');
append_to_file("$dir/notes.txt", 'mine');
symlink $node->data_dir . '/base', "$dir/snapshots/link" or die $!;
my ($declare) = slurp_file("$ENV{TEST_INPUTS}/doc/operations/remove.md") =~ /^(CREATE FUNCTION .*?;)/ms;
is($node->sql("$declare select action from pg_temp.qlog_remove_files(dry_run => false)"),
	"deleted\ndeleted\nkept: not a file of qlog\ndeleted", 'after DROP EXTENSION, the function of the manual deletes them');
is(join(' ', glob "$dir/* $site/*"), "$dir/notes.txt", 'only the foreign file is left');
$node->kill9_everything;
$node->start;
is($node->sql('select n from t'), 42, 'the server recovers without qlog');
$node->stop;
done_testing();
