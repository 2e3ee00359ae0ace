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
Job = Struct.new(:name, :seconds, :attempt, :pushed_at, :visible_at, :started_at, :qlog_message) do
  def ends_at = started_at + seconds
  def waited = started_at - pushed_at
  def alive? = started_at && QlogAdapter.now < ends_at
  def overlaps?(other) = started_at < other.ends_at && other.started_at < ends_at

  def join(limit = Float::INFINITY)
    QlogAdapter.now = [ends_at, QlogAdapter.now + limit].min if alive?
  end
end

# A queue whose retry_limit is 3. The lease of a message is its Job.
Server = Struct.new(:jobs) do
  def take
    QlogAdapter.now += 0.01
    job = jobs.find { |each| !each.started_at && each.visible_at <= QlogAdapter.now }
    job && QlogAdapter::Message.new(job, job.name, nil, job.attempt)
  end

  def insist(sql, *values)
    return values.last > 3 ? [[1]] : [] if sql.include?('retry_limit')
    return [[1]] if sql.include?('queue_renew')

    job, delay = values
    job.visible_at = QlogAdapter.now + delay.to_f
    []
  end
end

# Runs the worker's own steps. It always has a free thread.
class ModelWorker < QlogAdapter::Worker
  def work_off(jobs)
    QlogAdapter.now = 0
    @answers = Server.new(jobs)
    @places = []
    step(@answers) until jobs.all?(&:started_at) || QlogAdapter.now > 1000
  end

  private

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
  def job(name, seconds, attempt: 1, at: 0) = Job.new(name, seconds, attempt, at, at)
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
    assert_operator longest_wait('mail'), :<, 3
    assert_operator longest_wait('suspect'), :<, 20
  end

  def test_mails_wait_for_one_suspect_and_not_for_all
    [3, 4].each do |attempt|
      work_off(Array.new(10) { job('suspect', 10, attempt: attempt) })
      assert_operator longest_wait('mail'), :<, 11
    end
  end

  def test_a_last_attempt_runs_alone
    suspects = Array.new(3) { job('suspect', 2, attempt: 4) }
    work_off(suspects + exports)
    suspects.each { |suspect| assert_equal([suspect], @jobs.select { suspect.overlaps?(_1) }) }
  end
end
