# The Python package's examples of batches, ORMs and tests, and that of its README.
# Needs: python3-psycopg python3-psycopg2 python3-sqlalchemy python3-django tzdata

use strict;
use warnings;

use IPC::Run ();
use PostgreSQL::Test::Utils;
use QlogClient;
use QlogNode;
use QlogPage;
use Test::More;

my $package = "$ENV{TEST_INPUTS}/doc/clients/python";
my $node = client_server();

local @ENV{qw(PYTHONPATH PGHOST)} = ($package, $node->host);

# Runs a block of a page between two pieces of code, with the three payments in their queues.
sub block_ok
{
	my ($block, $before, $after) = @_;
	my $program = ($before // '') . $block->{code} . ($after // '');

	$node->sql(q{
		delete from payment; delete from qlog_messages;
		select queue_push(case n when 1 then 'urgent' else 'payments' end, json_build_object('id', n, 'amount', 10 * n)) from generate_series(1, 3) n});
	IPC::Run::run([ 'timeout', $PostgreSQL::Test::Utils::timeout_default, 'env', 'PGUSER=app', 'python3', '-c', $program ], '<', \undef, '&>', \my $printed);
	return is("$? $printed", "0 $block->{output}", "$block->{place} runs, and prints what it says");
}

sub paid { return $node->sql('select sum(amount) from payment'); }

block_ok(example_block('batches.py'));
is(paid(), 50, 'the batch is stored');
block_ok((page_blocks('doc/clients/python/README.md', 'python'))[0]);
cmp_ok(paid(), '>=', 10, 'a payment is stored');
block_ok((page_blocks('doc/howto/frameworks.md', 'python'))[0], q{
import django.conf, sqlalchemy.orm, threading, time
from django.db import models
django.conf.settings.configure(DATABASES={"default": {"ENGINE": "django.db.backends.postgresql", "NAME": "postgres"}})
django.setup()
class Invoice(models.Model):
    amount = models.IntegerField()
    class Meta:
        app_label, db_table = "shop", "payment"
class Payment(sqlalchemy.orm.declarative_base()):
    __tablename__ = "payment"
    id, amount = sqlalchemy.Column(sqlalchemy.Integer, primary_key=True), sqlalchemy.Column(sqlalchemy.Integer)
engine = sqlalchemy.create_engine("postgresql+psycopg2://")
}, q{
threading.Thread(target=runner.run).start()
while Invoice.objects.count() < 3:
    time.sleep(0.05)
runner.stop()
} . (page_blocks('doc/howto/testing.md', 'python'))[0]{code} . q{
import unittest
result = unittest.TestSuite([Billing('test_bill')]).run(unittest.TestResult())
assert result.wasSuccessful(), result.errors + result.failures});
is(paid(), 60, 'both ORMs have written');

# A router's ack cannot be rolled back. The first attempt fails only at its COMMIT.
SKIP:
{
	skip 'this PostgreSQL has no PL/Proxy', 1 unless $node->sql("select count(*) from pg_available_extensions where name = 'plproxy'");
	$node->sql('create database router');
	$node->safe_psql('router', qq{
		create extension qlog_router cascade;
		create server qlog foreign data wrapper plproxy options (modular_mapping '1', p0 '${\ $node->connstr} dbname=postgres');
		create user mapping for public server qlog;
		select qlog_router.spread('{0}');
		create table once (n int unique initially deferred);
		select queue_push('routed', '1', partition => 'k'), queue_push('routed', '2', partition => 'k')});
	system_or_bail('timeout', $PostgreSQL::Test::Utils::timeout_default, 'python3', '-c', q{
from qlog_pg import Runner
def handle(job):
    job.db.execute("INSERT INTO once SELECT %s FROM generate_series(1, %s)", [job.payload, 2 if job.payload == job.attempt == 1 else 1])
    if job.payload == 2:
        runner.stop()
runner = Runner("dbname=router", {"routed": handle})
runner.run()});
	is($node->safe_psql('router', "select acked, (select sum(n) from once) from qlog_stat_queues where queue = 'routed'"),
		'2|3', 'through a router, the ack follows the COMMIT');
}
$node->stop;

done_testing();
