# Judges whether gauges go on growing. A sample is a hash from the names of gauges to their values, and each name ends with its unit.

package QlogGrowth;

use strict;
use warnings;

use List::Util qw(uniq);

# The rise that is put down to chance. It does not depend on the length of the run, so a longer run finds a slower leak.
# The first pattern that matches the name counts.
my @SLACK = (
	[ qr/^node runner: memory/ => 16 << 20 ],    # V8 takes and returns memory in large steps. The gauge of its heap is the finer one.
	[ qr/^node runner: heap/ => 2 << 20 ],    # It also holds the code that V8 compiles in the first minutes.
	[ qr/^python runner: memory/ => 4 << 20 ],    # Each thread slowly fills a cache of malloc. Here too the gauge of the heap is finer.
	[ qr/^python runner: heap/ => 1000 ],
	[ qr/ backend of producer: memory/ => 6 << 20 ],    # Its cache of 16,384 names of partitions takes 5 MB, and an hour to fill.
	[ qr/ backend of .*: memory/ => 2 << 20 ],    # PostgreSQL caches plans and catalogs as it meets them.
	[ qr/: open tables, descriptors/ => 30 ],    # And it keeps the files of tables open.
	[ qr/: memory, bytes/ => 512 << 10 ],
	[ qr/: (replication|pg_wal), bytes/ => 32 << 20 ],    # These come in segments of 16 MB.
	[ qr/: HISTORY, bytes/ => 15 << 20 ],    # This ring takes 1,440 periods to reach its size of 14 MB.
	[ qr/ state: index, bytes/ => 256 << 10 ],    # This cache may take all of qlog.index_memory.
	[ qr/ state: index, objects/ => 5500 ],
	[ qr/ state: .*, bytes$/ => 16 << 10 ],
	[ qr/, bytes$/ => 1 << 20 ],
	[ qr/, (descriptors|threads|connections|pages)$/ => 4 ],
	[ qr/, mappings$/ => 100 ],
	[ qr/, (files|objects|rows)$/ => 10 ]);

sub slack
{
	my ($gauge) = @_;
	my ($rule) = grep { $gauge =~ $_->[0] } @SLACK;

	return $rule ? $rule->[1] : die "the gauge \"$gauge\" has no known unit";
}

# The quartiles of a gauge in one quarter (0 to 3) of the samples. A gauge that a sample lacks is 0 there.
sub quartiles
{
	my ($samples, $gauge, $quarter) = @_;
	my @values = sort { $a <=> $b } map { $_->{$gauge} // 0 } @$samples[ int(@$samples * $quarter / 4) .. int(@$samples * ($quarter + 1) / 4) - 1 ];

	return { low => $values[ @values / 4 ], median => $values[ @values / 2 ], high => $values[ @values * 3 / 4 ] };
}

# Returns a hash for each gauge: its name, its `early` and `late` level, and whether it `grows`. The first quarter of the samples is the warm-up.
sub verdicts
{
	my @samples = @_;
	my @verdicts;

	foreach my $gauge (sort { $a cmp $b } uniq map { keys %$_ } @samples)
	{
		my ($early, $middle, $late) = map { quartiles(\@samples, $gauge, $_) } 1 .. 3;

		# Low late values are compared with high early ones, so that a gauge which only swings passes. So does one that has risen and come to rest.
		my $grows = $late->{low} > $early->{high} + slack($gauge) && $late->{median} > $middle->{median};

		push @verdicts, { gauge => $gauge, early => $early->{median}, late => $late->{median}, grows => $grows };
	}
	return @verdicts;
}

1;
