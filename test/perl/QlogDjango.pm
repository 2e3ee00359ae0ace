# Runs the tests of test/clients/jobs/django in a new project, which has the installed package and the code of doc/howto/django.md.

package QlogDjango;

use strict;
use warnings;

use Exporter 'import';
use IPC::Run ();
use PostgreSQL::Test::Utils;
use QlogNode;
use QlogPage;
use Test::More;

our @EXPORT = qw(django_tests_ok);

sub django_tests_ok
{
	plan skip_all => 'Django 6 comes from conda-forge, which needs micromamba' unless $ENV{TEST_CONDA};

	my $node = QlogNode->started('main', extension => 0, conf => [ 'fsync = off', 'max_connections = 50' ]);
	my $dir = PostgreSQL::Test::Utils::tempdir;
	my $python = "$ENV{TEST_CONDA}/bin/python";

	# The pages of earlier releases run here too, and have these blocks in another order.
	my @blocks = page_blocks('doc/howto/django.md', 'python');
	my ($tasks) = grep { $_->{code} =~ /^\@task/m } @blocks;
	my ($settings) = grep { $_->{code} =~ /^TASKS =/m } @blocks;
	my ($test_settings) = grep { $_->{code} =~ /"TEMPLATE"/ } @blocks;
	my (undef, $make_template) = page_blocks('doc/howto/django.md', 'sh');

	$node->sql('create role plain; create role app login createdb in role plain; grant set on parameter qlog.auto_create to app');
	local @ENV{qw(PGHOST PGPORT PGUSER PGDATABASE PYTHONPATH)} = ($node->host, $node->port, 'app', 'postgres', "$dir/packages");
	my $superuser = getpwuid $<;

	system_or_bail('sh', '-ec', $make_template->{code} =~ s/-U postgres/-q -U $superuser/gr);

	# The tests of a release bring a sitecustomize.py, which leads their private names to today's code.
	system_or_bail('sh', '-ec', qq{
		cd '$dir'
		cp -r '$ENV{TEST_INPUTS}/doc/clients/python' source
		python3 -m pip install -q --no-index --no-deps --no-compile --no-build-isolation --target packages ./source
		if [ -e source/sitecustomize.py ]; then cp source/sitecustomize.py packages; fi
		rm -r source
		'$python' -m django startproject mysite
		cp -r '$ENV{TEST_INPUTS}/test/clients/jobs/django/shop' mysite
		chmod -R u+w mysite
		echo 'import shop.mails; urlpatterns = []' >mysite/mysite/urls.py});
	append_to_file("$dir/mysite/shop/page.py", "from .models import Account\n$tasks->{code}");
	append_to_file("$dir/mysite/mysite/settings.py", "from shop.settings import *\n$settings->{code}$test_settings->{code}");

	my $passed = IPC::Run::run([ $python, "$dir/mysite/manage.py", qw(test --noinput --keepdb shop) ], '<', \undef, '&>', \my $output, init => sub { chdir "$dir/mysite" });
	ok($passed && $output =~ /^Ran [1-9]/m, "the project's tests pass") or diag $output;
	$node->stop;
	return;
}

1;
