# Dumps with their messages: making them, editing their rows, restoring them, and comparing the result.

package QlogExactDump;

use strict;
use warnings;

use Exporter 'import';
use IPC::Run ();
use PostgreSQL::Test::Utils;
use QlogWire;

our @EXPORT = qw(run_tool session_of new_database fill_states contents_of rows_of copy_of begin_dump read_dump
  foreign_rows old_dump WITHOUT_MESSAGES);

use constant WITHOUT_MESSAGES => '--exclude-table-data=*.qlog_dumped_messages';

my @COLUMNS = qw(kind queue ordinal message_id partition state groups pushed_at deliver_at expires_at dedup_id headers
  payload payload_bytes details);

# Each element is one transaction. Together they leave messages in every state.
my @STATES = (
	q{select queue_create(name, '{"retry_delay": "1 h", "retry_limit": 1}')
	  from unnest('{mixed, purged, groupless, late, empty, full}'::text[]) as name},
	q{select queue_create('numbered', '{"numbered": true, "retry_limit": -1}')},
	q{select queue_create('unique', '{"dedup_until": "done"}'), queue_create('local', '{"replication": "none"}')},
	q{select queue_subscribe('mixed', 'audit'), queue_unsubscribe('groupless', ''), queue_grant('mixed', 'public', 'push')},
	q{select queue_push(name, format(E'{"n":  %s, "text": "\\\\t\u00e4"}', n)::json, case when n % 2 = 0 then 'key' || n % 6 end,
	                    'id' || n, '{"h": 1}', ttl => '9 h', delay => case when n % 10 = 0 then interval '2 h' end)
	  from unnest('{mixed, purged, groupless, late, full, unique, local}'::text[]) as name, generate_series(1, 30) as n
	  order by name, n},
	q{select queue_push('mixed', payload_bytes => '\x00ff'), queue_push('mixed', payload_bytes => '')},
	q{select queue_push('numbered', to_json(n)) from generate_series(1, 3) as n},
	q{select queue_nack(lease_id, retry_after => '3 h') from queue_pop('numbered')},
	q{select queue_pop('numbered', 2, auto_ack => true)},
	q{select queue_ack(lease_id, array[message_id]) from queue_pop('mixed', 7, 'audit', '')},
	q{select queue_nack(lease_id) from queue_pop('mixed', 1, 'audit', 'key2')},
	q{select queue_nack(lease_id) from queue_pop('mixed', 1, '', '')},
	q{select queue_reject(lease_id, array[message_id], 'it is "bad"') from queue_pop('mixed', 4, '', '')},
	q{select queue_redrive('mixed', batch => 1, only_group => true)},
	q{select queue_release(lease_id, delay => '5 h') from queue_pop('mixed', 1, '', 'key4')},
	q{delete from qlog_messages where queue = 'mixed' and dedup_id in ('id21', 'id20')},
	q{select queue_release(lease_id, delay => '5 h') from queue_pop('purged')},
	q{select queue_purge('purged')},
	q{select queue_subscribe('late', 'old', 'oldest'), queue_subscribe('late', 'new'), queue_subscribe('late', 'timed', now()::text)},
	q{select queue_push('late', '31')},
	q{select queue_set('full', 'max_bytes', '10'), queue_pause('full', 'both'), queue_rename('local', 'renamed')});

# Runs a client program against a server, with a reference to its input as the optional last argument.
# Returns a hash of its status, its output and its errors.
sub run_tool
{
	my ($node, @command) = @_;
	my $input = ref $command[-1] ? pop @command : \undef;
	my %result;

	local @ENV{qw(PGHOST PGPORT)} = ($node->host, $node->port);
	IPC::Run::run(\@command, '<', $input, '>', \$result{output}, '2>', \$result{errors});
	return { %result, status => $? >> 8 };
}

sub session_of
{
	my ($node, $database, $role) = @_;

	return QlogWire->new(host => $node->host, port => $node->port, dbname => $database, user => $role);
}

# Creates a database with the extension.
sub new_database
{
	my ($node, $name) = @_;

	$node->sql("create database $name");
	$node->safe_psql($name, 'create extension qlog');
	return $name;
}

sub fill_states
{
	my ($node, $database) = @_;

	return $node->safe_psql($database, join ";\n", @STATES);
}

# Returns the definitions and the messages as a list of lines, in the order of each partition.
sub contents_of
{
	my ($node, $database, $condition) = @_;

	$condition //= 'true';
	my $text = $node->safe_psql(
		$database, qq{
		select queue, options, privileges, consumer_groups, paused from qlog_dumped_queues where $condition order by queue;
		select queue, consumer_group, partition, message_id, state, attempt, pushed_at, expires_at, payload, payload_bytes,
		       headers, dedup_id, case when visible_at > now() then visible_at end, last_error
		from qlog_messages where $condition
		order by queue, consumer_group, partition, state = 'dead', "position", message_id});
	return [ split /\n/, $text ];
}

# Returns the rows of the messages in a plain dump, as hashes of values in the text of COPY.
sub rows_of
{
	my ($dump) = @_;
	my ($lines) = $dump =~ /^COPY (?:public|qlog)\.qlog_dumped_messages .*?\n(.*?)^\\\.$/ms or die "the dump has no table of messages\n";
	my @rows;

	foreach my $line (split /\n/, $lines)
	{
		my %row;

		@row{@COLUMNS} = split /\t/, $line;
		push @rows, \%row;
	}
	return @rows;
}

# Returns a script for psql that restores such rows.
sub copy_of
{
	my @lines = map { join "\t", @{$_}{@COLUMNS} } @_;

	return join "\n", 'COPY qlog_dumped_messages FROM stdin;', @lines, "\\.\n";
}

# Returns a session that has begun as pg_dump begins. With the name of a snapshot, it is a worker of pg_dump --jobs.
sub begin_dump
{
	my ($node, $database, %options) = @_;
	my $session = session_of($node, $database, $options{role});

	foreach my $statement (
		q{select pg_catalog.set_config('search_path', '', false)},
		'set synchronize_seqscans = off',
		'begin',
		'SET TRANSACTION ISOLATION LEVEL REPEATABLE READ, READ ONLY',
		$options{snapshot} ? "set transaction snapshot '$options{snapshot}'" : 'select 1')
	{
		my $result = $session->query($statement);

		die "$statement: $result->{message}\n" if $result->{error};
	}
	return $session;
}

# Reads the messages in such a session, through the filter of their table. Returns their number, or else the detail of the error.
sub read_dump
{
	my ($session) = @_;
	my $source = $session->query(
		q{select format('%s %s', id::regclass, filter) from pg_extension, unnest(extconfig, extcondition) as config (id, filter)
		  where extname = 'qlog' and id::regclass::text ~ 'qlog_dumped_messages'})->{rows}[0][0];
	my $result = $session->query("select count(*) filter (where kind = 'message') from (select * from $source) as dumped");

	return $result->{fields}{D} // $result->{message} // $result->{rows}[0][0];
}

# Releases up to 1.11 could dump messages through a table on the server queue_copy. Returns such a part of a dump, for psql.
sub foreign_rows
{
	my ($node, $database, $table) = @_;
	my $columns = $node->safe_psql($database,
		"select string_agg(quote_ident(attname), ', ' order by attnum) from pg_attribute
		 where attrelid = 'public.$table'::regclass and attnum > 0 and not attisdropped and attgenerated = ''");
	my $read = run_tool($node, qw(psql -Xq -d), $database, '-c', 'set row_security = off', '-c', "copy (select $columns from public.$table) to stdout");

	die $read->{errors} if $read->{status};
	return "SET check_function_bodies = false;\nSELECT pg_catalog.set_config('search_path', '', false);\n"
	  . "COPY public.$table ($columns) FROM stdin;\n$read->{output}\\.\n";
}

# Returns a whole plain dump that has the messages only in these foreign tables.
sub old_dump
{
	my ($node, $database, @tables) = @_;

	return join '', run_tool($node, 'pg_dump', WITHOUT_MESSAGES, $database)->{output},
	  map { foreign_rows($node, $database, $_) =~ s/\A.*\n.*\n//r } @tables;
}

1;
