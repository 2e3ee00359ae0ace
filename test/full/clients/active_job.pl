# The adapter for Active Job in an application of Rails (QlogRails): its features, and the troubles of the example workers.
# retry_limit is 0 unless a case raises it, so a good job that loses an attempt dies. Only a release run has the cases that start many workers.
# Needs: pgbouncer ruby ruby-pg ruby-railties ruby-activerecord ruby-activejob ruby-actionmailer
# Needs a disk

use strict;
use warnings;

use IPC::Run ();
use PostgreSQL::Test::Utils;
use QlogFailures;
use QlogNode;
use QlogPage;
use QlogRails;
use QlogWire;
use Test::More;

my $node = QlogNode->started('main', extension => 0, conf => ['fsync = off']);
my $app = QlogRails->new('app/jobs/script.rb' => <<~'JOB', 'app/mailers/greeting.rb' => <<~'MAILER');
	class Script < ActiveJob::Base
	  retry_on QlogAdapter::Interrupted, wait: 0 # as "retry_on Exception" would
	  retry_on IOError, wait: 0, attempts: 3
	  retry_on EncodingError, wait: 0, attempts: 1 do |job|
	    job.note('exhausted')
	  end
	  discard_on KeyError
	  try(:after_discard) { |job, error| job.note('discarded') if error.is_a?(QlogAdapter::Interrupted) }

	  def perform(name, code = '')
	    note(name)
	    eval(code)
	  end

	  def db = ActiveRecord::Base.connection
	  def note(name) = db.execute("INSERT INTO notes VALUES (#{db.quote(name)})")
	  def hold = db.execute("DO 'BEGIN WHILE EXISTS (TABLE held) LOOP PERFORM pg_sleep(0.05); END LOOP; END'")
	end
	JOB
	class Greeting < ActionMailer::Base
	  def hello(to) = mail(to: to, from: 'shop@example.com', body: 'hello')
	end
	MAILER
my ($db, $worker, $bouncer);

END { local $?; $_ && $_->kill_kill(grace => 1) foreach $worker, $bouncer; }

sub connect_as_app { return $db = QlogWire->to($node, dbname => 'shop', user => 'app') }
sub start { return $worker = $app->start('qlog:work', PGHOST => $node->host, PGPORT => $node->port, PGDATABASE => 'shop', PGUSER => 'app', @_) }
sub is_alive { $worker->reap_nb; return $worker->pumpable }
sub holds { return ($db->value("select $_[0]") // '') eq 't' }
sub reason { return $db->value("select reason from qlog_dead_letters where payload->'arguments'->>0 = '$_[0]'") }
sub await_held { return await("count(*) = $_[0] from pg_stat_activity where wait_event = 'PgSleep'") }

# Lets the leases of all jobs of a queue expire, so many times.
sub lose
{
	my ($queue, $jobs, $times) = @_;

	foreach (1 .. $times)
	{
		$db->value("select lease_id from queue_pop('$queue', wait => '1 h')") foreach 1 .. $jobs;
		$db->value("select count(queue_renew(lease_id, '1 ms')) from qlog_leases where queue = '$queue'");
		$node->wait_until(sub { holds("leased = 0 from qlog_stat_queues where queue = '$queue'") }, 'the leases to expire');
	}
	return;
}

sub await
{
	my ($condition) = @_;

	return $node->wait_until(sub { holds($condition) || (!is_alive() && die 'the worker has ended: ' . $app->output) }, $condition);
}

# Kills the worker and lets its leases expire, which no job may die of.
sub crash_ok
{
	my $own = $db->value('select pg_backend_pid()');

	$worker->signal('KILL');
	$worker->finish;
	$node->safe_psql('shop', "select pg_terminate_backend(pid, 60000) from pg_stat_activity where usename = 'app' and pid <> $own");
	$db->value("select count(queue_renew(lease_id, '1 ms')) from qlog_leases");
	$node->wait_until(sub { holds('sum(leased) = 0 from qlog_stat_queues') }, 'the leases to expire');
	return is($db->value('select sum(dead) from qlog_stat_queues'), 0, 'the crash makes no dead letter');
}

# Starts a guest that holds. Returns a function that lets a job named "last" come for its last attempt.
sub guest_and_last_attempt
{
	my ($queue) = @_;

	$db->value(qq{select queue_create('$queue-guest', '{"retry_delay": 0}'), queue_create('$queue', '{"retry_limit": 1, "retry_delay": 0}');
		select queue_push('$queue-guest', '{"job_class": "Script", "arguments": ["guest", "hold"]}'),
			queue_push('$queue', '{"job_class": "Script", "arguments": ["last"]}')});
	lose("$queue-guest", 1, 2);
	$db->value("select queue_nack(lease_id) from queue_pop('$queue')");
	$db->value("select queue_rename('$queue-guest', 'active_job.$queue-guest')");
	await_held(1);
	return sub { $db->value("select queue_rename('$queue', 'active_job.$queue')") };
}

sub stops_ok
{
	$worker->signal('TERM');
	return ok($worker->finish, 'SIGTERM ends the worker') || diag $app->output;
}

# The job notes its name, and then runs the code.
sub job
{
	my ($name, $code, $queue) = @_;

	$code //= '';
	$queue //= 'default';
	return $db->value(qq{select queue_push('active_job.$queue', json_build_object('job_class', 'Script', 'queue_name', '$queue',
		'exception_executions', '{}'::json, 'arguments', array['$name', \$ruby\$$code\$ruby\$]))});
}

# Once no job is left, the notes and the dead letters must be these.
sub ends_with
{
	my ($notes, $dead) = @_;
	my $count = () = $dead =~ /\S+/g;

	await(qq{count(*) >= @{[ scalar split ' ', $notes ]} from notes});
	await("count(*) = 0 from qlog_messages where state <> 'dead' and queue <> 'active_job.later'");
	await("count(*) >= $count from qlog_dead_letters");
	is($db->value(q{select string_agg(name, ' ' order by name) from notes}), $notes, 'the runs');
	return is($db->value(q{select coalesce(string_agg(name, ' ' order by name), '') from qlog_dead_letters, concat(payload->'arguments'->>0) name}),
		$dead, 'the dead letters') || diag $app->output;
}

sub case
{
	my ($name, $code) = @_;

	$db->value("delete from notes; insert into held default values; delete from qlog_messages; select queue_set('active_job.default', 'retry_limit', '0')");
	return subtest $name => $code;
}

page_database($node, 'shop');
connect_as_app();
$db->value(q{create table notes (name text collate "C"); create table held (); create sequence conflicts;
	select queue_create('active_job.default', '{"lease": "1 h"}')});

# The worker reads only the version's number.
my $version = $db->value("select extversion from pg_extension where extname = 'qlog'");
$node->safe_psql('shop', "update pg_extension set extversion = '2.0' where extname = 'qlog'");
ok(!start()->finish, 'the worker refuses an outdated extension');
like($app->output, qr/needs at least qlog 3\.0, but the database has qlog 2\.0; .* ALTER EXTENSION qlog UPDATE/, 'and names the command');
$node->safe_psql('shop', "update pg_extension set extversion = '$version' where extname = 'qlog'");

start(STOP_TIMEOUT => 1, PGCONNECT_TIMEOUT => 170);

case 'a job commits with its transaction, and runs outside one' => sub {
	job('a', q{
		raise 'in a transaction' if db.transaction_open?
		db.transaction { Script.perform_later('undone'); raise ActiveRecord::Rollback }
		db.transaction do
		  id = Script.perform_later("b'?\\\\", 'raise unless provider_job_id').provider_job_id
		  note db.select_value("SELECT state FROM qlog_messages WHERE message_id = '#{id}'")
		end
		db.transaction { db.execute('SET LOCAL search_path = public'); Script.set(queue: 'a "new", queue').perform_later('c') }});
	ends_with("a b'?\\ c uncommitted", '');
};

# The pool gives the next job the connection that came back last.
case "a job's SET does not reach later jobs, and only a SET costs the connection" => sub {
	my $look = q{note db.select_value("SELECT concat('tenant=', current_setting('app.tenant', true))")};
	my $run = sub { job('a', $_[0]); await("count(*) = 0 from qlog_messages where state <> 'dead'") };

	$run->(q{db.execute('SET app.tenant = ann')});
	$run->($look . q{; db.execute('SET app.tenant = bob'); raise KeyError});
	$run->($look . q{; $pid = db.select_value('SELECT pg_backend_pid()'); db.transaction { db.execute('SET LOCAL app.tenant = eve') }});
	$run->($look . q{; note 'kept' if $pid == db.select_value('SELECT pg_backend_pid()')});
	ends_with('a a a a kept tenant= tenant= tenant=', '');
};

case 'delays, bulk enqueueing and mailers' => sub {
	job('a', q{
		Script.set(wait: 0.2).perform_later('b')
		Script.set(wait_until: Time.utc(2100), queue: 'later').perform_later('never')
		jobs = %w[c d never].map { Script.new(_1) }
		jobs.last.queue_name = 'later'
		jobs.last.scheduled_at = Time.utc(2101)
		ActiveJob.respond_to?(:perform_all_later) ? ActiveJob.perform_all_later(jobs) : queue_adapter.enqueue_all(jobs)
		raise 'no ids' unless jobs.filter_map(&:provider_job_id).uniq.size == 3
		Greeting.hello('e@example.com').deliver_later
		sleep 0.05 while Greeting.deliveries.empty?
		note Greeting.deliveries.first.to.first});
	ends_with('a b c d e@example.com', '');
	is($db->value(q{select string_agg(to_char(visible_at at time zone 'UTC', 'YYYY-MM-DD'), ' ' order by visible_at) from qlog_messages}),
		'2100-01-01 2101-01-01', 'delayed jobs wait in the server');
};

case 'the smaller priority goes first, and a retry keeps it' => sub {
	$db->value(q{select queue_create('active_job.ranked', '{"concurrency_limit": 1}'), queue_pause('active_job.ranked', 'pop')});
	job('a', q{
		log = StringIO.new
		ActiveJob::Base.logger, logger = Logger.new(log), ActiveJob::Base.logger
		[1000, 1, nil, -500].each { Script.set(queue: 'ranked', priority: _1).perform_later("p#{_1}") }
		queue_adapter.enqueue_all([-2, 0].map { |n| Script.new("p#{n}").tap { _1.priority, _1.queue_name = n, 'ranked' } })
		ActiveJob::Base.logger = logger
		note "warnings=#{log.string.scan('a priority beyond').size}"
		Script.set(priority: 3).perform_later('b', %q{
		  raise IOError if executions < 2
		  note db.select_value("SELECT headers->>'qlog_priority' FROM qlog_messages WHERE message_id = '#{provider_job_id}'")})});
	await("count(*) = 1 from notes where name ~ '^warnings'");
	$db->value(q{select queue_resume('active_job.ranked')});
	ends_with('-3 a b b p p-2 p-500 p0 p1 p1000 warnings=1', '');
	is($db->value(q{select string_agg(name, ' ' order by xmin::text::bigint) from notes where name ~ '^p'}), 'p-500 p-2 p p0 p1 p1000', 'their order');
	$db->value(q{select queue_drop('active_job.ranked')});
};

case 'jobs that fail' => sub {
	job('a', 'raise IOError if executions < 2');
	job('b', 'raise IOError');
	job('c', 'raise KeyError');
	job('d', 'raise Exception, "never \0\xff"');
	job('e', q{db.execute("DO 'BEGIN RAISE deadlock_detected; END'") if db.select_value("SELECT nextval('conflicts')") < 3});
	job('f', 'Thread.exit');
	ends_with('a a b b b c d e e e f', 'b d f');
	like(reason('d'), qr/^Exception: never .*script\.rb/s, 'a reason may have any bytes, and has the backtrace');
	$db->value((page_blocks('doc/howto/rails.md', 'sql'))[0]{code});
	ends_with('a a b b b b c d d e e e f f', 'b d f');
};

# The job wraps the error in one for which retry_on has a single attempt. Any conflict would make a dead letter of it.
case 'a push that qlog refuses uses up no attempts, not even those of retry_on' => sub {
	my $waits_for = sub {
		my $is_refused = "exists (select from qlog_messages where last_error ~ '$_[0]' or state = 'dead') or exists (select from notes where name = 'exhausted')";

		$node->wait_until(sub { skip_waits($db); holds($is_refused) }, $_[0]);
		ok(holds("count(*) = 1 from qlog_messages where state <> 'dead'"), "the job waits: $_[0]");
	};

	$db->value(q{select queue_create('active_job.onward', '{"max_bytes": 0}'), queue_create('unserved', '{"retry_limit": 0}')});
	$db->value(q{select queue_push('unserved', json_build_object('job_class', 'Script', 'exception_executions', '{}'::json,
		'arguments', array['a', $$begin; Script.set(queue: 'onward').perform_later('b'); rescue; raise EncodingError, 'no job'; end$$]))});
	use_up_conflicts($db, 'unserved');
	$db->value(q{select queue_rename('unserved', 'active_job.pushing')});
	$waits_for->('is full');
	$db->value(q{select queue_pause('active_job.onward', 'push'), queue_reset('active_job.onward', 'max_bytes')});
	$waits_for->('is paused');
	set_disk_mark($node, $db, 1);
	$db->value(q{select queue_resume('active_job.onward')});
	$waits_for->('could not push to a queue');
	set_disk_mark($node, $db, 100);
	await('count(*) = 0 from qlog_messages');
	is($db->value(q{select string_agg(name, ' ') from notes where name <> 'a'}), 'b', 'the push succeeds in the end');
};

case 'temp_file_limit, which has the SQLSTATE of a full queue, does use them up' => sub {
	my $spill = q{db.execute('SELECT spill()')};

	$node->safe_psql('shop', q{create function spill() returns bigint language sql security definer set temp_file_limit = 0 set work_mem = 64
		return (select count(*) from generate_series(1, 100000))});
	job('a', "begin; $spill; rescue; raise EncodingError; end");
	job('b', "begin; $spill; rescue; raise 'no sum'; end");
	ends_with('a b exhausted', 'b');
};

case 'renewals while jobs have all connections of the pool, and a deleted job' => sub {
	my @ids = map { job($_, "db.transaction { note '$_-done'; hold }") } qw(a b c);

	await_held(3);
	my $end = $db->value('select max(leased_until) from qlog_leases');
	ok(await("min(leased_until) > '$end' from qlog_leases"), 'each lease is renewed');
	$db->value("select queue_delete('active_job.default', '{$ids[1]}'::uuid[])");
	await("count(*) = 2 from pg_locks where relation = 'notes'::regclass and mode = 'RowExclusiveLock'");
	$db->value('delete from held');
	ends_with('a a-done b c c-done', '');
};

case 'a dropped queue, and more queues than a pop takes' => sub {
	$db->value(q{select queue_drop('active_job.later'), count(queue_create('active_job.many' || n)) from generate_series(1, 1010) n});
	job('a', '', "many$_") foreach 1, 1010;
	ends_with('a a', '');
	$db->value(q{select count(queue_drop('active_job.many' || n)) from generate_series(1, 1010) n});
};

case 'a restart of the server, and a crash' => sub {
	job('a', 'hold');
	foreach my $mode (qw(fast immediate))
	{
		await_held(1);
		$node->safe_psql('shop', 'select qlog_checkpoint()');
		$node->stop($mode);
		$node->start;
		connect_as_app();
	}
	await_held(1);
	$db->value('delete from held');
	ends_with('a a a', '');
};

case 'changed code in development' => sub {
	$app->append('app/jobs/script.rb', "class Script; def added = note('b'); end\n");
	job('a', 'added');
	ends_with('a b', '');
};

case 'a job and a mail that only a newer worker knows' => sub {
	my $enqueue = q{Script.new('%s').tap { |job| def job.serialize = super.merge('job_class' => '%s') }.enqueue};

	job('a', sprintf($enqueue, 'b', 'Novel') . q{; ActionMailer::MailDeliveryJob.perform_later('Greeting', 'bye', 'deliver_now', args: [])});
	job('typo', 'Novle');
	await("count(*) = 3 from qlog_messages where last_error is not null");
	is($db->value("select sum(queue_cancel_delayed(queue)) from qlog_queues"), 0, 'they do not count as delayed');
	like($app->output, qr/is left to a newer worker: .*Novel/, 'the worker says what it lacks');

	# A retry must not load a file that is half written.
	$db->value(q{select count(queue_pause(queue, 'both')) from qlog_queues});
	await('count(*) = 0 from qlog_leases');
	$app->append('app/jobs/novel.rb', "class Novel < Script; end\n");
	$app->append('app/mailers/greeting.rb', "class Greeting; def bye = Script.new.note('c'); end\n");
	$db->value(q{select count(queue_resume(queue)) from qlog_queues});
	ends_with('a b c typo', 'typo');

	job('d', 'silence_warnings { QlogAdapter::Run.const_set(:DEPLOY_TIME, 1) }; ' . sprintf($enqueue, 'never', 'Removed'));
	ends_with('a b c d typo', 'never typo');
	like(reason('never'), qr/Removed/, 'after the time for a deployment, the job dies with the name of its class');
};

case 'keepalives give way to the settings of the application' => sub {
	job('a', 'note db.raw_connection.conninfo_hash.values_at(:connect_timeout, :keepalives_count, :keepalives_idle).join("/")');
	ends_with('170/4/5 a', '');
};

case 'only the worker has a timeout for sends, and other servers get no settings' => sub {
	job('a', q{
		show = ->(name, driver) { note "#{name}=#{driver.conninfo_hash.values_at(:keepalives_idle, :tcp_user_timeout).join('/')}" }
		show.('job', db.raw_connection)
		show.('other', db.class.new_client(host: "#{ENV['PGHOST']}/."))
		ObjectSpace.each_object(QlogAdapter::Connection) { show.('own', _1.instance_variable_get(:@db).raw_connection) }});
	ends_with('a job=5/ other=/ own=5/15000 own=5/15000', '');
};

case "a job's last keepalive comes after a gap of 45 s, and the worker's own much sooner" => sub {
	job('a', q{
		show = lambda do |name|
		  driver = db.class.new_client({})
		  interval, count = driver.conninfo_hash.values_at(:keepalives_interval, :keepalives_count).map(&:to_i)
		  note "#{name}=#{interval * (count - 1)}"
		  driver.close
		end
		show.('job')
		QlogAdapter::Keepalives.for_worker { show.('own') }});
	ends_with('a job=50 own=4', '');
};

case 'suspects stay retries, and do not wait for a job that ran before them' => sub {
	$db->value("select queue_set('active_job.default', 'retry_limit', '1')");
	job('long', 'hold');
	await_held(1);
	$db->value(q{select queue_create('suspects', '{"retry_delay": 0}')});
	foreach (1, 2)
	{
		$db->value(q{select queue_push('suspects', '{"job_class": "Script", "arguments": ["suspect", "sleep 1"]}')});
	}
	lose('suspects', 2, 2);
	$db->value("select queue_rename('suspects', 'active_job.suspects')");
	await("count(*) = 0 from qlog_messages where queue = 'active_job.suspects' and (select queue_cancel_delayed('active_job.suspects')) >= 0");
	$db->value('delete from held');
	ends_with('long suspect suspect', '');
	$db->value("select queue_set('active_job.default', 'retry_limit', '0')");
};

# The worker's question about the suspect's retry limit hangs, as it would in an outage.
case 'a suspect does not start if another worker has run it meanwhile' => sub {
	job('a', q{
		QlogAdapter::Suspects.prepend(Module.new do
		  def last_attempt?(message)
		    @db.insist("DO 'BEGIN WHILE EXISTS (TABLE held) LOOP PERFORM pg_sleep(0.05); END LOOP; END'") if message.queue.end_with?('taken')
		    super
		  end
		end)});
	await('count(*) = 0 from qlog_messages');
	$db->value(q{select queue_push('taken', '{"job_class": "Script", "arguments": ["suspect"]}')});
	lose('taken', 1, 2);
	$db->value("select queue_rename('taken', 'active_job.taken')");
	await_held(1);
	$db->value("select queue_renew(lease_id, '1 ms') from qlog_leases");
	await("count(*) = 1 from queue_pop('active_job.taken', auto_ack => true)");
	$db->value('delete from held');
	job('next');
	ends_with('a next', '');
};

case 'an interrupted job saves in its ensure block' => sub {
	my @ids = map { job($_, "begin; db.transaction { note 'undone'; $_ }; ensure; db.transaction { note 'saved' }; end") } qw(hold sleep);

	await_held(1);
	await("count(*) = 2 from notes");
	await("count(*) = 2 from pg_locks where relation = 'notes'::regclass and mode = 'RowExclusiveLock'");
	$db->value("select queue_delete('active_job.default', '{$ids[0], $ids[1]}'::uuid[])");
	$node->wait_until(sub { 2 == grep { $app->output =~ /$_ failed/ } @ids }, 'both jobs to end');
	ends_with('hold saved saved sleep', '');
};

case 'a slow cancel does not hit the statement of an ensure block' => sub {
	my $id = job('a', q{
		db.raw_connection.define_singleton_method(:cancel) { sleep 0.5; super() }
		begin
		  loop { db.execute('SELECT pg_sleep(0.1)') }
		ensure
		  db.transaction { db.execute('SELECT pg_sleep(1)'); note 'saved' }
		end});

	await_held(1);
	$db->value("select queue_delete('active_job.default', '{$id}'::uuid[])");
	$node->wait_until(sub { $app->output =~ /$id failed/ }, 'the job to end');
	ends_with('a saved', '');
	unlike($app->output, qr/killing the thread/, 'a job that ends by itself is not logged as killed');
};

case 'a blocking call of the driver, or a new pool, does not keep a job from its ensure block' => sub {
	my %ways = (
		blocking => q{db.raw_connection.sync_exec('SELECT pg_sleep(3600)')},
		reconnects => q{ActiveRecord::Base.establish_connection(
			ActiveRecord::Base.connection_db_config.configuration_hash.merge(application_name: 'tenant'))
			db.execute('SELECT pg_sleep(3600)')});

	foreach my $name (sort keys %ways)
	{
		my $id = job($name, "begin; $ways{$name}; ensure; db.transaction { note 'saved' }; end");

		await_held(1);
		$db->value("select queue_delete('active_job.default', '{$id}'::uuid[])");
		$node->wait_until(sub { $app->output =~ /$id failed/ }, 'the job to end');
		await_held(0);
	}
	ends_with('blocking reconnects saved saved', '');
};

case 'a third attempt joins a long job that has overtaken it, and mails go on' => sub {
	my $push = q{select queue_push('thirds', '{"job_class": "Script", "arguments": ["%s", "%s"]}')};

	$db->value(q{select queue_create('thirds', '{"retry_delay": 0}')});
	$db->value(sprintf $push, 'third', 'sleep 1') foreach 1, 2;
	lose('thirds', 2, 2);
	$db->value(sprintf $push, 'long', 'hold');
	$db->value("select queue_rename('thirds', 'active_job.thirds')");
	await("count(*) = 3 from notes");
	job('mail');
	await("count(*) = 4 from notes");
	$db->value('delete from held');
	ends_with('long mail third third', '');
};

case 'a last attempt that follows an expiry waits for the running jobs' => sub {
	$db->value(q{select queue_create('lasts', '{"retry_limit": 1, "retry_delay": 0, "lease": "1 h"}');
		select queue_push('lasts', '{"job_class": "Script", "arguments": ["last", "hold"]}')});
	lose('lasts', 1, 1);
	$db->value("select queue_set('active_job.default', 'retry_limit', '1')");
	job('killer', 'hold');
	await_held(1);
	$db->value("select queue_rename('lasts', 'active_job.lasts')");
	await(q{exists (select from notes where name = 'last')
		or exists (select from qlog_messages where queue = 'active_job.lasts' and state = 'retrying' and visible_at > now())});
	$db->value("select queue_pause('active_job.lasts', 'pop')");
	await(q{exists (select from notes where name = 'last') or not exists (select from qlog_leases where queue = 'active_job.lasts')});
	crash_ok();
	$db->value("delete from held; select queue_resume('active_job.lasts')");
	start(STOP_TIMEOUT => 1);
	ends_with('killer killer last', '');
};

case 'a last attempt runs when a long job has ended, and mails go on meanwhile' => sub {
	$db->value(q{select queue_push('recalled', '{"job_class": "Script", "arguments": ["last"]}'),
		queue_set('recalled', 'retry_limit', '1')});
	lose('recalled', 1, 1);
	$db->value("select queue_set('active_job.default', 'retry_limit', '1')");
	job('long', 'hold');
	await_held(1);
	$db->value("select queue_rename('recalled', 'active_job.recalled')");
	await(q{exists (select from notes where name = 'last')
		or exists (select from qlog_messages where queue = 'active_job.recalled' and state = 'retrying' and visible_at > now())});
	is($db->value(q{select string_agg(name, ' ') from notes}), 'long', 'the last attempt waits');
	job('mail');
	await("count(*) = 1 from notes where name = 'mail'");
	$db->value('delete from held');
	ends_with('last long mail', '');
};

case "the recall of a last attempt ends a worker's delay, but no longer one" => sub {
	$db->value(q{select queue_push('put_off', to_json(n)) from unnest(array[10, 3600]) n});
	$db->value(q{select queue_nack(lease_id) from queue_pop('put_off', 2) limit 1});
	$db->value(q{update qlog_messages set visible_at = now() + payload::text::interval where queue = 'put_off'});
	job('a', q{
		suspects = QlogAdapter::Suspects.new(QlogAdapter::Connection.new { true })
		db.select_values("SELECT message_id FROM qlog_messages WHERE queue = 'put_off'").each do |id|
		  suspects.recall(QlogAdapter::Message.new(nil, id, nil, 2, 0, nil, 'put_off'))
		end
		db.select_values("SELECT payload::text FROM queue_pop('put_off', 2, auto_ack => true)").each { note _1 }});
	await("count(*) = 0 from qlog_messages where state <> 'dead' and queue = 'active_job.default'");
	is($db->value(q{select string_agg(name, ' ' order by name) from notes}), '10 a', 'only the job that was put off is popped');
};

# The lock stops the worker at its first statement after the pop.
case 'a guest kills no last attempt that is on its way back' => sub {
	my $let_come = guest_and_last_attempt('returning');
	my $owner = QlogWire->to($node, dbname => 'shop');

	$owner->value('begin; alter foreign table qlog.qlog_messages owner to current_user');
	$let_come->();
	await("count(*) = 1 from pg_locks where relation = 'qlog_messages'::regclass and not granted");
	$worker->signal('KILL');
	$owner->value("select count(pg_terminate_backend(pid, 60000)) from pg_locks where relation = 'qlog.qlog_messages'::regclass and not granted");
	$owner->value('rollback');
	crash_ok();
	$db->value('delete from held');
	start(STOP_TIMEOUT => 1);
	ends_with('guest guest last', '');
};

foreach my $state (qw(retrying delayed))
{
	case "mails pass a last attempt that is $state beside a guest" => sub {
		my $let_come = guest_and_last_attempt($state);

		$node->safe_psql('shop', 'revoke update on qlog.qlog_messages from public') if $state eq 'delayed';
		$db->value("select queue_set('active_job.default', 'retry_limit', '1')");
		$let_come->();
		ok(await("count(*) = 1 from qlog_messages where queue = 'active_job.$state' and state = '$state' and visible_at > now()"), 'it is put off');
		job('mail');
		await("count(*) = 1 from notes where name = 'mail'");
		is($db->value(q{select string_agg(name, ' ' order by name) from notes}), 'guest mail', 'only the mail runs beside the guest');
		$db->value('delete from held');
		ends_with('guest last mail', '');
		$node->safe_psql('shop', 'grant update on qlog.qlog_messages to public');
	};
}

case 'for a suspect, the worker waits only once for the same long job' => sub {
	job('a', q{
		waits, turns = 0, QlogAdapter::Turns.new
		long = Thread.new { sleep }
		long.define_singleton_method(:join) { |_| waits += 1 }
		turns.delay_of(QlogAdapter::Message.new, [long])
		3.times { turns.clear([long]); sleep 0.01 }
		note "waits=#{waits}"
		long.kill.value
		sleep 0.01 until turns.clear([long])});
	ends_with('a waits=1', '');
};

case 'SIGTERM in a long job' => sub {
	$db->value(q{select queue_create('unserved', '{"retry_limit": 0}');
		select queue_push('unserved', '{"job_class": "Script", "arguments": ["a", "loop { suppress(Exception) { sleep } }"]}')});
	use_up_conflicts($db, 'unserved');
	$db->value("select queue_rename('unserved', 'active_job.long')");
	await('count(*) = 1 from notes');
	stops_ok();
	like($app->output, qr/killing the thread of job \S+, which loses its unsaved work/, 'the worker logs the kill');
	like($app->output, qr/is given back: the worker was stopped/, 'and why the job is back');
	is($db->value("select attempt from queue_pop('active_job.long', auto_ack => true)"), 1, 'it has lost no attempt');
};

case 'PgBouncer in transaction mode, the order of QUEUES, and SIGTERM in a job that ends in time' => sub {
	my ($dir, $port) = (PostgreSQL::Test::Utils::tempdir_short(), PostgreSQL::Test::Cluster::get_free_port());

	append_to_file("$dir/users", qq{"app" ""\n});
	append_to_file("$dir/pgbouncer.ini", join "\n",
		'[databases]', '* = host=' . $node->host . ' port=' . $node->port,
		'[pgbouncer]', "listen_port = $port", "unix_socket_dir = $dir", 'auth_type = trust', "auth_file = $dir/users",
		'pool_mode = transaction', 'server_round_robin = 1', 'server_reset_query_always = 1', '');
	$bouncer = IPC::Run::start([ 'pgbouncer', "$dir/pgbouncer.ini" ], '<', '/dev/null', '>&', "$dir/output");
	$node->wait_until(sub { -S "$dir/.s.PGSQL.$port" }, 'PgBouncer to come up');

	job('b', "sleep 0.05 until queue_adapter.stopping?; note 'c'");
	job('a', "Script.set(queue: 'later').perform_later('never')", 'urgent');
	start(PGHOST => $dir, PGPORT => $port, RAILS_ENV => 'production', QUEUES => 'urg*, typo, default', THREADS => 1, STOP_TIMEOUT => 3600);
	await('count(*) = 2 from notes');
	stops_ok();
	ends_with('a b c', '');
	is(join('', $app->output =~ /^qlog: (.*)/mg), 'no queue matches typo yet', 'the only warning is about the missing queue');
};

if ($ENV{QLOG_RELEASE_RUN})
{
	case 'hung jobs' => sub {
		job('a', 'loop { suppress(Exception) { sleep } }');
		job('b', "db.transaction { note 'undone'; hold }");
		start(JOB_TIMEOUT => 10);
		ends_with('a b', 'a b');
		is(reason($_), 'the job timed out', "$_ has timed out") foreach qw(a b);
		await("count(*) = 0 from pg_locks where relation = 'notes'::regclass");
		stops_ok();
	};

	case 'a job that outlasts idle_in_transaction_session_timeout' => sub {
		job('a', "db.transaction { 1.step { |n| db.execute('SELECT'); sleep n } }");
		start(PGOPTIONS => '-c idle_in_transaction_session_timeout=500');
		ends_with('a', 'a');
		like(reason('a'), qr/outlasted idle_in_transaction/, 'the reason names the limit');
		stops_ok();
	};

	case 'jobs that have lost three attempts take turns with the others' => sub {
		$db->value("select queue_set('active_job.default', 'retry_limit', '3')");
		job('suspect', 'sleep 3') foreach 1 .. 3;
		lose('active_job.default', 3, 3);
		job('other', "sleep 10; note 'done'");
		$db->value('alter table notes add turn serial');
		start();
		ends_with('done other suspect suspect suspect', '');
		like($db->value("select string_agg(name, ' ' order by turn) from notes"), qr/^suspect .*other done suspect/,
			'the other job overtakes a suspect, which does not start beside it');
		stops_ok();
	};

	# The good job is popped first, and outlasts the bad one unless it runs alone.
	case 'a job that kills its worker' => sub {
		$db->value("select queue_set('active_job.default', 'retry_limit', '3')");
		job('good', "sleep 3; note 'done'");
		job('bad', 'exit!(9)');
		foreach (1 .. 4)
		{
			start()->finish;
			$db->value("select count(queue_renew(lease_id, '1 ms')) from qlog_leases");
		}
		job('next');
		start();
		await("count(*) = 0 from qlog_messages where state <> 'dead'");
		await('count(*) > 0 from qlog_dead_letters');
		is($db->value("select string_agg(payload->'arguments'->>0, ' ') from qlog_dead_letters"), 'bad', 'only the bad job is dead');
		ok(holds("count(*) > 0 from notes where name = 'done'"), 'the good one is done');
		stops_ok();
	};
}

# Each delayed message takes memory, and the job pushes more of them than fit.
case "a push that fails for qlog's lack of memory uses up no attempts either" => sub {
	my $pushes = q{SELECT count(queue_push('active_job.onward', '1', delay => n * interval '1 h')) FROM generate_series(1, 1000000) n};

	$node->append_conf('postgresql.conf', 'qlog.state_memory = 4MB');
	$node->restart;
	connect_as_app();
	job('a', qq{begin; db.execute("$pushes"); rescue; raise EncodingError, 'no jobs'; end});
	start(STOP_TIMEOUT => 3600);
	$node->wait_until(sub { skip_waits($db); holds("count(*) > 1 from notes") || holds("count(*) > 0 from qlog_dead_letters") }, 'a second run');
	stops_ok();
	is($db->value(q{select string_agg(distinct name, ' ') from notes}), 'a', 'retry_on does not see the error');
	like($db->value(q{select concat_ws(' ', state, last_error) from qlog_messages}), qr/^retrying .*could not push the message/s, 'the job waits');
};
$node->stop;

done_testing();
