# The longer forms of the pushes are C functions. Each call and each REVOKE has the same effect as with their SQL bodies of 1.6.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogNode;
use Test::More;

my $node = QlogNode->started('main', extension => 0, conf => [ 'fsync = off', 'jit = off' ]);
my $key = q{'0190163d-8694-739b-aea5-966c26f8ad91'::uuid};

# For each form: its name, the type of its payload, and a value of that type.
my @forms = (
	(map { [ 'queue_push', $_, qq{'{"b": 1,  "a": 2}'::$_} ] } qw(qlog_json text json jsonb bytea)),
	[ 'queue_push_batch', 'qlog_json[]', q{'{1,2}'::text[]} ],
	[ 'queue_push_batch_bytea', 'bytea[]', q{'{a,b}'::bytea[]} ]);

# Returns the signatures of a longer form, of the function that it stands for, and of the form of 1.0.
sub signatures
{
	my ($name, $type) = @_;
	my $each = $name eq 'queue_push' ? '' : '[]';
	my $rest = "qlog_json$each, timestamptz, qlog_interval, qlog_interval";

	return ("$name(qlog_queue, $type, qlog_key$each, qlog_key$each, $rest, text)",
		"${name}_1_1(text, $type, text$each, text$each, $rest, text)", "$name(text, $type, text$each, text$each, $rest)");
}

# Returns calls that only a longer form takes.
sub calls
{
	my ($name, undef, $payload) = @_;
	my @arguments = $name eq 'queue_push'
	  ? ('7', "$key, 8::bigint", '1.50, null', q{'k  '::char(3), 9}, q{'"j"'::jsonb}, q{'{}'::jsonb}, 'null::int', q{7, ''}, q{7, headers => '[1]'},
		q{7, headers => 'x'}, q{7, delay => '1 h', ttl => '2 h'}, q{7, delay => '-1 h'}, q{7, 8, on_duplicate => 'error'})
	  : ('array[7, null]', "array[$key, $key], array[8, 9]", q{'["a", 1]'::jsonb}, 'array[7]', 'array[[7], [8]]', 'null::int[]',
		q{array[7, 7], headers => '{1,NULL}'}, q{array[7, 7], delay => '1 h'}, q{array[7, 7], array[8, 8], on_duplicate => 'error'});

	return ((map {"$name('q', $payload, $_)"} @arguments), (map {"$name('q', $payload, on_duplicate => $_)"} qw(null 'ignore' 'wrong')),
		"$name(null, $payload, on_duplicate => 'ignore')", "$name('q', nullif($payload\::text, $payload\::text)" . ($payload =~ s/.*'//r) . ", on_duplicate => 'ignore')",
		"$name('q'::name, $payload, on_duplicate => 'ignore')", "$name('', $payload, on_duplicate => 'ignore')");
}

# effect() makes a call twice as the role app, and undoes that. It returns the error, or the messages that the queue then has.
my $effect = q{
	create function effect(call text, before text default '') returns text language plpgsql as $$
	begin
		execute before;
		set local role app;
		execute 'select count(*) from ' || call;
		execute 'select ' || call;
		reset role;
		raise using message = (select string_agg(concat_ws('|', state, partition, payload, payload_bytes, headers, dedup_id), ' ' order by 1)
			from (select * from qlog_messages where queue = 'q' order by partition, dedup_id, payload::text, payload_bytes) m);
	exception when others then
		return sqlstate || ' ' || sqlerrm;
	end $$};

$node->sql('create role app');
my %version = (old => q{version '1.6'}, updated => q{version '1.6'}, fresh => '');
foreach my $database (sort keys %version)
{
	$node->sql("create database $database");
	$node->safe_psql($database, "create extension qlog $version{$database}; select queue_create('q'), queue_grant('q', 'app', 'push'); $effect");
}
$node->safe_psql('updated', 'alter extension qlog update');

my $languages = q{select string_agg(distinct lanname, ' ') from pg_proc join pg_language l on l.oid = prolang
	where proname like 'queue\_push%' and proargnames[1] = 'queue_name' and 'on_duplicate' = any (proargnames)};
is(join(' ', map { $node->safe_psql($_, $languages) } qw(old updated fresh)), 'sql c c', 'only 1.6 has bodies in SQL');

foreach my $form (@forms)
{
	my @calls = calls(@$form);
	my @revokes = map {"revoke execute on function $_ from public"} signatures(@$form);
	my $effects = join ';', (map {"select effect(\$\$$_\$\$)"} @calls), (map {"select effect(\$\$$calls[0]\$\$, '$_')"} @revokes),
	  map {"select effect(\$\$$calls[0]\$\$, '$_; " . (s/^revoke(.*)from public/grant$1to app/r) . "')"} @revokes;
	my @old = split /\n/, $node->safe_psql('old', $effects);

	like($old[0], qr/^P0001 \w+\|/, "@$form[0, 1]: the first call pushes");
	like($old[ @calls + $_ ], qr/^42501 permission denied for function $form->[0]/, "@$form[0, 1]: $revokes[$_] stops it") foreach 0 .. 2;
	is($old[ @calls + $_ ], $old[0], "@$form[0, 1]: a GRANT opens it again") foreach 3 .. 5;
	is_deeply([ split /\n/, $node->safe_psql($_, $effects) ], \@old, "@$form[0, 1]: $_ does the same as 1.6") foreach qw(updated fresh);
}

# A view on a longer form, and each REVOKE, from before the update.
$node->safe_psql('old', q{create view pushes as select queue_push('q', '5', 7)});
foreach my $form (@forms)
{
	my ($call) = calls(@$form);
	my $closed = join '', map {
		"begin; revoke execute on function $_ from public; alter extension qlog update; select left(effect(\$\$$call\$\$), 5); rollback;"
	} signatures(@$form);

	is($node->safe_psql('old', $closed), "42501\n42501\n42501", "@$form[0, 1]: the update opens nothing");
}
is($node->safe_psql('old', q{alter extension qlog update; select count(queue_push) from pushes; select partition, payload from queue_pop('q')}),
	"1\n7|5", 'a view keeps working');
$node->stop;

done_testing();
