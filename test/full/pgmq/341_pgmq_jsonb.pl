# A read builds jsonb by itself. Its bytes must be those that PostgreSQL makes of the same text.

use strict;
use warnings;

use QlogNode;
use Test::More;

my $DOCUMENTS = 3000;

srand 341;

sub one_of { my @choices = @_; return $choices[ rand @choices ]; }

# Runs of zeros at both ends and around the point decide the weight and the length of a numeric.
sub decimals
{
	return join '', map { one_of('0' x (1 + rand 9), int rand 10, int rand 100000) } 0 .. rand one_of(1, 3, 18);
}

sub number { return one_of('', '-') . (decimals() =~ s/^0+(?=\d)//r) . one_of('', '.' . decimals()); }

sub string
{
	my @letters = ('a' .. 'e', ' ', ', ', ']', "\xc3\xa9", one_of('x', 'x', 'x', '\"', '\\\\', '\n', '\t', '\/'));

	return '"' . join('', map { one_of(@letters) } 1 .. rand one_of(3, 8, 70)) . '"';
}

# Every 32nd member of a container is stored in another way, and keys count as members.
sub value
{
	my ($depth) = @_;
	my $kind = $depth == 0 ? rand 5 : rand 9;
	my $members = one_of(0 .. 4, $depth == 1 ? (15 .. 17, 31 .. 33, 70) : ());

	return number() if $kind < 2;
	return string() if $kind < 4;
	return one_of(qw(null true false)) if $kind < 5;
	return '[' . join(', ', map { value($depth - 1) } 1 .. $members) . ']' if $kind < 7;
	return '{' . join(', ', map { string() . ': ' . value($depth - 1) } 1 .. $members) . '}';
}

my @documents = map { value(int rand 4) } 1 .. $DOCUMENTS;

# These lie on both sides of each limit at which jsonb_in takes over.
push @documents, map { ('9' x $_, '-' . '9' x $_, '0.' . '0' x $_ . '1', '0.' . '0' x $_, '1' . '0' x $_) } 58 .. 68;
push @documents, map { ('[' x $_) . '1' . (']' x $_) } 29 .. 34;
push @documents, map { '[' . join(', ', (1) x $_) . ']' } 349524 .. 349526;

my $node = QlogNode->started('main', conf => ['fsync = off']);
my $total = @documents;

$node->sql("create extension pgmq; create table docs (id serial, doc text); insert into docs (doc) values "
	  . join(",\n", map { "('$_')" } @documents));
foreach my $way ([ sent => q{pgmq.send('sent', doc::jsonb, doc::jsonb)} ], [ pushed => q{queue_push('pushed', doc)} ])
{
	my ($queue, $call) = @$way;
	my $headers = $queue eq 'sent' ? 'doc::jsonb' : 'null::jsonb';

	$node->sql("select pgmq.create('$queue')");
	$node->sql("select count(*) from (select $call from (table docs order by id) d) s");
	is( $node->sql(
			"select count(*), count(*) filter (where record_image_eq(row(message, headers), row(doc::jsonb, $headers)))
			from pgmq.read('$queue', 30, null) join docs on id = msg_id"),
		"$total|$total",
		"documents that were $queue are read as the bytes of a cast to jsonb");
}

done_testing();
