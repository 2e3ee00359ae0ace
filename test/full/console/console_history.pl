# The console shows the history of jobs, in Chromium: a job's attempts, the finished jobs, the plots, and what is missing.
# Needs: chromium-headless-shell
# Needs from npm: pg@8 playwright-core@1.66
# Needs the console

use strict;
use warnings;

use QlogConsole;
use QlogNode;
use Test::More;

my $node = QlogNode->started('main', conf => ['fsync = off']);

$node->sql('create database old');
$node->safe_psql('old', q{create extension qlog version '3.0'});
browser_tests_ok($node, 'history.js',
	'crash' => sub { $node->restart; $node->stop('immediate'); $node->start; },
	'let two days pass' => sub { $node->restart; $node->advance_clock('2 days'); });
$node->stop;

done_testing();
