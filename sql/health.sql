-- qlog_health: the findings about queues and their consumers. Limits of zero stand in for minutes of waiting.
CREATE FUNCTION findings(idle interval DEFAULT NULL, behind interval DEFAULT NULL)
RETURNS TABLE (severity text, finding text, consumer_group text, detail text) LANGUAGE sql AS $$
	SELECT severity, finding, consumer_group, regexp_replace(detail, '\d+ (s|min|h)\M', 'TIME', 'g') FROM qlog_health(idle, behind) WHERE queue = 'ill'
$$;
SELECT queue_create('ill', '{"lease": "1 h", "retry_delay": "0", "retry_limit": 100}');
TABLE qlog_health LIMIT 0;
SELECT * FROM findings('0', '0');

SET debug_discard_caches = 0; -- Without caches, this would take very long.
-- Nobody reads. That takes time to say, and a consumer with a lease is at work.
SELECT count(queue_push('ill', '1')) FROM generate_series(1, 12);
SELECT * FROM findings();
SELECT * FROM findings('0', '0');
SELECT lease_id FROM queue_pop('ill') \gset
SELECT * FROM findings('0');

-- A lease that is renewed on and on.
SELECT count(queue_renew(:lease_id)) FROM generate_series(1, 2);
SELECT * FROM findings(behind => '0');
SELECT count(queue_renew(:lease_id));
SELECT * FROM findings();
SELECT * FROM findings(behind => '0');
SELECT queue_release(:lease_id);
SELECT * FROM findings('0');

-- Failures of all kinds count until an ack, and handing back does not.
SELECT queue_nack(min(lease_id)) FROM queue_pop('ill', 8);
BEGIN;
SELECT count(*) FROM queue_pop('ill');
ROLLBACK;
SELECT queue_release(lease_id) FROM queue_pop('ill');
SELECT failures FROM qlog_stat_consumer_groups WHERE queue = 'ill';
SELECT * FROM findings();
SELECT queue_reject(lease_id) FROM queue_pop('ill');
SELECT * FROM findings();
SELECT metric, value FROM qlog_metrics WHERE labels->>'queue' = 'ill' AND metric ~ 'no_consumer|only_failures|held_long' ORDER BY 1;
SELECT queue_ack(lease_id) FROM queue_pop('ill');
SELECT * FROM findings(behind => '0');

-- Findings of the queue, the worst first. A role sees those of its own queues.
SELECT queue_pause('ill', 'both'), queue_set('ill', 'max_bytes', '1');
SELECT * FROM findings();
CREATE ROLE regress_health;
SET ROLE regress_health;
SELECT count(*) FROM qlog_health;
RESET ROLE;
RESET debug_discard_caches;
SELECT queue_grant('ill', 'regress_health', 'push');
SET ROLE regress_health;
SELECT finding, hint FROM qlog_health;
RESET ROLE;
SELECT outcome($$SELECT qlog_health(idle => '-1 s')$$);

SELECT queue_drop('ill');
DROP FUNCTION findings;
DROP ROLE regress_health;
