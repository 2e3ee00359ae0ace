# Where the files lie and who may read them: modes that platforms set, backup users of a cluster with group access, starts that were
# refused for what the platform has mended since, and copies that were made by tools that copy everything.

use strict;
use warnings;

use PostgreSQL::Test::Cluster;
use PostgreSQL::Test::Utils;
use QlogNode;
use Test::More;

# The names of log directories stand in here.
QlogNode::plain_layout();

# A path with its mode, for each file and directory below (sockets and the like not).
sub modes
{
	my ($top) = @_;
	my @found;

	foreach my $path (split /\n/, `find '$top' -type f -o -type d`)
	{
		# Snapshots come and go meanwhile.
		my $mode = (stat $path)[2] // next;

		push @found, [ $path, $mode & 07777, -d _ ];
	}
	return @found;
}

sub id_of { my ($field, $file) = @_; return slurp_file($file) =~ /^\Q$field\E = (\d+)/m ? $1 : undef }

sub reported { my ($node, $mark, $pattern) = @_; my $n = () = slurp_file($node->logfile, $mark) =~ /$pattern/g; return $n }

my $tmp = $PostgreSQL::Test::Utils::tmp_check;
my $tempdir = PostgreSQL::Test::Utils::tempdir;

# ------------------------------------------------------------------------------------------------
# A cluster whose group may read it
# ------------------------------------------------------------------------------------------------
my $group = QlogNode->new('group');
$group->init(extra => ['--allow-group-access'], allows_streaming => 1);
$group->append_conf('postgresql.conf', "$_\n") foreach "qlog.segment_size = '1MB'", "qlog.checkpoint_timeout = '50ms'", "qlog.snapshot_interval = '1s'";
$group->start;
$group->sql(q{create extension qlog; select queue_create('q'); create table t(n int)});
$group->sql(q{do $$ begin for i in 1 .. 60 loop perform queue_push('q', to_json((select string_agg(md5(random()::text), '') from generate_series(1, 2000)))::text, dedup_id => i::text); commit; end loop; end $$});
$group->wait_until(sub { glob $group->qlog_dir . '/qlog/q*/*.qidx' }, 'an index of a closed file');
$group->kill9_everything;
$group->start;
$group->sql(q{select queue_push('q', '1')});
my @wrong = map { sprintf '%s %04o', $_->[0], $_->[1] } grep { $_->[1] != ($_->[2] ? 0750 : 0640) } modes($group->qlog_dir);
is("@wrong", '', 'every file is 0640 and every directory 0750');
ok(-e $group->qlog_dir . '/store/data.mdb' && -e $group->qlog_dir . '/store/lock.mdb', 'those of the checkpoint are among them');
$group->stop;

# ------------------------------------------------------------------------------------------------
# Modes inside PGDATA are the platform's business
# ------------------------------------------------------------------------------------------------
system("find '" . $group->qlog_dir . "' -type d -exec chmod 2770 {} + && find '" . $group->qlog_dir . "' -type f -exec chmod 0660 {} +") == 0 or die;
my $mark = -s $group->logfile;
$group->start;
is($group->sql(q{select count(*) from queue_peek('q', batch => 1000)}), '61', 'directories that their group may write to: served');
is(reported($group, $mark, 'out of service'), 0, 'and nothing was refused meanwhile');
$group->stop;

# ------------------------------------------------------------------------------------------------
# Elsewhere they are not; what was refused comes up by itself
# ------------------------------------------------------------------------------------------------
mkdir $_, 0700 or die $! foreach "$tempdir/elsewhere", "$tempdir/journal";
my $node = QlogNode->started('main', conf => [ "qlog.data_directory = '$tempdir/elsewhere/qlog'", "qlog.journal_directory = '$tempdir/journal/j'" ]);
$node->sql(q{select queue_create('q'); select queue_push('q', i::text) from generate_series(1, 10) i});

sub refused_and_mended
{
	my ($what, $break, $mend, $pattern) = @_;
	my $log;

	$node->stop;
	$break->();
	$log = -s $node->logfile;
	$node->start;
	my (undef, undef, $err) = $node->psql('postgres', q{select queue_push('q', '1')}, on_error_stop => 0);
	like($err, $pattern, "$what: refused with the reason");
	$node->poll_sql(q{select state = 'refused, tries again' and last_error <> '' from qlog_stat_workers where role = 'checkpointer'});
	pass("$what: seen in qlog_stat_workers");
	$node->poll_sql(q{select restarts >= 0 from qlog_stat_workers where role = 'checkpointer'});
	sleep 3;
	is(reported($node, $log, 'qlog is out of service'), 1 + 1, "$what: told once, and once to the caller");
	$mend->();
	$node->poll_sql(q{select count(*) = 10 from queue_peek('q', batch => 100)});
	pass("$what: mended, and the server was not restarted");
	is($node->sql(q{select last_error is null or last_error = '' from qlog_stat_workers where role = 'checkpointer'}), 't', "$what: the view forgets it");
	return;
}

my $elsewhere = "$tempdir/elsewhere/qlog";
refused_and_mended('a directory outside PGDATA that its group may write to', sub { chmod 0770, $elsewhere or die $! }, sub { chmod 0700, $elsewhere or die $! },
	qr/mode 0770, outside PGDATA it must be 0700 or 0750: \Q$elsewhere\E/);
refused_and_mended('a journal that is not mounted', sub { rename "$tempdir/journal", "$tempdir/away" or die $! }, sub { rename "$tempdir/away", "$tempdir/journal" or die $! },
	qr{\Q$tempdir\E/journal/j: No such file or directory});
refused_and_mended('no permission', sub { chmod 0, "$elsewhere/qlog/q1" or die $! }, sub { chmod 0700, "$elsewhere/qlog/q1" or die $! },
	qr/Permission denied/);
refused_and_mended('a file that was taken away', sub { rename "$elsewhere/qlog/LANES", "$tempdir/LANES" or die $! }, sub { rename "$tempdir/LANES", "$elsewhere/qlog/LANES" or die $! },
	qr{qlog/LANES});
$node->stop;

# ------------------------------------------------------------------------------------------------
# Copies
# ------------------------------------------------------------------------------------------------
my $original = QlogNode->started('original', init => { allows_streaming => 1 });
my $dir = $original->qlog_dir;
$original->sql(q{select queue_create('q'); select queue_push('q', i::text) from generate_series(1, 10) i});
my $id = id_of('node_id', "$dir/IDENTITY");
$original->restart;
is(id_of('node_id', "$dir/IDENTITY"), $id, 'a server that is started again is who it was');
$original->stop;

# A server on what cp has copied; settings by name and value, "PGDATA" stands for the copy's.
sub start_copy
{
	my ($name, %settings) = @_;
	my $copy = QlogNode->new($name);

	system('cp', '-a', $original->data_dir, $copy->data_dir) == 0 or die if !-e $copy->data_dir . '/PG_VERSION';
	$copy->append_conf('postgresql.conf', "port = " . $copy->port . "\n");
	$copy->append_conf('postgresql.conf', "$_ = '$settings{$_}'\n") foreach keys %settings;
	$copy->start;
	is($copy->sql(q{select count(*) from queue_peek('q', batch => 100)}), '10', "$name: has the messages");
	return $copy;
}
my $copy = start_copy('cp');
ok(-e $copy->qlog_dir . '/pgsql_tmp.qlog_node', 'cp has copied the marker');
my $other = id_of('node_id', $copy->qlog_dir . '/IDENTITY');
isnt($other, $id, 'and the copy is a node of its own all the same');
$copy->restart;
is(id_of('node_id', $copy->qlog_dir . '/IDENTITY'), $other, 'which it stays');
$copy->stop;

# Moving is no copy, nor are other modes and times.
rename $dir, "$dir.moved" or die $!;
rename "$dir.moved", $dir or die $!;
system("find '$dir' -exec touch {} + && chmod -R g+w '$dir'") == 0 or die;
$original->start;
is(id_of('node_id', "$dir/IDENTITY"), $id, 'a directory that was moved is who it was');

# An absolute path inside PGDATA, and a base backup whose tool has copied the marker and given it to nobody.
$original->append_conf('postgresql.conf', "qlog.data_directory = '$dir'\n");
$original->restart;
is(id_of('node_id', "$dir/IDENTITY"), $id, 'a path that is named in another way is the same');
$original->backup('b');
my $restored = QlogNode->new('restored');
$restored->init_from_backup($original, 'b');
chmod 0700, $restored->qlog_dir or die $!;
system('cp', '-a', "$dir/pgsql_tmp.qlog_node", $restored->qlog_dir . '/') == 0 or die;
start_existing($restored);

sub start_existing
{
	my ($server) = @_;

	$server->append_conf('postgresql.conf', "qlog.data_directory = '" . $server->qlog_dir . "'\n");
	$server->start;
	is($server->sql(q{select count(*) from queue_peek('q', batch => 100)}), '10', 'restored: has the messages');
	isnt(id_of('node_id', $server->qlog_dir . '/IDENTITY'), $id, 'restored: a backup label tells of a copy, however the setting names the directory');
	return;
}
$restored->stop;
$original->stop;

# A copy confines damage behind its checkpoint as its original would.
{
	my $server = QlogNode->started('cut', conf => [ "qlog.checkpoint_timeout = '1h'", 'qlog.compression_level = 0' ]);
	my $log = $server->sql(q{select from queue_create('q'); select from qlog_checkpoint(); select log_id from qlog_queues});
	my $file = $server->log_dir($log) . '/r00000001.qlog';

	$server->sql(join '', map { qq{select queue_push('q', '"message $_"');} } 1 .. 9);
	$server->kill9_everything;
	QlogNode::patch($file, index(slurp_file($file), 'message 4'), 'M');
	unlink $server->qlog_dir . '/pgsql_tmp.qlog_node' or die $!;
	$server->start;
	is($server->sql('select depth from qlog_stat_queues'), 8, 'a damaged copy keeps the messages around the damage');
	is($server->sqlstate("select queue_pop('q')"), 'XX001', 'and reports it');
	$server->stop;
}

done_testing();
