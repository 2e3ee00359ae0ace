// Creating a queue whose only consumer group is a given one.
'use strict';

/**
 * Returns a statement that has the given row if it has created the queue. The subscription returns
 * false for the default group, which then stays.
 * @param {string} given a query for one row with name, of_queue, group_name and start_at
 */
const createForGroup = (given) => `
  SELECT *, CASE WHEN qlog.queue_subscribe(name, group_name, start_at)
                 THEN qlog.queue_unsubscribe(name, '') END
  FROM (${given}) AS given
  WHERE CASE WHEN NOT EXISTS (SELECT FROM qlog.qlog_queues WHERE queue = name)
             THEN qlog.queue_create(name, of_queue, true) END`;

module.exports = { createForGroup };
