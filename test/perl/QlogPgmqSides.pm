# The databases in which a test compares the extension pgmq with the original: "ours", and "theirs" if QLOG_PGMQ_SQL names the SQL of
# pgmq 1.12. Running a test on theirs too shows that it expects what pgmq does.

package QlogPgmqSides;

use strict;
use warnings;

use Exporter 'import';
use PostgreSQL::Test::Utils;
use QlogNode;

our @EXPORT_OK = qw(pgmq_sides);

# Starts a server and returns it with the names of the databases, ours last. Each also gets the objects of this SQL.
sub pgmq_sides
{
	my ($objects) = @_;
	my $node = QlogNode->started('main', extension => 0, conf => [ 'fsync = off', 'log_statement = none', 'log_min_error_statement = fatal' ]);
	my %install = (ours => 'create extension pgmq cascade', $ENV{QLOG_PGMQ_SQL} ? (theirs => slurp_file($ENV{QLOG_PGMQ_SQL})) : ());
	my @sides = reverse sort keys %install;

	foreach my $side (@sides)
	{
		$node->sql("create database $side");
		$node->safe_psql($side, "set client_min_messages = warning; $install{$side}; " . ($objects // ''));
	}
	return ($node, @sides);
}

1;
