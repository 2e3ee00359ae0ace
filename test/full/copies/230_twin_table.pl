# However a server is copied or restored, its queues are as right as its tables.
#
# QlogTwin does seeded work on a queue with a twin table, and on queues alone. Each way of copying in PostgreSQL's manual is one case.
# The cases run on a server that has never been copied ("before"). 231_twin_table_after_switchover runs them on one that took over in a switchover ("after").
# Outside a release run, the two tests take the cases in turns.
# A copy must hold the right messages, or refuse with a remedy that leads there. It must then take new work, and keep that over a crash.
#
# QLOG_CASES is a regular expression that selects cases by name, such as '^after: archive'. QLOG_SEED changes the work,
# and QLOG_HURRY=1 replaces the default settings by ones that keep qlog's workers busy.

use strict;
use warnings;

use File::Path qw(rmtree);
use IPC::Run ();
use List::Util qw(first pairs);
use PostgreSQL::Test::Utils;
use QlogOperator;
use QlogSize;
use QlogTwin;
use Test::More;
use Time::HiRes qw(time);

my $seed = $ENV{QLOG_SEED} // 1;

# Queue work that destroys nothing may pass a recovery target by at most this time.
my $time_bound = '100 ms';

# The server that is copied and its right content, and the name of the case that runs.
my ($source, $twin, $case);

# Servers that several cases share, by name.
my %shared;

# ------------------------------------------------------------------------------------------------
# What is asked of a copy
# ------------------------------------------------------------------------------------------------

# A copy that is open for writes holds what $right says, and is a server like any other.
sub serves
{
	my ($copy, $right) = @_;
	my $own = $right->clone;

	$own->is_in($copy, "$case: the copy is equal") or return;
	$own->step($copy, 'push_every_dedup_id', $_) foreach qw(paired alone);
	$own->work($copy);
	$copy->kill9_everything;
	$own->is_in($copy->start, "$case: it takes new work, and keeps it over a crash") or return;
	is($own->drain($copy), 0, "$case: pops deliver every message once");
	is( $copy->value(
			q{select concat((select string_agg(finding, '; ') from qlog_verify()),
				(select string_agg(detail, '; ') from qlog_check_setup() where status = 'error'))}),
		'',
		"$case: qlog finds no fault");
	return;
}

# A standby that shows the rows shows the messages too.
sub shows
{
	my ($standby, $right) = @_;

	return $right->is_in($standby, "$case: the standby is equal");
}

# A copy follows the source through more work, and takes over from it.
sub stands_by
{
	my ($copy) = @_;

	$copy->follow($source);
	$twin->work($source);
	shows($copy->catch_up($source), $twin) and serves($copy->promote, $twin);
	return;
}

# ------------------------------------------------------------------------------------------------
# Cases
# ------------------------------------------------------------------------------------------------

# Pairs of a name and its code, in running order. Each leaves the source running and on its timeline.
my @cases;

# The source cannot notice these copies. They come first, so that no other has told it that it is being copied.
push @cases, 'cold copy, started' => sub { serves($source->cold_copy('cold')->start, $twin) },
  'cold copy, rolled forward with saved WAL' => sub {
	my $copy = $source->cold_copy('cold');

	$twin->work($source);
	$source->kill9_everything;
	$copy->take_wal($source);
	$source->start;
	serves($copy->restore('restore_command = false'), $twin);
  },
  'crashed copy' => sub {
	my $open = $twin->open_transaction($source);

	$source->kill9_everything;
	my $copy = $source->copy('crashed');
	$twin->is_in($source->start, "$case: the source is equal");
	serves($copy->start, $twin);
  },
  'snapshot, started' => sub { serves($source->snapshot('snapshot')->start, $twin) },
  'snapshot, with the WAL of a later moment' => sub {
	my $copy = $source->snapshot('snapshot');

	$twin->work($source);
	serves($copy->take_wal($source)->start, $twin);
  },
  'cold copy, as a standby' => sub {
	my $copy = $source->cold_copy('cold');

	$twin->work($source);
	stands_by($copy);
  },
  'snapshot, as a standby' => sub {
	my $copy = $source->snapshot('snapshot');

	$twin->work($source);
	stands_by($copy);
  };

push @cases, 'low-level backup under work' => sub {
	my $copy = $source->low_level_backup('low', sub { $twin->step($source) foreach 1 .. 2; $twin->step($source, 'push_one', 'alone') });

	serves($copy->take_wal($source)->start, $twin);
  },
  'base backup, started' => sub { serves($source->base_backup('base')->start, $twin) },
  'base backup, as a standby' => sub { stands_by($source->base_backup('base')) },
  'base backup as tar, under work' => sub {
	my @moments = ($twin->clone);
	my $copy = $source->tar_backup('tar', sub { $twin->step($source); push @moments, $twin->clone })->start;

	# The backup ends at some step. The table and all queues must agree on which.
	serves($copy, (first { $_->matches($copy) } reverse @moments) // $twin);
  },
  'base backup from a standby' => sub {
	my $standby = $source->base_backup('standby')->follow($source);

	$twin->work($source);

	# The backup surely has the WAL only up to the minimum recovery point, which the follower raises.
	shows($standby->catch_up($source), $twin) or return;
	my $copy = $standby->base_backup('base');
	$standby->discard;

	# Such a backup is consistent before the end of its WAL, but a start replays all of it.
	serves($copy->start, $twin);
  },
  'cold copy of a standby, started without standby.signal' => sub {
	my $standby = $source->base_backup('standby')->follow($source);

	$twin->work($source);
	serves($standby->catch_up($source)->stop->copy('cold')->start, $twin);
  },
  'snapshot of a standby, as a cascading standby' => sub {
	my $standby = $source->base_backup('standby')->follow($source);

	$twin->work($source);
	my $copy = $standby->catch_up($source)->snapshot('snapshot')->follow($standby);
	my $own = $twin->clone;

	$own->work($standby->promote);
	shows($copy->catch_up($standby), $own) and serves($copy->take_over($standby), $own);
  },
  'incremental backup' => sub {
  SKIP:
	{
		skip 'incremental backups need PostgreSQL 17', 1 if $source->pg_version < 17;
		$source->set('summarize_wal = on')->stop->start;
		my @chain = ($source->base_backup('full'));
		foreach (1 .. 2)
		{
			$twin->work($source);
			push @chain, $source->base_backup('increment', '--incremental', $chain[-1]->data_dir . '/backup_manifest');
		}
		my $copy = QlogOperator->named('combined');
		QlogOperator::run('pg_combinebackup', '--no-sync', '--output', $copy->data_dir, map { $_->data_dir } @chain);
		serves($copy->settle->start, $twin);
	}
  },
  'delayed standby' => sub {
	$twin->stock_up($source);
	my $standby = $source->base_backup('delayed')->follow($source);
	my $before = $twin->clone;

	shows($standby->catch_up($source), $before) or return;
	$standby->set("recovery_min_apply_delay = '1d'")->reload;

	# A new session shows the setting only when the postmaster has signalled all processes.
	$standby->poll_sql('show recovery_min_apply_delay', '1d');
	$twin->step($source, $_, 'alone') foreach qw(purge_dead cancel_delayed purge);
	$twin->step($source, 'push_one', 'paired');
	$standby->await("select count(*) > 0 from pg_stat_activity where wait_event = 'RecoveryApplyDelay'");
	$before->is_in($standby, "$case: purges wait as rows do");
	$standby->set('recovery_min_apply_delay = 0')->reload;
	serves($standby->catch_up($source)->promote, $twin);
  };

# Steps that an operator would want to undo, with their queues.
my @mistakes = ([ 'purge_dead', 'alone' ], [ 'cancel_delayed', 'alone' ], [ 'create_or_drop', 'spare' ], [ 'purge', 'alone' ]);

# Takes a base backup, and then does work. Returns the backup and, by name, the recovery targets in that work: for each the
# right content and the settings.
sub history
{
	my (@backup_options) = @_;
	my %targets;
	my $target = sub { my $name = shift; $targets{$name} = [ $twin->clone, @_ ] };
	my $now = sub { "recovery_target_time = '" . $source->value('select clock_timestamp()') . "'" };

	my $backup = $source->base_backup('base', @backup_options);
	$target->('immediate', 'recovery_target = immediate');

	$twin->work($source);
	$source->value("select pg_create_restore_point('point')");
	$target->('name', "recovery_target_name = 'point'");

	$twin->work($source);
	$target->('LSN between queue work', 'recovery_target_inclusive = off',
		"recovery_target_lsn = '" . $source->value('select pg_current_wal_insert_lsn()') . "'");
	$twin->step($source, 'push_one', 'alone');

	# One transaction is the target in three ways. Its queue work is in the WAL before its commit record.
	$twin->stock_up($source);
	my ($before, $from) = ($twin->clone, $source->value('select pg_current_wal_insert_lsn()'));
	my %commit = (xid => $twin->step($source, 'ack_and_push', 'paired'));
	@commit{qw(LSN time)} = $source->commit_record($commit{xid}, $from);
	foreach my $kind (keys %commit)
	{
		my $setting = "recovery_target_\L$kind\E = '$commit{$kind}'";

		$target->("$kind, inclusive", $setting);
		$targets{"$kind, exclusive"} = [ $before, $setting, 'recovery_target_inclusive = off' ];
	}

	# No table changes from here on, until the last transaction.
	foreach my $mistake (@mistakes)
	{
		$target->("time before $mistake->[0]", $now->());
		$twin->step($source, @$mistake);
	}
	$twin->step($source, 'push_some', 'alone') foreach 1 .. 3;
	$target->('time before a mass ack', $now->());
	$source->value("select pg_sleep_for('$time_bound')");
	$twin->step($source, 'ack_many', 'alone');

	$twin->work($source);
	$target->('end');
	return { backup => $backup, targets => \%targets };
}

# The history in WAL that pg_receivewal has streamed. The source has no archive_mode then.
sub streamed
{
	$source->with_receivewal(sub { $shared{streamed} = history('--wal-method=none') }) unless $shared{streamed};
	return $shared{streamed};
}

# The history in an archive. It is set up after the switchover, so it lacks the history file of the source's timeline.
sub archived
{
	return $shared{archived} if $shared{archived};
	delete $shared{streamed};
	rmtree($source->archive_dir);
	$source->set($source->archiving)->stop->start;
	$shared{archived} = history('--wal-method=none');
	$source->archive_all;
	return $shared{archived};
}

sub restores
{
	my ($history, $target) = @_;
	my ($right, @settings) = @{ $history->{targets}{$target} };

	serves($history->{backup}->copy('restored')->restore(QlogOperator::restoring_from($source), @settings), $right);
	return;
}

# An operator who looks for the last good moment: recovery pauses at each target, and goes on to the next after a restart.
sub pauses
{
	my ($history) = @_;
	my $copy = $history->{backup}->copy('paused');
	my $right;

	foreach my $mistake (@mistakes)
	{
		($right, my @settings) = @{ $history->{targets}{"time before $mistake->[0]"} };
		$copy->stop->recover(QlogOperator::restoring_from($source), @settings)->await("select pg_get_wal_replay_pause_state() = 'paused'");
		$right->is_in($copy, "$case: the copy is equal before $mistake->[0]") or return;
	}
	$copy->value('select pg_wal_replay_resume()');
	$copy->await('select not pg_is_in_recovery()');
	serves($copy, $right);
	return;
}

foreach my $target ('end', 'time, inclusive', 'time before a mass ack')
{
	push @cases, "streamed WAL, to $target" => sub { restores(streamed(), $target) };
}
push @cases, 'streamed WAL, pausing before each mistake' => sub { pauses(streamed()) };

foreach my $target ('end', 'immediate', 'name', (map { ("$_, inclusive", "$_, exclusive") } qw(xid LSN time)),
	'LSN between queue work', 'time before a mass ack')
{
	push @cases, "archive, to $target" => sub { restores(archived(), $target) };
}
push @cases, 'archive, pausing before each mistake' => sub { pauses(archived()) },
  'archive, to a shutdown at the target' => sub {
	my ($right, @settings) = @{ archived()->{targets}{'xid, exclusive'} };
	my $copy = archived()->{backup}->copy('restored')->set(QlogOperator::restoring_from($source), @settings);

	$copy->set('recovery_target_action = shutdown')->set_recovery_mode;
	QlogOperator::run('postgres', '-D', $copy->data_dir);
	serves($copy->restore, $right);
  },
  'archive, shipped to a standby' => sub {
	my $standby = archived()->{backup}->copy('shipped')->set(QlogOperator::restoring_from($source), "wal_retrieve_retry_interval = '100ms'");

	$standby->set_standby_mode;
	$standby->start;
	$twin->work($source);
	$standby->await("select pg_last_wal_replay_lsn() >= '" . $source->archive_all . "'");
	shows($standby, $twin) and serves($standby->promote, $twin);
  },
  'archive, to each timeline' => sub {
	my $history = archived();
	my $name = $case;
	my (@branches, %right);

	# Two restores branch off the source's timeline, each with work and an archive of its own.
	foreach my $target ('xid, exclusive', 'name')
	{
		my ($then, @settings) = @{ $history->{targets}{$target} };
		my $branch = $history->{backup}->copy('branch');
		my $own = $then->clone;

		$branch->restore(QlogOperator::restoring_from($source, @branches), 'recovery_target_timeline = current', $branch->archiving, @settings);
		$own->work($branch);
		$branch->archive_all;
		$right{ @branches ? 'latest' : $branch->timeline } = $own;
		push @branches, $branch->stop;
	}
	$source->archive_all;
	$right{current} = $twin;
	foreach my $timeline (sort keys %right)
	{
		my $copy = $history->{backup}->copy('restored');

		$case = "$name ($timeline)";
		serves($copy->restore(QlogOperator::restoring_from($source, @branches), "recovery_target_timeline = '$timeline'"), $right{$timeline});
		$copy->discard;
	}
  };

push @cases, 'rewind of a crashed primary' => sub {
	my $old = $source->cold_copy('old')->start;
	my $new = $old->base_backup('new')->follow($old);
	my $own = $twin->clone;

	$own->work($old);
	$new->catch_up($old)->promote;
	$own->clone->work($old);
	$old->kill9_everything;
	$own->work($new);
	$new->value('checkpoint');
	QlogOperator::run('pg_rewind', '--no-sync', '--target-pgdata', $old->data_dir, '--source-server', $new->connstr('postgres'));
	$old->settle->follow($new);
	$own->work($new);
	shows($old->catch_up($new), $own) and serves($old->take_over($new), $own);
  },
  'switchover and back, and a backup from before both' => sub {
	my $old = $source->cold_copy('old')->start;
	my $new = $old->base_backup('new');
	my $late = $new->copy('late');
	my $own = $twin->clone;

	$own->work($old);
	$own->work($new->follow($old)->take_over($old));
	$own->work($old->follow($new)->take_over($new));
	shows($late->follow($old)->catch_up($old), $own) and serves($late->take_over($old), $own);
  },
  'rewind of a standby that was promoted by mistake' => sub {
	my $stray = $source->base_backup('stray')->follow($source);

	$twin->work($source);
	$twin->clone->work($stray->catch_up($source)->promote);
	$twin->work($source);
	$_->stop foreach $stray, $source;
	QlogOperator::run('pg_rewind', '--no-sync', '--target-pgdata', $stray->data_dir, '--source-pgdata', $source->data_dir);
	$source->start;
	stands_by($stray->settle);
  };

# A copy of the stopped source, and the cluster that pg_upgrade has made from it.
sub upgraded
{
	return $shared{upgraded} if $shared{upgraded};
	my $old = $source->cold_copy('old');
	my $new = QlogOperator->initdb('new')->upgrade_from($old);

	return $shared{upgraded} = { old => $old, backup => $new, right => $twin->clone };
}

# Puts the directory of qlog of one stopped server in the place of another's.
sub hand_over
{
	my ($from, $to) = @_;

	rmtree($to->qlog_dir);
	QlogOperator::run('cp', '-a', $from->qlog_dir, $to->data_dir);
	return $to;
}

# "Copy the directory yourself" in doc/operations/upgrade.md.
sub adopts
{
	my ($new) = @_;

	hand_over(upgraded()->{old}, $new)->start->value('select count(*) from qlog_adopt(dry_run => false)');
	return $new;
}

# A call gets an ERROR or a WARNING whose hint names the remedy.
sub complains
{
	my ($server, $call, $level, $remedy) = @_;

	return like(($server->psql('postgres', "select from $call"))[2], qr/$level: .*HINT: .*$remedy/s, "$case: $call names the remedy");
}

# A standby without the queues says so, and names the remedy.
my $lacks_queues = qr/WARNING:  qlog: this standby lacks the queues of its primary\n.*\n.*HINT: .*base backup/;

sub admits_lack
{
	my ($standby) = @_;

	$standby->await("select state = 'stopped' from qlog_stat_follower");
	is($standby->value("select severity from qlog_health where finding = 'standby_lacks_queues'"), 'critical', "$case: qlog_health says so");
	return like(slurp_file($standby->logfile), $lacks_queues, "$case: the log says so");
}

# The upgraded cluster at its first start, which is held in the adoption until go_on().
sub adopting
{
	my $new = upgraded()->{backup}->copy('new')->set("qlog.debug_stop = 'adopt-after-recovery'", 'log_connections = on')->start;

	$new->wait_for_log(qr/stopped at/);
	return $new;
}

sub go_on { return append_to_file($_[0]->data_dir . '/pgsql_tmp.qlog_go_on', ''); }

# A script takes the backup for the new standby as soon as the server is up.
sub backs_up_at_once
{
	my $new = adopting();
	my $own = upgraded()->{right}->clone;
	my $refusal = qr/qlog is still taking over the queues/;

	$new->set('qlog.recovery_wait = 10ms')->reload;
	$new->poll_sql('show qlog.recovery_wait', '10ms');
	like(eval { $new->base_backup('refused') } // $@, $refusal, "$case: pg_basebackup fails if the adoption takes too long");
	like(($new->psql('postgres', "select pg_backup_start('low', true)"))[2], $refusal, "$case: and so does pg_backup_start");
	$new->set("qlog.recovery_wait = '${PostgreSQL::Test::Utils::timeout_default}s'")->reload;
	$new->poll_sql("select current_setting('qlog.recovery_wait') <> '10ms'");

	my $standby = QlogOperator->named('standby');
	my $mark = -s $new->logfile;
	my $backup = IPC::Run::start([ 'pg_basebackup', '--dbname', $new->connstr, '--checkpoint=fast', '--no-sync', '--pgdata', $standby->data_dir ]);

	$new->wait_for_log(qr/connection received/, $mark);
	go_on($new);
	ok($backup->finish, "$case: otherwise it waits");
	$own->work($new);
	shows($standby->settle->follow($new)->catch_up($new), $own) or return;
	unlike(slurp_file($standby->logfile), $lacks_queues, "$case: and the standby has no complaint");
	serves($standby->take_over($new), $own);
	return;
}

# No server can hold a snapshot off. Without hot_standby, qlog's first process starts only at the promotion.
sub snapshots_adoption
{
	my $new = adopting();
	my $standby = $new->snapshot('standby')->set('hot_standby = off', "primary_conninfo = '" . $new->connstr . "'");

	go_on($new);
	upgraded()->{right}->clone->work($new);
	$standby->set_standby_mode;
	$standby->start;
	$new->await('select replay_lsn >= pg_current_wal_flush_lsn() from pg_stat_replication');
	like(slurp_file($standby->logfile), $lacks_queues, "$case: the log says that the queues are missing");
	QlogOperator::run('pg_ctl', 'promote', '--pgdata', $standby->data_dir);
	is($standby->sqlstate("select queue_peek('paired')"), '55000', "$case: after a promotion the old messages are not served");
	ok(!-e $standby->qlog_dir . '/ADOPT', "$case: and the request for the adoption is void");
	return;
}

# The journal and the checkpoint are elsewhere, and the new cluster has other paths for them. A rehearsal uses those paths first.
sub rehearses
{
	my $outside = PostgreSQL::Test::Utils::tempdir;
	my $cluster = sub { QlogOperator->initdb($_[0])->set(map { "qlog.${_}_directory = '$outside/$_[0]_$_'" } qw(journal checkpoint)) };
	my $old = $cluster->('old')->start;

	$old->sql('create extension qlog');
	my $own = QlogTwin->create($old, $seed);
	$own->work($old);
	my $rehearsal = $cluster->('new')->upgrade_from($old->stop)->start;
	$own->clone->work($rehearsal);
	$rehearsal->stop->discard;
	$own->work($old->start);
	$old->stop;

	like(eval { $cluster->('new')->upgrade_from($old) } // $@, qr/new_journal" has the files of another cluster.*HINT: .*rehearsal/s,
		"$case: pg_upgrade refuses its leftovers");
	QlogOperator::run('mv', "$outside/new_$_", "$outside/left_$_") foreach qw(journal checkpoint);
	my $new = $cluster->('new')->upgrade_from($old);
	$old->discard;
	rmtree([ glob "$outside/old_*" ]);

	# The leftovers come back after pg_upgrade, as when their disks are mounted late.
	QlogOperator::run('mv', "$outside/left_$_", "$outside/new_$_") foreach qw(journal checkpoint);
	foreach my $site (qw(journal checkpoint))
	{
		complains($new->start, 'qlog_adopt(dry_run => false)', qq{ERROR(?=: +the directory "[^"]*new_$site" differs)}, 'move qlog.s other files out');
		$new->stop;
		rmtree([ glob "$outside/new_$site/*" ]);
	}
	serves($new->start, $own);
	return;
}

push @cases, 'pg_upgrade, and a backup at once' => \&backs_up_at_once,
  'pg_upgrade, and a snapshot at once' => \&snapshots_adoption,
  'pg_upgrade after a rehearsal' => \&rehearses,
  'pg_upgrade, and a copy by hand' => sub { serves(adopts(upgraded()->{backup}->copy('new')), upgraded()->{right}) },
  'pg_upgrade, and a standby from a new backup' => sub {
	my $new = adopts(upgraded()->{backup}->copy('new'));
	my $standby = $new->base_backup('standby')->follow($new);
	my $own = upgraded()->{right}->clone;

	$own->work($new);
	serves($standby->take_over($new), $own);
  },
  'pg_upgrade, and a standby by rsync' => sub {
	my $new = adopts(upgraded()->{backup}->copy('new'));
	my $standby = hand_over(upgraded()->{old}, upgraded()->{backup}->copy('standby'))->follow($new);
	my $own = upgraded()->{right}->clone;

	complains($standby->catch_up($new), "queue_peek('paired')", 'ERROR', 'rsync');
	admits_lack($standby);
	$standby->await_streaming;
	hand_over($new->stop, $standby->stop);
	$standby->follow($new->start);
	$own->work($new);
	is($standby->value("select count(*) from qlog_health where finding = 'standby_lacks_queues'"), 0, "$case: the remedy ends the finding");
	shows($standby->catch_up($new), $own) and serves($standby->take_over($new), $own);
  },
  'pg_upgrade alone' => sub { serves(upgraded()->{backup}->copy('new')->start, upgraded()->{right}) },
  'SQL dump' => sub {
	my $new = QlogOperator->initdb('new')->start;
	my $maps = $source->value(
		q{select format('databases => %L, roles => %L', (select jsonb_object_agg(oid, datname) from pg_database),
			(select jsonb_object_agg(oid, rolname) from pg_roles))});

	$new->sql(QlogOperator::run('pg_dump', '--exclude-table-data=*.qlog_dumped_messages', $source->connstr('postgres')));
	complains($new, "queue_pop('paired')", 'WARNING', 'qlog_adopt');
	hand_over($source->stop, $new->stop);
	$source->start;
	$new->start->value("select count(*) from qlog_adopt($maps, dry_run => false)");
	serves($new, $twin);
  };

# ------------------------------------------------------------------------------------------------
# Running them
# ------------------------------------------------------------------------------------------------

sub new_source
{
	my ($era) = @_;

	$source = QlogOperator->initdb($era)->start;
	$source->sql('create extension qlog');
	$twin = QlogTwin->create($source, $seed);
	$twin->work($source);
	return if $era eq 'before';

	my $standby = $source->base_backup('successor')->follow($source);
	$twin->work($source);
	$source = $standby->take_over($source);
	return;
}

note "seed $seed";
foreach my $era ($ENV{QLOG_ERA} || 'before')
{
	my $turn = $era eq 'before' ? 0 : 1;

	($source, %shared) = (undef);
	foreach my $pair (pairs(@cases))
	{
		my ($start, $code) = (time, $pair->value);

		$case = "$era: " . $pair->key;
		next if $case !~ ($ENV{QLOG_CASES} || '.');
		next if $turn++ % 2 && !is_release_run() && !$ENV{QLOG_CASES};
		new_source($era) unless $source;
		QlogOperator::discard_all_but($source, map { ($_->{backup}, $_->{old} // ()) } values %shared);

		# A case that dies may leave the source in any state, so the next one gets another.
		eval { $twin->work($source); $code->(); 1 } or do {
			diag $@;
			diag $_ foreach QlogOperator::last_complaints();
			fail("$case: runs to its end");
			($source, %shared) = (undef);
		};
		note sprintf '%s: %.1f s', $case, time - $start;
	}
	$twin->is_in($source, "$era: the source has come to no harm") if $source;
	QlogOperator::discard_all_but();
}
done_testing();
