# Django's tasks, with the newest Django.
# Needs: python3-pip python3-setuptools python3-wheel
# Needs from conda-forge: python=3.13 django=6.0.3 psycopg=3.2.3

use strict;
use warnings;

use QlogDjango;
use Test::More;

django_tests_ok();

done_testing();
