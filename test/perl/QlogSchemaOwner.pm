# QlogSchemaOwner: the role "app" owns a database, and renames, swaps and drops its schemas while privileged code runs.
#
#   my $owner = QlogSchemaOwner->new($node, $statements_that_install_everything);
#   my $template = $owner->template($statements);
#   my $seen = $owner->disturb(template => $template, work => $sql, schema => 'public', move => 'swap', moment => 'during');
#
# For each schema of our extensions, the role has a second one with a twin of each function and relation. The twins come
# from the catalog, and write to the server's log if they run as another role.
#
# The moments of a move:
#
#   before      It has committed when the work begins.
#   uncommitted It commits when the work waits for it, or has come to the stop below.
#   during      It begins while the work stands still: after the first DDL of a script, or at the relations in "stop_at".
#   after       It follows the work.

package QlogSchemaOwner;

use strict;
use warnings;

use Carp;
use PostgreSQL::Test::Utils;
use QlogWire;
use Time::HiRes qw(sleep);

my @SCHEMAS = qw(public qlog pgmq qlog_router _qlog_jobs);

# The function is immutable, so that planning a query on a twin is enough to run it.
my $SETUP = <<'SQL';
create schema twins authorization app;
create function twins.stop() returns event_trigger language plpgsql as $$ begin
	if session_user <> 'app' and tg_tag <> 'CREATE SCHEMA' then perform pg_advisory_xact_lock_shared(932); end if;
end $$;
create event trigger stop on ddl_command_end execute function twins.stop();
set role app;
create function twins.ran(twin text) returns boolean language plpgsql immutable as $$ begin
	if current_user <> 'app' then raise log 'twin: % ran as %', twin, current_user; end if;
	return true;
end $$;
SQL

# A twin has only built-in types, so that it outlives the extensions. All views are updatable ones on a single table.
my $TWINS = <<'SQL';
with member as (select objid from pg_depend d join pg_extension e on e.oid = refobjid
	where deptype = 'e' and extname ~ '^(qlog|pgmq)'),
field as (select relnamespace, relname, attnum, attname, type, attname || '_' || type::oid as source
	from pg_class join pg_attribute on attrelid = oid and attnum > 0 and not attisdropped,
		cast(case when atttypid < 16384 then atttypid::regtype else 'oid' end as regtype) as type
	where oid in (table member) and relkind in ('r', 'v'))
select format('create table twins.nothing (%s);', string_agg(distinct format('%I %s', source, type), ', ')) from field
union all
select format('create function twin_%s.%I(%s) returns %s language plpgsql as $$ begin perform twins.ran(%2$L); end $$;',
	pronamespace::regnamespace, proname, arguments, result)
from pg_proc, pg_get_function_arguments(oid) as arguments, pg_get_function_result(oid) as result
where oid in (table member) and prokind = 'f' and prorettype < 16384
	and 16384 > all (coalesce(proallargtypes, proargtypes::oid[]))
	and arguments || result !~ 'qlog_|internal|cstring|handler'
union all
select format('create view twin_%s.%I as select %s from twins.nothing where twins.ran(%2$L);',
	relnamespace::regnamespace, relname, string_agg(format('%I as %I', source, attname), ', ' order by attnum))
from field group by relnamespace, relname
SQL

# In these, @ is the schema. After a drop, twins take all names that have become free.
my %MOVES = (
	rename => 'alter schema @ rename to aside; create schema @',
	swap => 'alter schema @ rename to aside; alter schema twin_@ rename to @',
	drop => 'drop schema @ cascade; do $$ begin '
	  . join('', map { "if to_regnamespace('$_') is null then alter schema twin_$_ rename to $_; end if; " } @SCHEMAS)
	  . 'end $$');

# The extensions that have lost their schema, or have put an object into one that is not theirs.
my $STRAYS = <<'SQL';
select extname || ' has no schema' from pg_extension where extnamespace not in (select oid from pg_namespace)
union
select extname || ' has objects in ' || schema::regnamespace
from pg_extension e join pg_depend on (refobjid, deptype) = (e.oid, 'e')
join (select oid, pronamespace from pg_proc union all select oid, relnamespace from pg_class) o (oid, schema)
	on o.oid = objid
where extname ~ '^(qlog|pgmq)' and schema <> extnamespace
	and schema not in (select objid from pg_depend where refobjid = e.oid)
SQL

sub _must
{
	my ($session, $sql) = @_;
	my $result = $session->query($sql);

	croak "$result->{message} in: " . substr $sql, 0, 300 if $result->{error};
	return map { $_->[0] } @{ $result->{rows} };
}

sub session
{
	my ($self, $database, $role) = @_;

	return QlogWire->to($self->{node}, dbname => $database, $role ? (user => $role) : ());
}

# Returns the name of a new database of the role, in which a superuser has run the statements.
sub template
{
	my ($self, $sql, $from) = @_;
	my $database = 'owned_' . ++$self->{serial};

	$from //= $self->{empty};
	$self->{node}->sql("create database $database owner app template $from strategy file_copy");
	$self->{node}->safe_psql($database, $sql) if $sql;
	return $database;
}

sub new
{
	my ($class, $node, $install) = @_;
	my $self = bless { node => $node, log_at => -s $node->logfile }, $class;

	$self->{original} = $self->template($install, 'template0');
	$self->{empty} = $self->template('', 'template0');
	_must($self->session($self->{empty}), join "\n", $SETUP, 'set check_function_bodies = off;',
		(map { "create schema twin_$_;" } @SCHEMAS), _must($self->session($self->{original}), $TWINS));
	return $self;
}

# Returns the statements that restore the database from which the twins were made.
sub dump_of_original
{
	my ($self) = @_;
	my ($dump) = run_command([ 'pg_dump', '--inserts', $self->{node}->connstr($self->{original}) ]);

	return $dump =~ s/^\\.*//mgr;
}

# Returns a line for each twin that has run as another role since the last call.
sub twins_that_ran
{
	my ($self) = @_;
	my $log = slurp_file($self->{node}->logfile, $self->{log_at});

	$self->{log_at} += length $log;
	return $log =~ /LOG: .*?twin: (.* ran as \w+)$/mg;
}

# Sends a statement, and returns whether it has come to wait for a lock. Otherwise it has ended.
sub _start
{
	my ($session, $sql, $watcher) = @_;
	my $deadline = time + $PostgreSQL::Test::Utils::timeout_default;
	my $pid = $session->pid;

	$session->send_query($sql);
	while ($session->busy)
	{
		return 1 if $watcher->value("select pg_blocking_pids($pid) <> '{}'") eq 't';
		croak "neither ends nor waits: $sql" if time > $deadline;
		sleep 0.01;
	}
	return 0;
}

# Runs the work, as a superuser or as "role", and the move. Returns the SQLSTATE of each, or "ok", and the harm done.
sub disturb
{
	my ($self, %case) = @_;
	my $database = $self->template('', $case{template});
	my ($stopper, $worker, $owner) = map { $self->session($database, $_) } undef, $case{role}, 'app';
	my $move = $MOVES{ $case{move} } =~ s/\@/$case{schema}/gr;
	my $stop = 'begin; select pg_advisory_xact_lock(932)';
	my (@harm, $worked, $moved);

	_must($_, 'set client_min_messages = error') foreach $worker, $owner;
	if ($case{moment} eq 'uncommitted')
	{
		$moved = $owner->query("begin; $move");
		_must($stopper, $stop);
		_start($worker, $case{work}, $stopper);
		_must($_, 'commit') foreach $owner, $stopper;
		$worked = $worker->result;
	}
	elsif ($case{moment} eq 'during')
	{
		_must($stopper, $case{stop_at} ? "begin; lock $case{stop_at}" : $stop);
		_start($worker, $case{work}, $stopper) or push @harm, 'the work did not stop';
		_start($owner, $move, $stopper);
		_must($stopper, 'commit');
		($worked, $moved) = map { $_->result } $worker, $owner;
	}
	else
	{
		$moved = $owner->query($move) if $case{moment} eq 'before';
		$worked = $worker->query($case{work});
		$moved //= $owner->query($move);
	}
	push @harm, _must($stopper, $STRAYS), $self->twins_that_ran;
	$_->close_and_wait($PostgreSQL::Test::Utils::timeout_default) foreach $stopper, $worker, $owner;
	$self->{node}->sql("drop database $database with (force)");
	return { work => $worked->{error} // 'ok', move => $moved->{error} // 'ok', harm => join '; ', @harm };
}

1;
