# qlog_move refuses a green that would run the jobs of pg_cron, and the way on that it names works.
#
# Needs: python3 rsync postgresql-VERSION-cron

use strict;
use warnings;

use QlogBlueGreen;
use QlogOperator;
use Test::More;

my ($blue, $green) = QlogBlueGreen::servers("shared_preload_libraries = 'qlog, pg_cron'", 'cron.use_background_workers = on');
my $move = QlogBlueGreen->between($blue, $green);
my $can_pause = $green->sql(q{select count(*) from pg_settings where name = 'cron.launch_active_jobs'});
my $advice = $can_pause ? 'Set cron.launch_active_jobs = off' : 'Deactivate them on blue';
my $refusal = qr/Green would run these jobs of pg_cron while it is closed: 1\. $advice/;

$blue->sql(q{create extension qlog; create extension pg_cron;
	create table fees (id uuid primary key default gen_random_uuid(), port int default current_setting('port')::int);
	select cron.schedule('0 3 30 2 *', 'insert into fees default values')});
$move->fails(['prepare'], $refusal, 'an active job is refused');
$blue->sql('select cron.alter_job(1, active => false)');
$move->succeeds(['prepare'], qr/^Green follows/m, 'an inactive one is not');
$blue->sql('select cron.alter_job(1, active => true)');
$move->fails(['switch'], $refusal, 'a job that is activated later is refused too');

# The job becomes due each minute. With a pg_cron that can be paused, it goes on running on blue.
$green->stop->set('cron.launch_active_jobs = off')->start if $can_pause;
$blue->sql("select cron.alter_job(1, schedule => '* * * * *', active => '$can_pause')");
$green->await(q{select schedule = '* * * * *' from cron.job});
$green->stop->start;

my $after_tick = $blue->sql(q{select date_trunc('minute', now()) + '63 s'});

$blue->await($can_pause ? 'select count(*) > 0 from fees' : "select now() > '$after_tick'");
$move->succeeds(['check'], qr/\ANothing stands in the way/, 'after the advice, nothing runs on green');
$blue->stop->set('cron.launch_active_jobs = off')->start if $can_pause;

my $fees = $blue->sql('table fees order by id');

$move->succeeds(['switch'], $can_pause ? qr/reset cron.launch_active_jobs/ : qr/^Green is open/m, 'green opens');
is($green->sql('table fees order by id'), $fees, "it has only blue's fees");
$green->sql($can_pause ? 'alter system reset cron.launch_active_jobs; select pg_reload_conf()' : 'select cron.alter_job(1, active => true)');
ok($green->poll_query_until('postgres', 'select count(*) > 0 from fees where port = ' . $green->port), 'and then runs the job');

done_testing();
