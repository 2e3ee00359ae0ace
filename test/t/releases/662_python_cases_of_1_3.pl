# The table of cases that 1.3 has for runners, with Python, and its tests of Django's tasks.
# Only in a full run: the tests of 1.4 have taken these over.
# Needs: python3-psycopg python3-pip python3-setuptools python3-wheel
# Needs from conda-forge: python=3.13 django=6.0.3 psycopg=3.2.3

use strict;
use warnings;

use QlogReleasedClients;
use Test::More;

released_tests_ok('1.3', qw(clients/520_python_cases jobs/543_django_tasks));

done_testing();
