# Patroni with etcd and three servers, set up as in doc/operations/replication.md.
#
# Needs: patroni python3-etcd etcd-server

use strict;
use warnings;

use HTTP::Tiny;
use JSON::PP;
use PostgreSQL::Test::Utils;
use QlogManaged;
use Test::More;

my ($etcd, @nodes) = map { QlogManaged->new($_) } qw(etcd a b c);
my %api = map { $_->name => '127.0.0.1:' . PostgreSQL::Test::Cluster::get_free_port() } $etcd, @nodes;
my $peer = 'http://127.0.0.1:' . $etcd->port;

delete $ENV{PGAPPNAME};
$etcd->launch('etcd', '--data-dir', $etcd->data_dir, '--initial-cluster', "default=$peer",
	'--listen-peer-urls', $peer, '--initial-advertise-peer-urls', $peer,
	'--listen-client-urls', "http://$api{etcd}", '--advertise-client-urls', "http://$api{etcd}");

sub config_file { my ($node) = @_; return $node->basedir . '/patroni.yml' }
sub run_node { my ($node) = @_; return $node->launch('patroni', config_file($node)) }

# Does the node's health check give it this role?
sub has_role { my ($node, $role) = @_; return HTTP::Tiny->new->get("http://$api{ $node->name }/$role")->{success} }

foreach my $node (@nodes)
{
	my $address = '127.0.0.1:' . $node->port;

	# JSON is YAML. Both standbys are synchronous, because only such a standby can be the target of a switchover.
	append_to_file(config_file($node), encode_json({
		scope => 'qlog',
		name => $node->name,
		restapi => { listen => $api{ $node->name }, connect_address => $api{ $node->name } },
		etcd3 => { host => $api{etcd} },
		watchdog => { mode => 'off' },
		bootstrap => {
			initdb => [ { encoding => 'UTF8' }, { locale => 'C.UTF-8' }, { auth => 'trust' } ],
			dcs => {
				ttl => 20, loop_wait => 2, retry_timeout => 8,
				synchronous_mode => \1, synchronous_mode_strict => \1, synchronous_node_count => 2,
				postgresql => { use_pg_rewind => \1, parameters => \%QlogManaged::settings } } },
		postgresql => {
			listen => $address,
			connect_address => $address,
			data_dir => $node->data_dir,
			pgpass => $node->basedir . '/pgpass',
			basebackup => { checkpoint => 'fast' },
			parameters => { unix_socket_directories => $node->host },
			authentication => { superuser => { username => scalar getpwuid($>) }, replication => { username => 'replicator' } } } }));
	run_node($node);
	$node->wait_until(sub { sleep 1; has_role($node, 'primary') }, 'the first primary') if $node == $nodes[0];
}

QlogManaged::scenario(
	\@nodes,
	settled => sub { !grep { !has_role($_, 'primary') && !has_role($_, 'synchronous') } @_ },
	rejoin => \&run_node,
	switch => sub {
		my ($from, $to) = @_;

		system_or_bail('patronictl', '-c', config_file($from), qw(switchover --force --candidate), $to->name);
		$to->wait_until(sub { sleep 1; has_role($to, 'primary') }, 'the switchover');
	});
like(slurp_file($nodes[0]->logfile), qr/pg_rewind exit code=0/, 'pg_rewind has brought the old primary back');
done_testing();
