# Django's tasks, with the oldest Django that has them on conda-forge, its oldest Python, and the oldest OpenTelemetry.
# Only in a release run: it repeats 543_django_tasks with other libraries.
# Needs: python3-pip python3-setuptools python3-wheel
# Needs from conda-forge: python=3.12 django=6.0.1 psycopg=3.3.3 opentelemetry-sdk=1.31.1

use strict;
use warnings;

use QlogDjango;
use Test::More;

django_tests_ok();

done_testing();
