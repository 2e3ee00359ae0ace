# frozen_string_literal: true

# The job of a Rails application, and its part in the rounds of full/releases/rolling_deployment.pl.
class WriteJob < ActiveJob::Base
  retry_on IOError, wait: 0

  def perform(round, what)
    raise IOError, 'planned' if what == 'retried' && executions == 1

    if what == 'held'
      WriteJob.announce("rails holds #{round}")
      WriteJob.await("finish #{round}")
    end
    ActiveRecord::Base.connection.execute("INSERT INTO done VALUES ('rails', #{round}, '#{what}')")
  end

  class << self
    def announce(word) = File.write(File.join(ENV.fetch('ROUNDS'), word), '')
    def announced?(word) = File.exist?(File.join(ENV.fetch('ROUNDS'), word))
    def await(*words) = (sleep 0.05 until words.any? { announced?(_1) })

    def take_part
      1.step do |round|
        await("begin #{round}", 'end')
        break if announced?('end')

        begin_round(round)
        announce("rails begin #{round}")
        await("finish #{round}")
        finish_round(round)
        announce("rails finish #{round}")
      end
    end

    def begin_round(round)
      ActiveRecord::Base.connection.verify!
      ActiveRecord::Base.transaction { %w[retried held].each { perform_later(round, _1) } }
      ActiveRecord::Base.transaction do
        perform_later(round, 'rolled back')
        raise ActiveRecord::Rollback
      end
      await("rails holds #{round}")
    end

    def finish_round(round)
      ActiveRecord::Base.connection.verify!
      set(wait: 0.2).perform_later(round, 'delayed')
    end
  end
end
