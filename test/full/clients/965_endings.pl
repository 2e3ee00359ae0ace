# In both packages: lost replies to tries and last answers, expired jobs, attempts that are reset, and named waits.
# Needs: python3-pytest python3-psycopg python3-psycopg2 python3-sqlalchemy python3-greenlet python3-django
# Needs from npm: pg@8

use strict;
use warnings;

use QlogPackages;
use Test::More;

direct_suite_ok(pytest('python3', 'test_endings.py'));
direct_suite_ok(node_test([], 'endings.test.js'));

done_testing();
