# The page of qlog_report in Chromium: without history, with it, in both themes, and on a standby.
#
# Needs: chromium

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogNode;
use Test::More;

my $dir = PostgreSQL::Test::Utils::tempdir;
my $node = QlogNode->started('main', conf => ['qlog.history_interval = 0'], init => { allows_streaming => 1 });

# Returns the document of a new report after its scripts, and then the given one, have run.
sub rendered
{
	my ($server, $script, @options) = @_;

	system_or_bail('qlog_report', '-o', "$dir/page.html", $server->connstr('postgres'));
	append_to_file("$dir/page.html", "<script>$script</script>");
	my ($dom, $log) = run_command([ qw(chromium --headless --no-sandbox --disable-gpu --enable-logging=stderr --dump-dom),
		"--user-data-dir=$dir/profile", @options, "file://$dir/page.html" ]);
	$dom =~ s{<(script|style)\b.*?</\1>}{}gs;
	unlike($log, qr/CONSOLE/, 'the console is silent');
	unlike($dom, qr/NaN|undefined|Infinity|\[object/, 'all values are proper');
	return $dom;
}

like(rendered($node, ''), qr/<html lang="en">.*Nothing needs attention.*Not enough history yet/s, 'a new server, in the light theme');

$node->sql("alter system set qlog.history_interval = '200ms'");
$node->reload;
$node->poll_sql('select count(*) > 0 from qlog_stat_log_history');
$node->sql(q{
	select count(queue_push('orders', '1')) from generate_series(1, 1234);
	select queue_push('</script><img src=x>', '1');
	select queue_reject(lease_id) from queue_pop('orders')});
$node->poll_sql('select count(*) > 1 from qlog_stat_history where dead = 1');
my $dom = rendered($node, '', '--blink-settings=preferredColorScheme=0');
like($dom, qr/<html lang="en" class="dark">/, 'the theme follows the system');
is(scalar(() = $dom =~ /role="img"/g), 10, 'ten plots are drawn');
like($dom, qr{orders: 1 dead letter.*orders</span><b>1\.23k</b>.*<td>1,233</td>}s, 'findings, legends and tables show the figures');
like($dom, qr{<button>&lt;/script&gt;&lt;img src=x&gt;</button>}, 'a name is only text');

$dom = rendered($node, q{for (const button of ['td button', 'header button']) document.querySelector(button).click(); pointTo(0)});
like($dom, qr{class="dark".*Messages of orders.*orders</span><b>0</b>}s, 'the theme, a queue and a moment can be chosen');

$node->sql(q{select queue_create('brief', '{"retention": "1 us"}');
	select queue_push('small', '1'), queue_push('brief', '1'); alter system set qlog.retention_naptime = '100ms'; select pg_reload_conf()});
$node->poll_sql(q{select removed_unread = 1 from qlog_stat_queues where queue = 'brief'});
$node->sql(q{select queue_set('brief', 'retention', '1 day'), queue_set('small', 'max_bytes', '1'), queue_purge_dead('orders')});
$dom = rendered($node, '');
like($dom, qr/Critical.*small: The limit "max_bytes" is reached/s, 'a refusal is a finding');
like($dom, qr/Critical.*brief: Retention removed unread messages/s, 'so is a loss');
unlike($dom, qr/Healthy/, 'and the server is not called healthy');

$node->backup('base');
my $standby = QlogNode->new('standby');
$standby->init_from_backup($node, 'base', has_streaming => 1);
$standby->start;
$standby->poll_sql('select state from qlog_stat_server', 'standby');
like(rendered($node, ''), qr{Standbys.*>standby</td>}s, 'the primary lists its standby');
like(rendered($standby, ''), qr/1,233.*This standby.*following/s, 'a standby has a report too');

my $short = QlogNode->started('short', conf => ['qlog.state_memory = 4MB']);
$short->sql(q{select count(queue_push('hog', '1')) from generate_series(1, 40000);
	select count(*) from generate_series(1, 40) i, queue_pop('hog', 1000 + 0 * i, lease => '1 h')});
like(rendered($short, ''), qr/Critical.*hog: The limit "memory" is reached/s, 'a starved queue is a finding');

done_testing();
