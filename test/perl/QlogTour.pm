# QlogTour: uses all routines and views of qlog's extensions in one session, with real leases, flows, steps and events.
#
# The routines come from the catalog. Each call is qualified and has exactly the declared types, so whatever else is on
# the search path, the tour itself reaches the routine that it means.

package QlogTour;

use strict;
use warnings;

my $MEMBER = q{exists (select from pg_depend d join pg_extension e on e.oid = refobjid
	where (classid, objid, deptype) = (o.tableoid, o.oid, 'e') and extname ~ '^(qlog|pgmq)')};

# A routine without a SET clause comes first, so that a direct call is the first to compile it.
# The C functions that the role "app" may not call are tools for repairs, which no tour should run.
my $ROUTINES = qq{select o.oid, pronamespace::regnamespace, proname, prokind, lanname, pronargs - pronargdefaults,
		provariadic <> 0, proargtypes, array_to_string(proargnames[:pronargs], ' '),
		array_to_string(array(select typname from unnest(proargtypes::oid[]) with ordinality a (oid, n)
			join pg_type using (oid) order by n), ' ')
	from pg_proc o join pg_language l on l.oid = prolang
	where $MEMBER and has_function_privilege(o.oid, 'execute') and has_schema_privilege(pronamespace, 'usage')
		and (lanname <> 'c' or has_function_privilege('app', o.oid, 'execute')) and lanname <> 'internal'
		and not proargtypes::oid[] && '{internal,cstring}'::regtype[]::oid[]
	order by proconfig is not null, o.oid};

my $RELATIONS = qq{select oid::regclass from pg_class o
	where $MEMBER and relkind in ('r', 'v', 'f') and has_table_privilege(oid, 'select') order by 1};

my %VALUE_OF_NAME = (privilege => 'pop', group_name => '', step => 'sweep');
my %VALUE_OF_TYPE = (
	(map { $_ => '1' } qw(text name int4 int8 json jsonb bytea qlog_json qlog_key qlog_value)),
	(map { $_ => '{1}' } qw(_text _int4 _int8 _json _jsonb _bytea _qlog_json _qlog_key)),
	(map { $_ => '1 h' } qw(interval qlog_interval)),
	bool => 'f', timestamptz => '2100-01-01', regrole => 'app');

sub _rows
{
	my ($session, $sql) = @_;
	my $result = $session->query($sql);

	return @{ $result->{rows} } if @{ $result->{rows} };
	die 'nothing to use: ', $result->{message} // $sql;
}

# QlogTour->new(SESSION, QUEUE): the session must have only pg_catalog on its path now, and can change that afterwards.
sub new
{
	my ($class, $session, $queue) = @_;
	my $self = bless { session => $session, queue => $queue, errors => [] }, $class;

	foreach my $row (_rows($session, $ROUTINES))
	{
		my %routine;

		@routine{qw(oid schema name kind language required is_variadic oids names types)} = @$row;
		$_ = [ split ' ', $_ // '' ] foreach @routine{qw(oids names types)};
		push @{ $self->{routines} }, \%routine;
	}
	$self->{relations} = [ map { $_->[0] } _rows($session, $RELATIONS) ];
	return $self;
}

# The errors of the calls that must succeed.
sub errors { return @{ $_[0]{errors} } }

sub _value
{
	my ($self, $name, $type) = @_;

	return $self->{queue} if $name =~ /^queue(?:_name)?$/;
	return "{$self->{queue}}" if $name =~ /^queue(?:_name)?s$/;
	return $self->{qlog_id} // 1 if $name eq 'of_queue';
	return $self->{lease} if $name =~ /^lease/ && $type eq 'int8';
	return $self->{flow} if $name =~ /^flow(?:_id)?$/ && $type eq 'uuid';
	return $self->{id} if $type eq 'uuid' || $name eq 'message_id';
	return $self->{id} && "{$self->{id}}" if $type eq '_uuid' || $name eq 'message_ids';
	return $VALUE_OF_NAME{$name} // $VALUE_OF_TYPE{$type};
}

# Calls a routine with the given arguments, and with likely values for the others that it requires. It never waits.
sub _run
{
	my ($self, $routine, %given) = @_;
	my ($names, $count) = @$routine{qw(names required)};

	%given = (wait => 0, max_poll_seconds => 0, %given);
	$count = $_ + 1 foreach grep { exists $given{ $names->[$_] } } $count .. $#$names;

	my @values = map {
		my $name = $names->[$_] // '';
		my $is_needed = $_ < $routine->{required} || $name eq 'batch' || "$routine->{name} $name" eq 'queue_redrive message_ids';

		$given{$name} // ($is_needed ? $self->_value($name, $routine->{types}[$_]) : undef)
	} 0 .. $count - 1;
	my $list = join ', ', map { "\$$_" } 1 .. $count;

	$list =~ s/(?=\S+$)/variadic / if $routine->{is_variadic} eq 't';

	my $call = qq{$routine->{schema}."$routine->{name}"($list)};

	return $self->{session}->execute(($routine->{kind} eq 'p' ? 'call' : 'select * from') . " $call",
		[ @{ $routine->{oids} }[ 0 .. $count - 1 ] ], @values);
}

# Calls the oldest public routine of this name, which must succeed. Returns its first row.
sub _call
{
	my ($self, $name, %given) = @_;
	my ($routine) = sort { $a->{oid} <=> $b->{oid} }
	  grep { $_->{name} eq $name && $_->{schema} ne '_qlog_jobs' } @{ $self->{routines} };
	my $result = $self->_run($routine // die("no routine $name"), %given);

	push @{ $self->{errors} }, "$name: $result->{message}" if $result->{error};
	return @{ $result->{rows}[0] // [] };
}

sub _sql
{
	my ($self, $sql) = @_;
	my $result = $self->{session}->query($sql);

	push @{ $self->{errors} }, "$sql: $result->{message}" if $result->{error};
	return;
}

sub _pop
{
	my ($self, %given) = @_;

	@$self{qw(id lease)} = ($self->_call('queue_pop', %given))[ 0, 9 ];
	return;
}

# Loads a message with the id of the present job into a queue.
sub _load
{
	my ($self, $queue) = @_;

	return $self->_sql("create foreign table pg_temp.loaded (message_id pg_catalog.uuid, payload pg_catalog.json)
		server queue_copy options (queue '$queue');
		insert into pg_temp.loaded values ('@{[ $self->{id} // '' ]}', '1'); drop foreign table pg_temp.loaded");
}

sub create_queues
{
	my ($self) = @_;

	$self->_call('queue_create', queue => $_, options => '{"lease": "1 h"}')
	  foreach $self->{queue}, "$self->{queue}_after";
	return;
}

# Opens a flow with one member, and takes that job.
sub _start_job
{
	my ($self, %options) = @_;

	$self->_call('queue_purge');
	$self->_sql('begin');
	($self->{flow}) = $self->_call('flow_open', queue => "$self->{queue}_after");
	$self->_call('flow_set', %options) if %options;
	$self->_call('flow_push');
	$self->_sql('commit');
	return $self->_pop;
}

# Takes jobs and flows to each of their ends, with commits. Upkeep follows each.
# The role "app" must be able to push to the queue "theirs", and to do nothing else there.
sub run_jobs
{
	my ($self) = @_;
	my $after = "$self->{queue}_after";
	my $in_one_transaction = sub { $self->_sql('begin'); $self->_call($_) foreach @_; $self->_sql('commit') };
	my @lives = (
		sub {
			$self->_call($_) foreach qw(job_resume job_step job_records job_has_progressed job_report job_status);
			$self->_call('job_sleep', name => 'nap', delay => '-1 s');
			$self->_call('job_wait_for', name => 'go');
			$self->_call('job_suspend', name => 'go');
			$self->_call('job_send', name => 'go');
			$self->_pop;
			$self->_call('job_wait_for_any', events => '{left,right}');
			$self->_call('job_send', name => 'left');
			$self->_call('job_wait_for_any', events => '{left,right}');
			$self->_call('job_reset_attempts');
			$in_one_transaction->(qw(job_ack job_keep_steps));
		},
		sub {
			$self->_call($_) foreach qw(job_fail_step job_give_up job_upkeep queue_redrive);
			$self->_pop;
			$self->_call($_) foreach qw(job_records job_step);
			$in_one_transaction->(qw(job_ack job_forget_steps));
		},
		sub {
			$self->_call($_) foreach qw(job_step queue_reject);
			$self->_call('queue_redrive', to_queue => $after);
			$self->_call($_) foreach qw(job_upkeep flow_continue);
		},
		sub { $self->_call($_) foreach qw(flow_push job_step queue_reject job_restart flow_cancel) },
		sub { $self->_start_job(deadline => '2000-01-01') },
		sub {
			$self->_call('queue_rename', queue => $after, new_name => "${after}_renamed");
			$self->_call('queue_rename', queue => "${after}_renamed", new_name => $after);
		},
		sub { $self->_call('queue_reject'); $self->_call('queue_redrive', to_queue => 'theirs') },
		sub {
			$self->_call('queue_purge', queue => $after);
			$self->_call('job_step');
			$self->_sql('begin');
			$self->_call('queue_purge');
			$self->_load($after);
			$self->_sql('commit');
			$self->_pop(queue => $after);
			$self->_call('job_records');
		},
		sub {
			$self->_call($_) foreach qw(job_step queue_reject);
			$self->_call('queue_create', queue => "${after}_dropped");
			$self->_call('queue_redrive', to_queue => "${after}_dropped");
			$self->_pop(queue => "${after}_dropped");
			$self->_call('job_step', name => 'moved');
			$self->_call('queue_drop', queue => "${after}_dropped");
			$self->_load($after);
			$self->_call('queue_purge', queue => $after);
		},
		sub {
			$self->_call($_) foreach qw(job_step queue_purge);

			# These are the settings of a dump.
			$self->_sql("begin; set local check_function_bodies = off;
				select pg_catalog.set_config('search_path', '', true)");
			$self->_load($self->{queue});
			$self->_sql('commit');
		});

	# The first ack of a queue takes a way of its own.
	$self->_call('queue_push');
	$self->_pop;
	$self->_call('job_ack');
	foreach my $life (@lives)
	{
		$self->_start_job;
		$life->();
		$self->_call($_) foreach qw(job_upkeep job_history job_steps job_long_jobs flow_members);
	}

	# The internal routines take the queue by its id.
	my ($lookup) = grep { $_->{name} eq 'qlog_id_of' } @{ $self->{routines} };
	$self->{qlog_id} = $self->_run($lookup)->{rows}[0][0];
	return;
}

# Has PL/pgSQL compile each routine, without running it and without its SET clause.
sub validate_all
{
	my ($self) = @_;

	$self->{session}->execute('select pg_catalog.plpgsql_validator($1)', [26], $_->{oid})
	  foreach grep { $_->{language} eq 'plpgsql' } @{ $self->{routines} };
	return;
}

# call_all(PATTERN): calls each routine and reads each relation whose schema matches. A call may fail, and is rolled
# back unless it is that of a procedure. After run_jobs, a routine that takes a lease gets that of a new job.
sub call_all
{
	my ($self, $schemas) = @_;
	my $session = $self->{session};

	foreach my $routine (grep { $_->{schema} =~ $schemas } @{ $self->{routines} })
	{
		$self->_start_job if $self->{flow} && "@{ $routine->{names} }" =~ /^(?:\w+ )?lease/;
		$session->query('begin') if $routine->{kind} ne 'p';
		$self->_run($routine);
		$session->query('rollback');
	}
	$session->query("table $_") foreach grep { (/^(\w+)\./)[0] =~ $schemas } @{ $self->{relations} };
	return;
}

1;
