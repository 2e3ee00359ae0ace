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
my $push_event = q{select queue_push('webhooks', '[]', 'shop')};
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
import http.server, json, os, threading
class Service(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        texts = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        self.send_response(200)
        self.end_headers()
        self.wfile.write(json.dumps([[1]] * len(texts)).encode())
service = http.server.HTTPServer(("127.0.0.1", 0), Service)
threading.Thread(target=service.serve_forever, daemon=True).start()
os.environ.update(EMBED_URL=f"http://127.0.0.1:{service.server_port}", no_proxy="127.0.0.1")
PYTHON

my $node_service = <<'JS';
import { once } from 'node:events';
import { createServer } from 'node:http';
import { json } from 'node:stream/consumers';
const service = createServer(async (request, response) => response.end(JSON.stringify((await json(request)).map(() => [1]))));
await once(service.listen(0, '127.0.0.1'), 'listening');
process.env.EMBED_URL = `http://127.0.0.1:${service.address().port}`;
JS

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
	'doc/containers.md' => { setup => 'set client_min_messages = warning; drop extension qlog cascade; drop schema if exists qlog' },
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
				before => qq{import celery\napp = celery.Celery(broker="qlog_pg.celery:Transport+postgresql:///shop")\n$celery_task},
				after => $celery_worker,
				until => acked('celery', 3)
			} ]
	},
	'doc/howto/django-tasks.md' => {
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
	'doc/howto/example-workers.md' => {
		setup => q{set role app; create table purchases as select 1 as id, true as paid},
		blocks => [ { block => qr/no such purchase/, sql => q{select queue_reject(lease_id, reason => 'no such purchase') from queue_pop('purchases')} } ]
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
	'doc/howto/node.md' => { setup => $payments, blocks => [ { block => qr/runner\.run/, until => $are_paid } ] },
	'doc/howto/patterns.md' => { setup => $jobs },
	'doc/howto/python.md' => {
		setup => $payments,
		blocks => [ { block => qr/AsyncRunner/, sql => $push_payments, until => 'count(*) = 6 from payment' }, { block => qr/runner\.run/, until => $are_paid } ]
	},
	'doc/howto/ruby.md' => { setup => q{set role app; select queue_create('active_job.default')} },
	'doc/howto/services.md' => {
		blocks => [
			{ block => qr/def embed/, before => $python_service, until => 'count(*) >= 100 from embeddings' },
			{ block => qr/fetch\(String/, before => $node_service, until => 'count(*) >= 100 from embeddings' },
			{
				block => qr/def deliver/,
				sql => $push_event,
				before => $python_service . <<~'PYTHON',
					import psycopg
					with psycopg.connect() as db:
					    db.execute("UPDATE receivers SET url = %s", [os.environ["EMBED_URL"]])
					PYTHON
				until => acked('webhooks', 1)
			},
			{
				block => qr/webhooks: \{/,
				sql => $push_event,
				before => $node_service . <<~'JS',
					import pg from 'pg';
					await new pg.Pool().query('UPDATE receivers SET url = $1', [process.env.EMBED_URL]);
					JS
				until => acked('webhooks', 1)
			} ]
	},
	'doc/howto/sql-worker.md' => {
		setup => $jobs,
		blocks => [
			{ block => qr/def ship/, until => q{count(*) = 1 from parcel, job_outcomes where queue = 'shipping'} },
			{ block => qr/def work/, until => q{count(*) = 1 from label, qlog_dead_letters where queue = 'labels'} } ]
	},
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
	'doc/howto/throttling.md' => {
		blocks => [ { block => qr/def call/, sql => q{select queue_push('calls', '1', 'eve')}, until => q{count(*) = 1 from turn where tenant = 'eve'} } ]
	},
	'doc/howto/workers.md' => { setup => $payments },
	'doc/operations/backup.md' => { setup => q{set role app; select queue_push('orders', '1')} },
	'doc/operations/citus-workers.md' => { blocks => [ { block => qr/./, not_run => 'it needs Citus' } ] },
	'doc/operations/citus.md' => { blocks => [ { block => qr/./, not_run => 'it needs Citus' } ] },
	'doc/operations/damage.md' => { new_server => 1, as_superuser => 1, prepare => \&damage_audit },
	'doc/operations/disk.md' => { as_superuser => 1 },
	'doc/operations/erase.md' => { as_superuser => 1, setup => q{select queue_push('orders', '1', 'customer-17')} },
	'doc/operations/going-live.md' => { as_superuser => 1 },
	'doc/operations/replication.md' => { setup => 'set role app; create table orders (id int)' },
	'doc/operations/router.md' => { blocks => [ { block => qr/./, not_run => 'it names other hosts, and rolling_deployment has a router' } ] },

	# One partition waits for a lease, and another for a retry.
	'doc/operations/troubleshooting.md' => {
		setup => q{
			set role app;
			select queue_push('orders', '{}', p) from unnest('{ann,ann,ann,bob,bob}'::text[]) p;
			select queue_pop('orders', partition => 'ann', lease => '1 h');
			select queue_nack(lease_id, retry_after => '1 h') from queue_pop('orders', partition => 'bob')}
	},
	(map { ("doc/reference/$_.md" => { setup => $jobs }) } qw(flows handlers jobs outcomes steps)),
	(map { ("doc/reference/$_.md" => { setup => $payments . $push_payments }) } qw(node python)),
	'doc/tour.md' => {
		setup => q{set role app; select queue_push('mail', '{"to": "ann@example.com"}')},
		blocks => [ { block => qr/runner\.run/, until => acked('mail', 1) } ]
	},
};
