# What the pages of the last release leave to their reader. full/releases/last_manual.pl reads this table. A page may have:
#
#   new_server     whether it shows the name of a first log
#   setup          SQL that a superuser runs first
#   prepare        a function that runs after that, and gets the server
#   as_superuser   whether the page is for a superuser
#   blocks         notes on the examples that match the pattern "block":
#
#     sql            SQL that the reader runs first
#     before, after  code around the example
#     until          the condition under which a worker has done its work
#     needs_conda    whether it needs the newest Django
#     not_run        why it cannot run here

use strict;
use warnings;

use PostgreSQL::Test::Utils;

my $jobs = 'create extension qlog_jobs schema qlog;';
my $payments = 'set role app;' . slurp_file("$ENV{TEST_INPUTS}/released/doc/clients/schema.sql") . ';';
my $push_payments = q{select queue_push(q, json_build_object('id', n, 'amount', n)) from unnest('{urgent,payments,payments}'::text[]) with ordinality t(q, n);};
my $are_paid = 'count(*) = 3 from payment';

sub acked { return "acked >= $_[1] from qlog_stat_queues where queue = '$_[0]'" }

my $django = <<'PYTHON';
import django.conf
django.conf.settings.configure(DATABASES={"default": {"ENGINE": "django.db.backends.postgresql", "NAME": "shop"}})
django.setup()
from django.db import models
class Invoice(models.Model):
    amount = models.IntegerField()
    class Meta:
        app_label, db_table = "shop", "payment"
PYTHON

my $settings_of_tasks = <<'PYTHON';
INSTALLED_APPS, DATABASES = [], {"default": {"ENGINE": "django.db.backends.postgresql", "NAME": "shop"}}
PYTHON

my $use_settings = <<'PYTHON';
import django.conf
django.conf.settings.configure(**{name: value for name, value in globals().items() if name.isupper()})
django.setup()
PYTHON

my $run_task = <<'PYTHON';
from django.core.management import call_command
from django.tasks import task
@task
def greet(): ...
greet.enqueue()
call_command("qlog_worker")
PYTHON

my $celery_task = <<'PYTHON';
@app.task(name="welcome")
def welcome(user_id): ...
PYTHON

my $celery_worker = qq{app.worker_main(["worker", "--pool=solo", "--without-mingle"])\n};
my $python_service = <<'PYTHON';
import http.server, os, threading
class Service(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200)
        self.end_headers()
service = http.server.HTTPServer(("127.0.0.1", 0), Service)
threading.Thread(target=service.serve_forever, daemon=True).start()
os.environ.update(MAPS_URL=f"http://127.0.0.1:{service.server_port}", no_proxy="127.0.0.1")
PYTHON

my $node_service = <<'JS';
import { once } from 'node:events';
import { createServer } from 'node:http';
const service = createServer((request, response) => response.end());
await once(service.listen(0, '127.0.0.1'), 'listening');
process.env.MAPS_URL = `http://127.0.0.1:${service.address().port}`;
JS

my $push_place = q{select queue_push('places', '1')};
my $is_confirmed = 'bool_and(is_confirmed) from orders';

# The second of three messages is damaged, below the checkpoints of qlog and of PostgreSQL, so the WAL cannot restore it.
sub damage_audit
{
	my ($node) = @_;

	$node->safe_psql('shop', qq{select queue_push('audit', '"$_"')}) foreach qw(first second third);
	$node->safe_psql('shop', 'select qlog_checkpoint(true); checkpoint');

	my ($file) = grep { slurp_file($_) =~ /"second"/ } glob $node->qlog_dir . '/qlog/q*/*.qlog';

	return QlogNode::patch($file, index(slurp_file($file), 'second'), 'X');
}

return {
	'doc/clients/node/README.md' => { setup => $payments },
	'doc/clients/python/README.md' => { setup => $payments },
	'doc/howto/celery.md' => {
		setup => q{create role web; create role worker; set role app; create table users (id int); select queue_create('celery')},
		blocks => [
			{ block => qr/^app = Celery/m, after => "welcome.delay(1)\n$celery_worker", until => acked('celery', 1) },
			{
				block => qr/^CELERY_BROKER/,
				before => $settings_of_tasks,
				after => qq{${use_settings}import celery\napp = celery.Celery()\napp.config_from_object("django.conf:settings", namespace="CELERY")\n}
				  . "${celery_task}with django.db.transaction.atomic():\n    welcome.delay(1)\n$celery_worker",
				until => acked('celery', 2)
			},
			{
				block => qr/send_through/,
				before => qq{import celery\napp = celery.Celery(broker="postgresql:///shop")\napp.conf.broker_transport = "qlog_pg.celery:Transport"\n$celery_task},
				after => $celery_worker,
				until => acked('celery', 3)
			} ]
	},
	'doc/howto/django.md' => {
		setup => $jobs,
		blocks => [
			{ block => qr/^TASKS =/m, needs_conda => 1, before => $settings_of_tasks, after => $use_settings . $run_task, until => 'count(*) = 1 from job_outcomes' },
			{
				block => qr/^\@task/m,
				needs_conda => 1,
				before => $settings_of_tasks . qq{TASKS = {"default": {"BACKEND": "qlog_pg.django_tasks.Backend"}}\n$use_settings},
				after => qq{export.enqueue(1)\nonboard.enqueue("ann")}
			},
			{ block => qr/"TEMPLATE"/, not_run => 'it is a setting of Django alone' } ]
	},
	'doc/howto/frameworks.md' => {
		setup => $payments . $push_payments,
		blocks => [
			{
				block => qr/SQLAlchemy\(engine\)/,
				before => $django . <<~'PYTHON',
					import sqlalchemy.orm
					class Payment(sqlalchemy.orm.declarative_base()):
					    __tablename__ = "payment"
					    id, amount = sqlalchemy.Column(sqlalchemy.Integer, primary_key=True), sqlalchemy.Column(sqlalchemy.Integer)
					engine = sqlalchemy.create_engine("postgresql+psycopg2://")
					PYTHON
				after => 'runner.run()',
				until => $are_paid
			},
			{
				block => qr/drizzle/,
				before => <<~'JS',
					import { integer, pgTable } from 'drizzle-orm/pg-core';
					import newKnex from 'knex';
					const [knex, payment] = [newKnex({ client: 'pg', connection: {} }), pgTable('payment', { id: integer(), amount: integer() })];
					JS
				after => 'await runner.run();',
				until => $are_paid
			} ]
	},
	'doc/howto/other-languages.md' => { blocks => [ { block => qr/^while True/m, until => acked('letters', 1) } ] },
	'doc/howto/rails.md' => { setup => q{set role app; select queue_create('active_job.default')} },
	'doc/howto/services.md' => {
		blocks => [
			{ block => qr/def locate/, sql => $push_place, before => $python_service, until => acked('places', 1) },
			{ block => qr/async places/, sql => $push_place, before => $node_service, until => acked('places', 1) } ]
	},

	# The last SQL of the page pauses the queue.
	'doc/howto/several-services.md' => { blocks => [ { block => qr/ensure_?queue/i, sql => q{select queue_resume('orders')} } ] },
	'doc/howto/testing.md' => {
		setup => $payments,
		blocks => [
			{
				block => qr/class Billing/,
				before => $django . <<~'PYTHON',
					from qlog_pg import Django, Handler, Runner
					runner = Runner("", {"urgent": Handler(lambda job: Invoice.objects.create(id=1, **job.payload), orm=Django())})
					PYTHON
				after => <<~'PYTHON'
					import unittest
					result = unittest.TestSuite([Billing("test_bill")]).run(unittest.TestResult())
					assert result.wasSuccessful(), result.errors + result.failures
					PYTHON
			} ]
	},
	'doc/howto/workers.md' => { setup => $payments },
	'doc/install.md' => { setup => 'set client_min_messages = warning; drop extension qlog cascade; drop schema if exists qlog' },
	'doc/node.md' => { blocks => [ { block => qr/export const runner/, after => 'await runner.run();', until => $is_confirmed } ] },
	'doc/operations/going-live.md' => { as_superuser => 1, setup => q{create role worker; select queue_create('mail')} },
	'doc/operations/memory-and-disk.md' => { as_superuser => 1 },
	'doc/operations/replication.md' => { setup => 'set role app; create table orders (id int)' },
	'doc/operations/several-servers.md' => { blocks => [ { block => qr/./, not_run => 'it needs Citus' } ] },

	# The queue "audit" is damaged. In "orders", one partition waits for a lease, and another for a retry.
	'doc/operations/troubleshooting.md' => {
		new_server => 1,
		as_superuser => 1,
		prepare => sub {
			damage_audit($_[0]);
			$_[0]->safe_psql('shop', $_) foreach q{select queue_push('orders', '{}', p) from unnest('{ann,ann,ann,bob,bob}'::text[]) p},
			  q{select queue_pop('orders', partition => 'ann', lease => '1 h')},
			  q{select queue_nack(lease_id, retry_after => '1 h') from queue_pop('orders', partition => 'bob')};
		}
	},
	'doc/python.md' => {
		blocks => [
			{ block => qr/^runner = Runner/m, after => 'runner.run()', until => $is_confirmed },
			{
				block => qr/AsyncRunner/,
				sql => q{insert into orders values (2, 'bob@example.org'); select queue_push('confirmations', '{"order": 2}')},
				after => "import asyncio\nasyncio.run(runner.run())",
				until => $is_confirmed
			} ]
	},
	'doc/reference/consume.md' => { setup => q{set role app; select queue_create('orders')} },
	(map { ("doc/reference/$_.md" => { setup => $jobs }) } qw(handlers jobs)),
};
