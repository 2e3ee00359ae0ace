# frozen_string_literal: true

# A qlog worker on Ruby 3 and Active Record. See doc/howto/other-languages.md#ruby.
# It does not run the jobs of Active Job; qlog_adapter.rb does.
#
# On Debian, run this at the top of qlog's source tree. The PG* variables must name your database.
#
#     sudo apt install -y ruby ruby-activerecord ruby-pg
#     mkdir -p ~/shop-ruby && cp doc/clients/ruby/worker.rb ~/shop-ruby && cd ~/shop-ruby
#
# Replace handle, and start the worker with your queue:
#
#     QUEUE=purchases ruby worker.rb
#
# In Rails, put this file into lib. The worker then connects as database.yml says, so copy the
# timeouts and keepalives from the end of this file into it. Start it with:
#
#     bin/rails runner 'require "./lib/worker"; Worker.new.serve'
#
# Run more processes for more jobs at once. Each needs two connections: one for the job, and one
# that renews its lease every second. So keep the queue's lease at 5 s or more.
# PgBouncer in transaction mode works. Before its version 1.21, set prepared_statements: false.
#
# To interrupt a job, the worker kills its thread, which runs ensure blocks but no rescue.
# In handle, reconnect! fails the job, as does ActiveRecord::Rollback outside a transaction block.
# If handle commits or rolls back, the job fails, but its later statements can commit without the
# ack. To prevent that, set qlog.require_ack for the worker's role. RESET ALL fails the job too.

require 'active_record'
require 'json'

# Active Record may close a connection, as after a deadlock in a nested transaction. On a new
# connection, the rest of the job would commit without the ack.
ActiveRecord::ConnectionAdapters::AbstractAdapter.set_callback(:checkout, :before) do
  job = Thread.current.thread_variable_get(:job)
  raise 'the job has lost its connection' if job&.connection&.finished?
end

# A transaction block of the application, such as that of a save, would join the job's transaction,
# and its rollback would then undo nothing. So each outermost block gets a savepoint.
module SavepointInJob
  def transaction(**options, &block)
    job = Thread.current.thread_variable_get(:job)
    options[:requires_new] = true if current_transaction.equal?(job&.transaction)
    super(**options, &block)
  end

  ActiveRecord::ConnectionAdapters::AbstractAdapter.prepend(self)
end

# Runs one job at a time, until it gets SIGTERM.
class Worker
  QUEUE = ENV.fetch('QUEUE', 'payments')
  JOB_TIMEOUT = Integer(ENV.fetch('JOB_TIMEOUT', '300'))
  STOP_TIMEOUT = Integer(ENV.fetch('STOP_TIMEOUT', '20'))
  # A lost connection is not the job's fault. queue_fail takes this SQLSTATE for a conflict.
  INTERRUPTED = '40003'
  POP = "SELECT lease_id, message_id, payload::text, extnamespace::regnamespace::text,
           pg_postmaster_start_time()::text FROM queue_pop(?), pg_extension WHERE extname = 'qlog'"
  SETTINGS = "SELECT current_setting('qlog.session_digest', true)"
  OUTLASTED = "SELECT name
    FROM unnest(ARRAY['idle_in_transaction_session_timeout', 'transaction_timeout']) AS name
    WHERE current_setting(name, true)::interval BETWEEN '1 ms' AND ? * interval '1 s'
    AND pg_postmaster_start_time() = ?"

  # The schema is that of qlog, in case the handler changes the search path.
  Job = Struct.new(:lease, :id, :payload, :schema, :server_start, :began,
                   :connection, :transaction, :acked)
  Failure = Struct.new(:sqlstate, :reason)
  STOPPED = Failure.new(nil, 'the worker was stopped')

  # Does the work, which commits together with the ack. It must not commit or roll back.
  def handle(job)
    query('INSERT INTO payment SELECT * FROM json_populate_record(NULL::payment, ?)', job.payload)
  end

  def serve
    %w[TERM INT].each { |signal| trap(signal) { @stop_by ||= now + STOP_TIMEOUT } }
    step until @stop_by
  end

  private

  def step
    row = insist(POP, QUEUE)
    return insist("CALL queue_wait(?, '2 s')", QUEUE) unless row

    job = Job.new(*row, now)
    failure = run(job)
    return give_back(job) if failure.equal?(STOPPED)

    report(job, failure) if failure
  end

  def give_back(job)
    warn "job #{job.id} is given back: #{STOPPED.reason}"
    insist('SELECT queue_release(?)', job.lease)
  end

  def report(job, failure)
    reason = failure.reason.dup.force_encoding('UTF-8').scrub.delete("\0")
    warn "job #{job.id} failed: #{reason}"
    insist('SELECT queue_fail(?, NULL, ?, ?)', job.lease, failure.sqlstate, reason)
  end

  # Runs the job in another thread, so that this one can renew its lease, or give it up.
  def run(job)
    thread = Thread.new { attempt(job) }
    until thread.join(1)
      return Failure.new('57014', 'the job timed out') if past?(job.began + JOB_TIMEOUT)
      return STOPPED if past?(@stop_by)
      return Failure.new('QL001', 'the lease is gone') if lease_gone?(job)
    end
    blame(job, thread.value)
  ensure
    abandon(job, thread) if thread.alive?
  end

  # The driver does not tell why a connection has ended. That is taken for the job's fault only
  # if the job has outlasted a time limit of the server, and the server has not restarted.
  def blame(job, failure)
    return failure unless failure&.sqlstate == INTERRUPTED

    limit, = insist(OUTLASTED, now - job.began, job.server_start)
    limit ? Failure.new('25P03', "the job outlasted #{limit}: #{failure.reason}") : failure
  end

  def abandon(job, thread)
    thread.kill
    Thread.new { cancel(job) }.join(2) # A cancel would wait for minutes for a silent host.
  end

  def cancel(job)
    job.connection&.cancel # The thread can roll back only after its statement has ended.
  rescue PG::Error
    nil # It has closed the connection already.
  end

  # Returns a Failure, or nil.
  def attempt(job)
    db = ActiveRecord::Base.connection
    job.connection = db.raw_connection
    committed = commit(db) { transact(job) }
    Failure.new(nil, 'the handler rolled back') unless committed
  rescue Exception => e # rubocop:disable Lint/RescueException
    Failure.new(lost?(db, e) ? INTERRUPTED : sqlstate(e), describe(e))
  ensure
    db&.disconnect! unless committed # A killed thread may leave its transaction open.
    ActiveRecord::Base.connection_pool.release_connection
  end

  # The job's own settings end with its transaction, but those of an after_commit callback stay.
  def commit(db, &block)
    settings = query(SETTINGS)
    committed = db.transaction(&block)
    db.disconnect! if committed && query(SETTINGS) != settings
    committed
  end

  # After a deadlock, Active Record may have closed the connection itself.
  def lost?(db, error) = !db&.active? && !sqlstate(error)&.start_with?('40')

  def transact(job)
    job.transaction = ActiveRecord::Base.connection.current_transaction
    Thread.current.thread_variable_set(:job, job)
    query('SET LOCAL qlog.job_transaction = on') # Its rows need the ack to commit.
    query('SET LOCAL worker.job = on') # Any ROLLBACK clears this, even with AND CHAIN.
    handle(job)
    raise 'the handler rolled back, or reset all settings' if query('SHOW worker.job') != ['on']

    query("SELECT #{job.schema}.queue_ack(?, strict => true)", job.lease)
    job.acked = true
  end

  # The job's own commit ends the lease too, and its after_commit callbacks must go on.
  def lease_gone?(job)
    insist('SELECT 1 WHERE queue_renew(?) IS NULL', job.lease) && !job.acked
  end

  # Repeats a statement until it succeeds, as after a restart of the server, or until SIGTERM.
  def insist(...)
    query(...)
  rescue ActiveRecord::ActiveRecordError, PG::Error => e
    # Waiting does not cure a bad argument, or a missing queue or privilege.
    raise if sqlstate(e)&.start_with?('22', '42')

    warn "trying again: #{e.message}"
    ActiveRecord::Base.connection_pool.release_connection # The next checkout reconnects.
    sleep 1
    retry unless @stop_by
  end

  # Returns the first row. Unlike the select methods, execute never uses the query cache.
  def query(*statement)
    sql = ActiveRecord::Base.sanitize_sql_array(statement)
    ActiveRecord::Base.connection.execute(sql).values.first
  end

  # Active Record wraps the driver's error. An error of your own may have a method sqlstate.
  def sqlstate(error)
    return error.result&.error_field(PG::PG_DIAG_SQLSTATE) if error.is_a?(PG::Error)

    error.try(:sqlstate).to_s[/\A[0-9A-Z]{5}\z/] || (sqlstate(error.cause) if error.cause)
  end

  # A wrapper may hide the server's text, by which queue_fail goes too.
  def describe(error)
    text = "#{error.class}: #{error.message}".b
    server = Enumerator.produce(error, &:cause).take_while(&:itself).grep(PG::Error).first
    server && !text.include?(server.message.b) ? "#{text}: #{server.message.b}" : text
  end

  def now = Process.clock_gettime(Process::CLOCK_MONOTONIC)
  def past?(time) = time && now > time
end

if $PROGRAM_NAME == __FILE__
  # PgBouncer loses prepared statements. The other settings let the worker notice a silent host.
  ActiveRecord::Base.establish_connection(
    adapter: 'postgresql', prepared_statements: false,
    connect_timeout: ENV.fetch('PGCONNECT_TIMEOUT', 5), tcp_user_timeout: 15_000,
    keepalives_idle: 5, keepalives_interval: 2, keepalives_count: 3
  )
  Worker.new.serve
end
