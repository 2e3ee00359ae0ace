# frozen_string_literal: true

# The worker of Active Job beside suspects. Its server, its threads and its clock are models.

require 'logger'
require 'minitest/autorun'
require 'qlog_adapter'

# The clock moves only when the worker waits.
class QlogAdapter
  class << self
    attr_accessor :now
  end
end

# A job, and also the thread that runs it.
Job = Struct.new(:name, :seconds, :attempt, :queue, :pushed_at, :visible_at, :started_at,
                 :qlog_message) do
  def ends_at = started_at + seconds
  def waited = started_at - pushed_at
  def ready? = !started_at && visible_at <= QlogAdapter.now
  def alive? = started_at && QlogAdapter.now < ends_at
  def overlaps?(other) = started_at < other.ends_at && other.started_at < ends_at

  def join(limit = Float::INFINITY)
    QlogAdapter.now = [ends_at, QlogAdapter.now + limit].min if alive?
  end
end

# Queues whose retry_limit is 3. Jobs that are earlier in the list go first. The lease of a message
# is its Job, and its id is the job's place in the list.
Server = Struct.new(:jobs) do
  def take(first_queue: nil, **)
    QlogAdapter.now += 0.01
    ids = jobs.each_index.select { jobs[_1].ready? }
    ids.empty? ? wait : message_of(ids.find { jobs[_1].queue == first_queue } || ids.first)
  end

  def insist(sql, *values)
    return values.last > 3 ? [[1]] : [] if sql.include?('retry_limit')
    return [[1]] if sql.include?('queue_renew')
    return [[jobs[values.last].name == 'suspect' ? 4 : 0]] if sql.include?('expired_leases')

    sql.include?('queue_release') ? put_off(*values.first(2)) : put_off(jobs[values[1]], 0)
  end

  private

  def wait
    QlogAdapter.now = [QlogAdapter.now + 1, *jobs.reject(&:started_at).map(&:visible_at)].min
    nil
  end

  def message_of(id)
    QlogAdapter::Message.new(jobs[id], id, nil, jobs[id].attempt, 0, nil, jobs[id].queue)
  end

  def put_off(job, delay)
    job.visible_at = QlogAdapter.now + delay.to_f
    []
  end
end

# Runs the worker's own steps. It always has a free thread.
class ModelWorker < QlogAdapter::Worker
  def work_off(jobs)
    QlogAdapter.now = 0
    @answers = Server.new(jobs)
    @suspects = QlogAdapter::Suspects.new(@answers)
    @places = []
    step(@answers) until jobs.all?(&:started_at) || QlogAdapter.now > 1000
  end

  private

  def warn(*) = nil

  def start(message)
    job = message.lease
    job.started_at = QlogAdapter.now
    job.qlog_message = message
    @threads += [job]
    job
  end
end

# In each test, a mail comes every second for 70 seconds.
class TurnsTest < Minitest::Test
  def job(name, seconds, attempt: 1, at: 0, queue: 'default')
    Job.new(name, seconds, attempt, queue, at, at)
  end

  def stream(name, seconds, **more) = Array.new(200) { job(name, seconds, at: _1, **more) }
  def assert_alone(job) = assert_equal([job.name], @jobs.select { job.overlaps?(_1) }.map(&:name))
  def exports = [job('export', 25), job('export', 100, at: 18)]
  def longest_wait(name) = @jobs.select { |each| each.name == name }.map(&:waited).max

  def work_off(jobs)
    srand(Integer(ENV.fetch('QLOG_SEED', '1')))
    @jobs = jobs + Array.new(70) { |second| job('mail', 0.1, at: second) }
    ModelWorker.new({}).work_off(@jobs)
    assert_empty @jobs.reject(&:started_at)
  end

  def test_neither_mails_nor_third_attempts_wait_for_long_jobs
    work_off(Array.new(3) { job('suspect', 2, attempt: 3) } + exports)
    assert_operator longest_wait('mail'), :<, 1
    assert_operator longest_wait('suspect'), :<, 20
  end

  def test_mails_wait_for_one_suspect_and_not_for_all
    work_off(Array.new(10) { job('suspect', 10, attempt: 4) })
    assert_operator longest_wait('mail'), :<, 11
  end

  def test_a_guest_holds_up_only_suspects_and_last_attempts
    guarded = Array.new(5) { job('suspect', 10, attempt: 3) } + [job('last', 10, attempt: 4, at: 1)]
    work_off(guarded)
    assert_operator longest_wait('mail'), :<, 1
    guarded.each { |job| assert_equal([job], guarded.select { job.overlaps?(_1) }) }
  end

  def test_a_guest_gets_its_turn_beside_a_stream_of_last_attempts
    work_off([job('suspect', 1, attempt: 3, at: 5), *stream('last', 3, attempt: 4)])
    assert_operator longest_wait('suspect'), :<, 20
  end

  def test_other_failures_make_no_suspect
    work_off(Array.new(5) { job('retry', 50, attempt: 3) })
    assert_operator longest_wait('retry'), :<, 1
  end

  def test_a_last_attempt_runs_alone
    suspects = Array.new(3) { job('suspect', 2, attempt: 4) }
    work_off(suspects + exports)
    suspects.each { assert_alone(_1) }
  end

  def test_a_last_attempt_waits_for_a_job_that_ran_before_it
    suspect = job('suspect', 2, attempt: 4, at: 1)
    work_off([job('killer', 30), suspect])
    assert_alone(suspect)
    assert_operator suspect.started_at, :<, 31.5
    assert_operator longest_wait('mail'), :<, 5.5
  end

  def test_a_last_attempt_gets_its_turn_beside_a_busier_queue
    suspect = job('suspect', 1, attempt: 4, at: 5.5, queue: 'other')
    work_off([*stream('report', 3), suspect])
    assert_alone(suspect)
    assert_operator suspect.waited, :<, 3
  end

  def test_a_last_attempt_gets_its_turn_beside_a_stream_of_long_jobs
    suspect = job('suspect', 1, attempt: 4, at: 5.5)
    work_off([suspect, *stream('export', 30)])
    assert_alone(suspect)
    assert_operator suspect.waited, :<, 2 * 30
  end

  def test_a_last_attempt_gets_its_turn_beside_a_stream_of_last_attempts
    suspect = job('suspect', 1, attempt: 4, at: 5.5)
    work_off([suspect, *stream('last', 3, attempt: 4), *stream('report', 4)])
    assert_alone(suspect)
    assert_operator suspect.waited, :<, 20
  end

  def test_higher_priorities_do_not_starve_a_last_attempt
    work_off([*stream('urgent', 3), job('suspect', 1, attempt: 4, at: 5.5)])
    assert_operator longest_wait('suspect'), :<, 40
    assert_operator longest_wait('urgent'), :<, 3.5
  end

  def test_many_last_attempts_all_run_alone_in_a_busy_worker
    suspects = Array.new(10) { job('suspect', 1, attempt: 4, at: 5.5) }
    work_off(suspects + stream('report', 3))
    suspects.each { assert_alone(_1) }
  end
end
