# A virtual generated column reaches triggers and foreign tables as NULL, so a trigger computes its key, and a foreign table refuses it.
# A trigger that has one already goes on working, also after a restore.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogNode;
use Test::More;

my $node = QlogNode->started('main', conf => ['fsync = off']);

plan skip_all => 'this PostgreSQL has no virtual columns' if $node->sql('show server_version_num') < 180000;

sub trigger_on
{
	my ($table) = @_;

	return "create trigger publish after insert or update or delete on public.$table for each row
		execute function public.queue_push_row('$table', 'domain')";
}

foreach my $kind (qw(virtual stored))
{
	$node->sql("create table users_$kind (email text, domain text generated always as (split_part(email, '\@', 2)) $kind);
		create foreign table load_$kind (payload json, dedup_id text generated always as (payload ->> 'id') $kind)
		server queue_copy options (queue 'load_$kind')");
}

foreach my $table (qw(users_virtual users_stored))
{
	$node->sql(trigger_on($table));
	$node->sql("insert into $table values ('ann\@a.org'), (null); update $table set email = 'ann\@b.org' where email is not null;
		delete from $table where email is not null");
	is($node->sql("select payload->>'op', partition from qlog_messages where queue = '$table' order by 1, 2"),
		"DELETE|b.org\nINSERT|\nINSERT|a.org\nUPDATE|b.org", "each change of $table has its key");
}

my $twice = q{values ('{"id": 1}'), ('{"id": 1}')};
is($node->sqlstate("insert into load_virtual $twice"), '42P16', 'a virtual dedup id is refused');
$node->sql("insert into load_stored $twice");
is($node->sql(q{select queue, count(*) from qlog_messages where queue like 'load%' group by 1}),
	'load_stored|1', 'a stored one deduplicates');

$node->sql('delete from qlog_messages; create database restored');

my $dump = PostgreSQL::Test::Utils::tempdir() . '/dump.sql';
system_or_bail('pg_dump', '-f', $dump, $node->connstr('postgres'));
$node->safe_psql('restored', slurp_file($dump));
foreach my $database (qw(postgres restored))
{
	is( $node->safe_psql(
			$database, q{alter table users_virtual add note text; insert into users_virtual values ('bob@example.org');
			select partition from queue_pop('users_virtual')}),
		'example.org', "the trigger pushes with the key in the database $database");
}
$node->stop;

done_testing();
