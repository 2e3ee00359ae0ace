# frozen_string_literal: true

# Pushes a job in a transaction of Active Record. The job exists only if that commits.
#
# Follow the opening comment of doc/clients/ruby/worker.rb, and copy this file beside the worker.
# Create a table and a queue in psql:
#
#     CREATE TABLE purchases (id serial PRIMARY KEY, paid boolean DEFAULT false);
#     SELECT queue_create('purchases');
#
# Then run the program:
#
#     ruby push.rb # => pushed purchase 1

require 'active_record'
require 'json'

ActiveRecord::Base.establish_connection(adapter: 'postgresql')
class Purchase < ActiveRecord::Base; end

# The query cache of Rails would answer a repeated select_value itself, so this uses execute.
def push(queue, payload)
  sql = ActiveRecord::Base.sanitize_sql_array(['SELECT queue_push(?, ?)', queue, payload.to_json])
  ActiveRecord::Base.connection.execute(sql)
end

Purchase.transaction do
  purchase = Purchase.create!
  push('purchases', { id: purchase.id })
  puts "pushed purchase #{purchase.id}"
end
