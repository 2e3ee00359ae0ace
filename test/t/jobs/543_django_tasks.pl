# A project of Django 6, with the settings of doc/howto/django-tasks.md and the installed package, passes the tests in test/clients/jobs/django.
# Needs: python3-pip python3-setuptools python3-wheel
# Needs from conda-forge: python=3.13 django=6.0.3 psycopg=3.2.3

use strict;
use warnings;

use IPC::Run ();
use PostgreSQL::Test::Utils;
use QlogNode;
use QlogPage;
use Test::More;

plan skip_all => 'Django 6 comes from conda-forge, which needs micromamba' unless $ENV{TEST_CONDA};

my $node = QlogNode->started('main', extension => 0, conf => ['fsync = off']);
my $dir = PostgreSQL::Test::Utils::tempdir;
my $python = "$ENV{TEST_CONDA}/bin/python";
my ($settings) = page_blocks('doc/howto/django-tasks.md', 'python');

$node->safe_psql('template1', 'create role app login createdb; create extension qlog_own_schema cascade; create extension qlog_jobs schema qlog');
local @ENV{qw(PGHOST PGPORT PGUSER PGDATABASE PYTHONPATH PYTHONPYCACHEPREFIX)} = ($node->host, $node->port, 'app', 'postgres', "$dir/packages", "$dir/cache");
system_or_bail('sh', '-ec', qq{
	cd '$dir'
	cp -r '$ENV{TEST_INPUTS}/doc/clients/python' source
	env -u PYTHONPYCACHEPREFIX python3 -m pip install -q --no-index --no-deps --no-compile --no-build-isolation --target packages ./source
	rm -r source
	'$python' -m django startproject mysite
	cp -r '$ENV{TEST_INPUTS}/test/clients/jobs/django/shop' mysite
	echo 'urlpatterns = []' >mysite/mysite/urls.py});
append_to_file("$dir/mysite/mysite/settings.py", qq{
import os
DATABASES = {"default": {"ENGINE": "django.db.backends.postgresql", "NAME": os.environ["PGDATABASE"]}}
INSTALLED_APPS = ["shop"]
$settings->{code}});

my $passed = IPC::Run::run([ $python, "$dir/mysite/manage.py", qw(test --noinput --keepdb shop) ], '<', \undef, '&>', \my $output, init => sub { chdir "$dir/mysite" });
ok($passed && $output =~ /^Ran [1-9]/m, "the project's tests pass") or diag $output;
$node->stop;

done_testing();
