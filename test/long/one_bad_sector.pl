# One sector of one of qlog's files is zeroed: after a kill, in a base backup, or on a standby. An operator follows doc/operations/troubleshooting.md.
# The queues must then hold what a table holds that got the same work, but for the work of that sector, and for all of it if the WAL has it.
#
# The first server has default settings. The second has small files and a local queue, so that there are files of every kind.
# QLOG_SEED draws the work and the places, QLOG_ROUNDS is the number of sectors in the logs of each copy, and QLOG_CASES selects copies by name.

use strict;
use warnings;

use File::Find ();
use List::Util qw(max min);
use PostgreSQL::Test::Utils;
use QlogCopy;
use QlogWire;
use Test::More;
use Time::HiRes qw(sleep);

QlogNode::plain_layout();
srand($ENV{QLOG_SEED} // 1);

my $ROUNDS = $ENV{QLOG_ROUNDS} // 12;
my $SECTOR = 512;
my $images = PostgreSQL::Test::Utils::tempdir;
my $servers = 0;

# ------------------------------------------------------------------------------------------------
# The work
# ------------------------------------------------------------------------------------------------

# A server with PostgreSQL's and qlog's defaults, and these settings.
sub server
{
	my ($name, @settings) = @_;
	my $node = QlogNode->new($name);

	$node->init(allows_streaming => 1);
	unlink $node->data_dir . '/postgresql.conf';
	$node->append_conf('postgresql.conf', join "\n", "shared_preload_libraries = 'qlog'", "listen_addresses = ''",
		"unix_socket_directories = '" . $node->host . "'", 'port = ' . $node->port, @settings);
	$node->start;
	$node->sql('create extension qlog; create table twin (n int primary key, queue text)');
	return $node;
}

# Runs turns of pushes and pops. %$sent gets the queue and the key of each message.
sub work
{
	my ($node, $sent, $queues, $turns) = @_;
	my $session = QlogWire->to($node);
	my $run = sub { my $result = $session->query($_[0]); die $result->{message} if $result->{error}; return $result->{rows} };

	foreach (1 .. $turns)
	{
		foreach my $queue (@$queues, @$queues)
		{
			my $n = 1 + keys %$sent;
			my $key = $queue eq 'keys' ? 'k' . int(rand 50) : 'user ' . int($n / 20);
			my $dedup = $n % 5 == 0 ? "'id $n'" : 'NULL';
			my $text = rand() < 0.9 ? 'x' x rand 80 : join '', map { chr(97 + rand 26) } 1 .. 3000;
			my $push = qq{select queue_push('$queue', '{"n": $n, "text": "$text"}', '$key', dedup_id => $dedup)};
			my $row = "insert into twin values ($n, '$queue')";

			# Some records span several sectors. They stay readable for the test, which must know whose they are.
			$push = "set local qlog.compression_level = 0; $push" if length $text > $SECTOR;
			$run->($_) foreach rand() < 0.3 ? "$row; $push" : ($push, $row);
			$sent->{$n} = "$queue/$key";
		}
		my $pop = "queue_pop('$queues->[rand @$queues]', auto_ack => true)";

		if (rand() < 0.5) { $run->("delete from twin where n in (select (payload->>'n')::int from $pop)") }
		else              { $run->("delete from twin where n = $_->[0]") foreach @{ $run->("select payload->>'n' from $pop") } }
		sleep 0.02;
	}
	return;
}

# Fills closed log files, their indexes, and files of dedup ids.
sub fill_files
{
	my ($node) = @_;

	$node->sql(q{select queue_create('bulk', '{"compression_level": 0}')});
	$node->sql("insert into twin select -n, 'bulk' from generate_series($_ * 500 + 1, $_ * 500 + 500) n,
		queue_push('bulk', json_build_object('n', -n, 'text', repeat('x', 1200))::text, dedup_id => n::text)") foreach 0 .. 9;
	$node->wait_until(sub { $node->sql('select qlog_checkpoint()'); my @merged = glob $node->qlog_dir . '/qlog/q*/*.qdx' }, 'a merged index');
	return;
}

sub keep_copy
{
	my ($node, $name) = @_;

	unlink $node->qlog_dir . '/pgsql_tmp.qlog_reserve';
	QlogCopy::directory($node->data_dir, "$images/$name");
	return "$images/$name";
}

# Does the work, and returns the copies to damage. `in_wal` is the first message whose entry the WAL of a copy has.
sub make_copies
{
	my ($name, $queues, @settings) = @_;
	my $node = server($name, @settings);
	my $standby = QlogNode->new("$name-standby");
	my (%sent, @copies);

	$node->sql("select queue_create('$_', '" . ($_ eq 'local' ? '{"replication": "none"}' : '{}') . "')") foreach @$queues;
	fill_files($node) if @settings;
	work($node, \%sent, $queues, 40);
	$node->sql(q{select queue_create('dropped')});
	$node->sql(q{select queue_drop('dropped')});
	$node->wait_until(sub { $node->sql('select qlog_checkpoint(true)'); -e $node->qlog_dir . '/FLOOR' }, 'a low-water mark');
	$node->backup('standby');
	$standby->init_from_backup($node, 'standby', has_streaming => 1);
	$standby->append_conf('postgresql.conf', "unix_socket_directories = '" . $standby->host . "'");
	$standby->start;
	my $in_standby = 1 + keys %sent;

	# The work just before a checkpoint of PostgreSQL is in neither qlog's checkpoint nor the WAL of the backup.
	work($node, \%sent, $queues, 60);
	$node->backup('base');
	my $in_wal = 1 + keys %sent;

	work($node, \%sent, $queues, 90);
	$node->wait_for_catchup($standby);
	$_->kill9_everything foreach $node, $standby;
	push @copies, { name => 'after a kill', path => keep_copy($node, "$name-kill"), in_wal => $in_wal };
	push @copies, { name => 'on a standby', path => keep_copy($standby, "$name-standby"), in_wal => $in_standby, is_standby => 1 };
	system_or_bail('cp', '-a', $node->data_dir . '/pg_wal/.', $node->backup_dir . '/base/pg_wal');
	push @copies, map { { name => $_, path => $node->backup_dir . '/base', in_wal => $in_wal, is_backup => 1, has_signal => scalar /archive/ } }
	  'in a base backup', 'in a base backup with archive recovery';

	# The same without a backup: a kill just after that checkpoint.
	my %earlier = %sent;

	$node->start;
	work($node, \%sent, $queues, 30);
	$node->sql('checkpoint');
	$in_wal = 1 + keys %sent;
	work($node, \%sent, $queues, 3);
	$node->kill9_everything;
	$_->{sent} = \%earlier foreach @copies;
	push @copies, { name => 'after a checkpoint and a kill', path => keep_copy($node, "$name-late"), in_wal => $in_wal, sent => \%sent };

	# Only a kill keeps a local queue.
	$_->{queues} = [ @$queues, @settings ? 'bulk' : () ] foreach @copies;
	$_->{queues} = [ grep { $_ ne 'local' } @{ $_->{queues} } ] foreach grep { $_->{is_standby} || $_->{is_backup} } @copies;
	return @copies;
}

# ------------------------------------------------------------------------------------------------
# The damage
# ------------------------------------------------------------------------------------------------

# The files of a copy that hold anything, by their kind.
sub files_by_kind
{
	my ($directory) = @_;
	my %files;

	File::Find::find({ no_chdir => 1, wanted => sub {
		my $name = substr $_, length($directory);

		return if !-f || !-s || $name =~ /pgsql_tmp|lock\.mdb|\.cut\./ || slurp_file($_) !~ /[^\0]/;
		push @{ $files{ $name =~ /\.qlog$/ ? 'log' : $name =~ /\.(q\w+)$/ ? $1 : $name =~ m{(\w+)(?:\.\w+)?$} && $1 } }, $name;
	} }, $directory);
	return map { $_ => [ sort @{ $files{$_} } ] } keys %files;
}

# The records of a log file, each with its place, its entry, the messages that it holds, and the key that it creates.
sub records
{
	my ($bytes) = @_;
	my @records;

	for (my $at = 32; $at + 49 <= length $bytes && (my $size = unpack 'V', substr $bytes, $at, 4);)
	{
		my $record = substr $bytes, $at, $size + 4;

		push @records, { from => $at, to => $at + $size + 4, seq => unpack('Q<', substr $record, 12, 8),
			messages => [ $record =~ /"n" ?: (-?\d+)/g ], keys => [ $record =~ /(k\d+|user \d+)\z/ ] };
		$at += $size + 4;
	}
	return @records;
}

# Zeroes a sector. Half of those in logs lie within the second before PostgreSQL's checkpoint or the end. Returns what the sector held.
sub zero_sector
{
	my ($copy, $directory, $name, $is_recent) = @_;
	my $bytes = slurp_file("$directory$name");
	my $written = length($bytes =~ s/\0+\z//r);
	my $at = $SECTOR * int(($is_recent ? max(0, $written - rand 6000) : rand $written) / $SECTOR);
	my @all = $name =~ /\.qlog$/ ? records($bytes) : ();
	my %entries = map { $_->{seq} => 1 } grep { $_->{to} > $at && $_->{from} < $at + $SECTOR } @all;

	QlogNode::patch("$directory$name", $at, "\0" x min($SECTOR, length($bytes) - $at));
	my @hit = grep { $entries{ $_->{seq} } } @all;

	return { at => $at, entries => \%entries, messages => [ map { @{ $_->{messages} } } @hit ], keys => [ map { @{ $_->{keys} } } @hit ] };
}

# The seq of the entry of a message, from the copy's undamaged logs.
sub seq_of
{
	my ($copy, $n) = @_;

	foreach my $record (map { records(slurp_file($_)) } glob "$copy->{path}/qlog/qlog/q*/*.qlog")
	{
		return $record->{seq} if grep { $_ == $n } @{ $record->{messages} };
	}
	return 2**62;
}

# ------------------------------------------------------------------------------------------------
# The operator
# ------------------------------------------------------------------------------------------------

sub messages_of { return $_[0]->sql("select coalesce(sum(messages), 0) from qlog_repair($_[1], $_[2])") }

# Repairs a queue, or a refused start if that is NULL. Notes the step, and the messages that the dry run and the repair name.
sub repair
{
	my ($node, $queue, $done) = @_;

	push @{ $done->{steps} }, $queue eq 'NULL' ? 'repair of the start' : 'repair of a queue';
	$done->{is_bound} ||= $node->sql("select count(*) from qlog_repair($queue) where action ~ 'lower bound'");
	$done->{announced} += messages_of($node, $queue, 'true');
	$done->{given_up} += messages_of($node, $queue, 'false');
	return;
}

# Follows the manual until all queues serve, and returns what had to be done.
sub follow_manual
{
	my ($node, $copy, $name) = @_;
	my $done = { steps => [], announced => 0, given_up => 0 };

	for (my $tries = 0; (my $error = QlogCopy::error($node)) ne '' && $tries < 4; $tries++)
	{
		note $error;
		if ($error =~ /qlog_repair\(NULL\)/) { repair($node, 'NULL', $done) }
		elsif ($error =~ /allow_gap|55000|replication\/stash/)
		{
			push @{ $done->{steps} }, 'allow_gap';
			$node->sql('alter system set qlog.allow_gap = on; select pg_reload_conf()');
			$node->wait_until(sub { QlogCopy::error($node) ne $error }, 'another start');
		}
		else
		{
			# Any backup has these files, since they do not change.
			$name =~ /IDENTITY|LANES/ or die "the manual has no remedy: $error";
			push @{ $done->{steps} }, 'a good copy';
			$node->stop;
			system_or_bail('cp', "$copy->{path}/qlog$name", $node->qlog_dir . $name);
			$node->start;
		}
	}
	foreach my $queue (@{ $copy->{queues} })
	{
		my $is_in_service = !defined $node->sqlstate("begin; select queue_push('$queue', '0'); rollback");

		repair($node, "'$queue'", $done) if !$is_in_service || $node->sql("select count(*) from qlog_verify('$queue')");
	}
	return $done;
}

# ------------------------------------------------------------------------------------------------
# The verdict
# ------------------------------------------------------------------------------------------------

# The messages that only the table has, those that only the queues have, and the number that came twice.
sub compare
{
	my ($node, $copy) = @_;
	my $queues = join ', ', map { "'$_'" } @{ $copy->{queues} };
	my %rows = map { $_ => 1 } split /\n/, $node->sql("select n from twin where queue in ($queues)");
	my %popped;

	# A lease whose ack is lost would end by itself.
	$node->sql('select queue_release(lease_id) from qlog_leases');
	foreach my $queue (@{ $copy->{queues} })
	{
		while (my @batch = split /\n/, $node->sql("select payload->>'n' from queue_pop('$queue', 1000, max_partitions => 100, auto_ack => true)"))
		{
			$popped{$_}++ foreach @batch;
		}
	}
	return ([ sort grep { !$popped{$_} } keys %rows ], [ sort grep { !$rows{$_} } keys %popped ], scalar grep { $_ > 1 } values %popped);
}

# The messages that a sector may cost: its own, and those of a key whose creation it held.
sub at_stake
{
	my ($copy, $sector) = @_;
	my $sent = $copy->{sent};
	my %keys = map { $_ => 1 } @{ $sector->{keys} };

	return map { $_ => 1 } @{ $sector->{messages} }, grep { $keys{ $sent->{$_} =~ s{.*/}{}r } } keys %$sent;
}

sub judge
{
	my ($copy, $kind, $name, $is_recent) = @_;
	my $node = QlogCopy::of('copy' . $servers++, $copy->{path}, "restore_command = 'false'", "primary_conninfo = ''");
	my $sector = zero_sector($copy, $node->qlog_dir, $name, $is_recent);
	my $what = "$copy->{name}, $name at $sector->{at}";

	unlink $node->qlog_dir . '/pgsql_tmp.qlog_place' unless $copy->{is_backup};    # it is the original, not a copy
	append_to_file($node->data_dir . '/recovery.signal', '') if $copy->{has_signal};
	$node->start;
	$node->promote if $copy->{is_standby};
	$node->poll_sql('select not pg_is_in_recovery()');
	$node->restart if ($copy->{has_signal} || $copy->{is_standby}) && QlogCopy::error($node) =~ /qlog_repair\(NULL\)/;

	my $done = follow_manual($node, $copy, $name);
	my ($lost, $again, $twice) = compare($node, $copy);
	my %at_stake = at_stake($copy, $sector);
	my $steps = join ', ', @{ $done->{steps} };
	my $has_local = grep { $_ eq 'local' } @{ $copy->{queues} };
	my $is_local = ($has_local && $name =~ m{/q0/}) || grep { ($copy->{sent}{$_} // '') =~ /^local/ } @{ $sector->{messages} };
	my $is_in_wal = $kind eq 'log' && !$is_local && min(keys %{ $sector->{entries} }, 2**62) >= $copy->{first_seq};

	note sprintf '%s: %s; %d lost, %d announced, %d come again', $what, $steps || 'no step', scalar @$lost, $done->{announced}, scalar @$again;
	is(join(' ', grep { !$at_stake{$_} } @$lost), '', "$what: no other message is lost");
	cmp_ok(@$again + $twice, '<=', $is_in_wal ? 0 : keys %{ $sector->{entries} }, "$what: only the sector's own answers are forgotten");
	is("$steps|@$lost", '|', "$what: the WAL has it, so there is neither a loss nor a step") if $is_in_wal;
	cmp_ok(scalar(grep { /start/ } @{ $done->{steps} }), '<=', 1, "$what: one repair of the start is enough");
	is($done->{announced}, $done->{given_up}, "$what: the dry run announces what the repair gives up");

	# A key whose creation is lost may be of the local queue, whose messages are then counted but not compared.
	my $may_count_local = !$has_local && $name =~ m{/q0/} && grep { /^local/ } values %{ $copy->{sent} };

	ok($done->{is_bound} ? $done->{announced} <= @$lost : $done->{announced} == @$lost, "$what: that is the loss, or says that it is a lower bound")
	  if $steps =~ /repair/ && !$may_count_local;
	QlogCopy::discard($node);
	return;
}

foreach my $setup (
	[ 'default', [qw(keys mail)] ],
	[ 'small', [qw(keys mail local)], "qlog.segment_size = '1MB'", "qlog.dedup_memory = '64kB'" ])
{
	foreach my $copy (make_copies(@$setup))
	{
		my %files = files_by_kind("$copy->{path}/qlog");
		my @logs = @{ delete $files{log} };

		$copy->{name} = "$setup->[0], $copy->{name}";
		next if $copy->{name} !~ ($ENV{QLOG_CASES} // '');
		$copy->{first_seq} = seq_of($copy, $copy->{in_wal});
		judge($copy, 'log', $logs[ rand @logs ], $_ % 2) foreach 1 .. $ROUNDS;
		judge($copy, $_, $files{$_}[ rand @{ $files{$_} } ], 0) foreach sort keys %files;
	}
}

done_testing();
