# One of the example workers of doc/clients, with a database of its own.
#
# The program is the example's file, whose handler is wrapped. After the insert, the word "trouble" of a payload makes it misbehave:
#
#   crash   ends the process at once
#   hang    never returns, and ignores what errors and interrupts it can
#   reject  fails with QL005, and with a text that PostgreSQL would refuse
#   commit  sends its own COMMIT
#   undo    rolls back, and returns as if it had succeeded
#   chain   does the same with ROLLBACK AND CHAIN, which begins another transaction
#   code    fails with a code that is no SQLSTATE
#   expire  meets a timeout of its own in a statement
#   tenant  leaves a search path without the schema of qlog
#   idle    in Go and Ruby, leaves its transaction idle until the server ends the session
#   partly  in Ruby, writes further rows in blocks that it rolls back
#   nested  in Ruby, survives one deadlock in a nested transaction; in PHP, fails after a savepoint named "job"
#   wrap    wraps an error of the insert in one that does not repeat its text
#
# A trigger logs each run of a job, keeps the job in its statement while the table "held" lists it, and raises planned conflicts.
# It also pushes to the queue "onward", if that exists.

package QlogExample;

use strict;
use warnings;

use File::Spec;
use POSIX 'WNOHANG';
use PostgreSQL::Test::Utils;
use QlogWire;

my $dir = File::Spec->rel2abs(PostgreSQL::Test::Utils::tempdir);
my $jars = join ':', map {"/usr/share/java/$_.jar"} qw(postgresql HikariCP slf4j-api slf4j-nop);
my %running;

END { kill 'KILL', keys %running; }

my %file = (java => 'Worker.java', go => 'worker.go', ruby => 'worker.rb', php => 'worker.php');

# Each of these goes before the example's handler, which is renamed to "insert".
my %wrapper = (java => <<'JAVA', go => <<'GO', ruby => <<'RUBY', php => <<'PHP');
static void handle(Connection db, Job job) throws Exception {
    try {
        insert(db, job);
    } catch (SQLException error) {
        if (job.payload().contains("wrap")) throw new RuntimeException("no payment", error);
        throw error;
    }
    if (job.payload().contains("crash")) Runtime.getRuntime().halt(9);
    if (job.payload().contains("commit")) db.commit();
    if (job.payload().contains("undo")) db.rollback();
    if (job.payload().contains("tenant")) db.setSchema("public");
    if (job.payload().contains("chain")) query(db, "ROLLBACK AND CHAIN");
    if (job.payload().contains("code")) throw new SQLException("odd", "42s02x");
    if (job.payload().contains("expire")) {
        try (var statement = db.createStatement()) {
            statement.setQueryTimeout(1);
            statement.execute("SELECT pg_sleep(600)");
        }
    }
    if (job.payload().contains("reject")) throw new RuntimeException(new SQLException("never \0\ud800", "QL005"));
    while (job.payload().contains("hang")) {
        try { Thread.sleep(1000); } catch (InterruptedException ignored) {}
    }
}
JAVA
type wrapper struct{ error }

func (wrapper) Error() string   { return "no payment" }
func (w wrapper) Unwrap() error { return w.error }

func handle(ctx context.Context, tx *sql.Tx, j job) error {
	err := insert(ctx, tx, j)
	switch payload := string(j.payload); {
	case strings.Contains(payload, "wrap") && err != nil:
		return wrapper{err}
	case strings.Contains(payload, "crash"):
		os.Exit(9)
	case strings.Contains(payload, "idle"):
		for nap := time.Second / 2; err == nil; nap *= 2 {
			time.Sleep(nap)
			_, err = tx.Exec("SELECT 1")
		}
	case strings.Contains(payload, "commit"):
		return tx.Commit()
	case strings.Contains(payload, "undo"):
		_, err = tx.Exec("ROLLBACK")
	case strings.Contains(payload, "tenant"):
		_, err = tx.Exec("SET LOCAL search_path = public")
	case strings.Contains(payload, "chain"):
		_, err = tx.Exec("ROLLBACK AND CHAIN")
	case strings.Contains(payload, "code"):
		return &pq.Error{Code: "ql005", Message: "odd"}
	case strings.Contains(payload, "expire"):
		short, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		_, err = tx.ExecContext(short, "SELECT pg_sleep(600)")
	case strings.Contains(payload, "reject"):
		return fmt.Errorf("wrapped: %w", &pq.Error{Code: "QL005", Message: "never \x00\xff"})
	case strings.Contains(payload, "hang"):
		time.Sleep(time.Hour)
	}
	return err
}
GO
Never = Class.new(StandardError) { def sqlstate = 'QL005' }
def survive_deadlock
  @has_met_deadlock = true
  ActiveRecord::Base.transaction(requires_new: true) { query("DO 'BEGIN RAISE deadlock_detected; END'") }
rescue ActiveRecord::Deadlocked
  nil
end

class Payment < ActiveRecord::Base
  self.table_name = 'payment'
  self.primary_key = 'id'
  before_save { Payment.create!(id: 102, amount: 1) && throw(:abort) if id == 101 }
  after_commit { warn "committed #{id} at depth #{Payment.connection.open_transactions}" }
  after_commit { Payment.connection.execute('SET app.tenant = ann') if id == 103 }
end

# As outside a job, the rollback of a block that has joined another undoes nothing. So only 103 stays.
def roll_back_partly
  Payment.transaction { Payment.create!(id: 100, amount: 1) && raise(ActiveRecord::Rollback) }
  Payment.create(id: 101, amount: 1)
  Payment.transaction { Payment.transaction { Payment.create!(id: 103, amount: 1) && raise(ActiveRecord::Rollback) } }
end

def handle(job)
  raise 'the tenant of another job' if query("SELECT current_setting('app.tenant', true)") == ['ann']

  roll_back_partly if job.payload.include?('partly')
  survive_deadlock if job.payload.include?('nested') && !@has_met_deadlock
  insert(job)
  1.step { |n| sleep(n / 2.0) && query('SELECT 1') } if job.payload.include?('idle')
  exit!(9) if job.payload.include?('crash')
  query('COMMIT') if job.payload.include?('commit')
  ActiveRecord::Base.connection.rollback_db_transaction if job.payload.include?('undo')
  query('SET search_path = public') if job.payload.include?('tenant')
  query('ROLLBACK AND CHAIN') if job.payload.include?('chain')
  raise Class.new(Exception) { def sqlstate = 'ql005' }, 'odd' if job.payload.include?('code')
  query('SET LOCAL statement_timeout = 1000; SELECT pg_sleep(600)') if job.payload.include?('expire')
  raise Never, "never \0\xff" if job.payload.include?('reject')
  (sleep rescue nil) while job.payload.include?('hang')
rescue ActiveRecord::StatementInvalid
  job.payload.include?('wrap') ? raise('no payment') : raise
end
RUBY
function handle(PDO $db, object $job): void
{
    try {
        insert($db, $job);
    } catch (PDOException $error) {
        throw str_contains($job->payload, 'wrap') ? new RuntimeException('no payment', previous: $error) : $error;
    }
    if (str_contains($job->payload, 'crash')) posix_kill(getmypid(), SIGKILL);
    if (str_contains($job->payload, 'commit')) $db->exec('COMMIT');
    if (str_contains($job->payload, 'undo')) {
        try {
            $db->rollBack();
            insert($db, $job);
        } catch (Exception) {
        }
    }
    if (str_contains($job->payload, 'nested')) {
        $db->exec('SAVEPOINT job');
        throw failure('QL005', 'never');
    }
    if (str_contains($job->payload, 'tenant')) $db->exec('SET LOCAL search_path = public');
    if (str_contains($job->payload, 'chain')) $db->exec('ROLLBACK AND CHAIN');
    if (str_contains($job->payload, 'code')) throw failure('ql005', 'odd');
    if (str_contains($job->payload, 'expire')) $db->exec('SET LOCAL statement_timeout = 1000; SELECT pg_sleep(600)');
    if (str_contains($job->payload, 'reject')) throw failure('QL005', "never \xff\0");
    while (str_contains($job->payload, 'hang')) sleep(1);
}
PHP

my $triggers = q{
	create table held (id int);
	create table conflicting (id int, times int);
	create sequence conflicts;
	create function interfere() returns trigger language plpgsql as $$
	begin
		raise log 'run of job %', new.id;
		while exists (select from held where id = new.id) loop
			perform pg_sleep(0.05);
		end loop;
		if exists (select from conflicting where id = new.id and (times is null or nextval('conflicts') <= times)) then
			raise serialization_failure using message = 'planned conflict';
		end if;
		perform queue_push(queue, '1') from qlog_queues where queue = 'onward';
		return new;
	end $$;
	create trigger interfere before insert on payment for each row execute function interfere()};

# Writes and compiles the program, and returns its command.
sub _build
{
	my ($class, $language) = @_;
	my $code = slurp_file("$ENV{TEST_INPUTS}/doc/clients/$language/$file{$language}");
	my $path = "$dir/$file{$language}";

	$code =~ s/^( *(?:static void|func|def|function)) handle\(/$wrapper{$language}$1 insert(/m or die "$path has no handler";
	append_to_file($path, $code);
	if ($language eq 'java')
	{
		system_or_bail('javac', '-J-XX:TieredStopAtLevel=1', '-cp', $jars, $path);
		return [ qw(java -XX:TieredStopAtLevel=1 -XX:+UseSerialGC -XX:-UsePerfData -cp), "$jars:$dir", 'Worker' ];
	}
	if ($language eq 'go')
	{
		local @ENV{qw(GO111MODULE GOPATH GOCACHE)} = ('off', '/usr/share/gocode', "$dir/cache");
		system_or_bail('go', 'build', '-o', "$dir/worker", $path);
		return ["$dir/worker"];
	}
	return [ $language eq 'ruby' && $ENV{QLOG_RUBY} || $language, $path ];
}

# The database is installed as the README says, and belongs to the ordinary role "app".
sub new
{
	my ($class, $node, $language) = @_;
	my $self = bless { node => $node, name => $language, command => $class->_build($language) }, $class;

	$node->sql("create database $language owner app");
	$node->safe_psql($language, "create extension qlog_own_schema cascade; alter database $language set search_path = public, qlog");
	$node->safe_psql($language, 'set role app;' . slurp_file("$ENV{TEST_INPUTS}/doc/clients/schema.sql") . $triggers);
	$self->{output} = $node->logfile =~ s/\.log$/_$language.log/r;
	append_to_file($self->{output}, '');
	$self->reconnect;
	return $self;
}

sub name { return $_[0]{name}; }
sub queue { return 'payments'; }

# Puts words before the command.
sub run_under { return unshift @{ $_[0]{command} }, @_[ 1 .. $#_ ]; }

# ------------------------------------------------------------------------------------------------
# The process
# ------------------------------------------------------------------------------------------------

# start(VARIABLE => VALUE, ...): JDBC_OPTIONS is added to the URL.
sub start
{
	my ($self, %settings) = @_;
	my %env = (PGHOST => '127.0.0.1', PGPORT => $self->{node}->port, PGSSLMODE => 'disable',
		PGUSER => 'app', PGDATABASE => $self->{name}, JOB_TIMEOUT => 3600, JDBC_OPTIONS => '', %settings);

	$env{JDBC_URL} = "jdbc:postgresql://$env{PGHOST}:$env{PGPORT}/$env{PGDATABASE}?user=app$env{JDBC_OPTIONS}";
	$self->{pid} = fork // die "cannot fork: $!";
	if (!$self->{pid})
	{
		local @ENV{ keys %env } = values %env;
		open(STDOUT, '>>', $self->{output}) && open(STDERR, '>&', \*STDOUT) && exec @{ $self->{command} };
		POSIX::_exit(127);
	}
	$running{ $self->{pid} } = 1;
	$self->{starts}++;
	return;
}

sub is_alive
{
	my ($self) = @_;

	return 0 unless $self->{pid} && $running{ $self->{pid} };
	return 1 unless waitpid($self->{pid}, WNOHANG);
	$self->{status} = $?;
	delete $running{ $self->{pid} };
	return 0;
}

sub signal
{
	my ($self, $signal) = @_;

	return $self->is_alive && kill $signal, $self->{pid};
}

# Waits for the end of the process, and returns its status as in $?.
sub await_exit
{
	my ($self) = @_;

	$self->{node}->wait_until(sub { !$self->is_alive }, "the end of the $self->{name} worker");
	return $self->{status};
}

# ------------------------------------------------------------------------------------------------
# Its database
# ------------------------------------------------------------------------------------------------

sub reconnect { return $_[0]{db} = QlogWire->to($_[0]{node}, dbname => $_[0]{name}); }
sub value { return $_[0]{db}->value($_[1]); }

sub await
{
	my ($self, $condition) = @_;

	return $self->{node}->wait_until(sub { ($self->value("select $condition") // '') eq 't' }, "$self->{name}: $condition");
}

# The SQL for the number of the worker's sessions that meet a condition.
sub sessions
{
	my ($condition) = @_;

	return "(select count(*) from pg_stat_activity where usename = 'app' and datname = current_database() and $condition)";
}

# Kills the worker, empties the tables and the queue, and begins to count anew.
# A lease lasts an hour unless the test ends it, so nothing depends on the speed of the machine.
sub clear
{
	my ($self) = @_;

	$self->signal('KILL');
	$self->await_exit;
	$self->value(q{select count(pg_terminate_backend(pid)) from pg_stat_activity where usename = 'app' and datname = current_database()});
	$self->await(sessions('true') . ' = 0');
	$self->value(q{select count(queue_drop(queue)) from qlog_queues});
	$self->value(qq{set local role app; select queue_create('@{[ $self->queue ]}', '{"lease": "1 h", "retry_limit": 0}')});
	$self->value('truncate payment, held, conflicting');
	@$self{qw(starts log_mark output_mark)} = (0, -s $self->{node}->logfile, -s $self->{output} || 0);
	return;
}

sub set { return $_[0]->value("select queue_set('@{[ $_[0]->queue ]}', '$_[1]', '$_[2]')"); }
sub hold { return $_[0]->value("insert into held values ($_[1])"); }
sub let_go { return $_[0]->value('delete from held'); }
sub await_held { return $_[0]->await(sessions("wait_event = 'PgSleep'") . ' = 1'); }

# A job is an id, or "ID:TROUBLE". A negative id gives an amount that the table refuses.
sub push_jobs
{
	my ($self, @jobs) = @_;
	my @payloads = map { /^(-?\d+):?(\w*)$/ && qq{{"id": $1, "amount": $1, "trouble": "$2"}} } @jobs;

	return $self->value(q{select count(*) from queue_push_batch_json('payments', '[} . join(',', @payloads) . q{]')});
}

# After the death of a worker, this spares the wait for the end of its lease.
sub expire_leases
{
	my ($self) = @_;

	$self->await(sessions('true') . ' = 0');
	return $self->value("select count(queue_renew(lease_id, '1 ms')) from qlog_leases");
}

sub is_drained { return $_[0]->value("select ready + blocked + leased + delayed = 0 from qlog_stat_queues where queue = '@{[ $_[0]->queue ]}'") eq 't'; }
sub rows { return $_[0]->value(q{select coalesce(string_agg(id::text, ' ' order by id), '') from payment}); }
sub dead { return $_[0]->value(q{select coalesce(string_agg(payload->>'id', ' ' order by (payload->>'id')::int), '') from qlog_dead_letters}); }
sub reason { return $_[0]->value("select reason from qlog_dead_letters where payload->>'id' = '$_[1]'"); }

# ------------------------------------------------------------------------------------------------
# What it has done since clear(). The server's log_line_prefix must end with '%u@%d '.
# ------------------------------------------------------------------------------------------------

sub _logged
{
	my ($self, $pattern) = @_;

	return scalar(() = slurp_file($self->{node}->logfile, $self->{log_mark}) =~ / app\@$self->{name} LOG:  $pattern/g);
}

sub starts { return $_[0]{starts}; }
sub runs { return $_[0]->_logged(defined $_[1] ? qr/run of job $_[1]\n/ : qr/run of job/); }
sub renewals { return $_[0]->_logged(qr/.*queue_renew/); }
sub statements { return $_[0]->_logged(qr/statement|execute/); }
sub output { return slurp_file($_[0]{output}, $_[0]{output_mark}); }
sub retries { return scalar(() = $_[0]->output =~ /trying again/g); }

1;
