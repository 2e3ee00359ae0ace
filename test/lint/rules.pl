#!/usr/bin/perl
# The rules of the source that a reader would otherwise have to check by eye: who may include what,
# words that are banned somewhere, sizes, and lists that must be complete. Prints TAP; each rule is
# one test, and each offence a diagnostic line "file:line: what".
#
# Comments and the contents of strings are blanked out before most rules look (see code_of), so
# that a comment may name what it forbids.

use strict;
use warnings;
use FindBin;
use lib $FindBin::Bin;
use Lint;

my $file_lines_max = 900;

# The files that implement the SQL functions and views of queues.
my $sql_functions = qr{/(?:sql|subscribe|table|health)/|/dump/(?:dump\.|move|role|table_|tasks_)|/jobs/jobs\.};

# Offences of a pattern in the code of files.
sub matches
{
	my ($pattern, $files, $what) = @_;
	my @found;
	foreach my $file (@$files)
	{
		each_line(code_of($file), sub {
			push @found, "$file:$_[1]: " . ($what || "'$1'") while $_[0] =~ /$pattern/g;
		});
	}
	return @found;
}

sub base { my ($file) = @_; $file =~ s{.*/}{}; return $file; }
sub except { my ($files, @names) = @_; my %n = map { $_ => 1 } @names; return grep { !$n{ base($_) } } @$files; }

# Include lines that ALLOWED (a pattern over the bracketed name) does not allow.
sub wrong_includes
{
	my ($files, $allowed) = @_;
	my @found;
	foreach my $file (@$files)
	{
		foreach my $include (includes_of($file))
		{
			push @found, "$file:$include->[0]: $include->[1]" unless $include->[1] =~ $allowed;
		}
	}
	return @found;
}

# ------------------------------------------------------------------------------------------------
# Floors
# ------------------------------------------------------------------------------------------------

# libc, POSIX and the compiler's vector instructions; no header of PostgreSQL or LMDB can be among them.
my $libc = qr{<(?:assert|ctype|dirent|errno|fcntl|inttypes|limits|pthread|signal|stdarg|stdatomic
	|stdalign|stdbool|stdckdint|stddef|stdint|stdio|stdlib|string|time|unistd|getopt|emmintrin|arm_neon|sys/\w+|linux/\w+)\.h>}x;

rule('core includes libc, xxhash, zstd and itself only',
	wrong_includes(\@core, qr{^(?:$libc|<xxhash\.h>|<zstd(?:_errors)?\.h>|"core/\w+/\w+\.h")$}));
# An effect that stays behind by mistake would let a standby drift without any error.
{
	my %travel = code_of('src/core/format/effect.h') =~ /^\tEFFECT\(\d+, (\w+), \w+, \w+, (\w*)/mg;

	rule('every effect says how it travels, and only those on our own log do not',
		(keys %travel ? () : 'no effects found'),
		grep { $travel{$_} !~ (/^(?:CONFIRM|VOID)$/ ? qr/^QC_WITH_NOTHING$/ : qr/^QC_WITH_(?:QUEUE|PARTITION|LEASE|ITEMS|CATALOG|SERVER)$/) } sort keys %travel);
}
rule('store includes libc, xxhash, lmdb, the core and itself only',
	wrong_includes(\@store, qr{^(?:$libc|<xxhash\.h>|<lmdb\.h>|"(?:core/\w+|store)/\w+\.h")$}));
rule('programs of src/bin include no header of PostgreSQL or of the shell',
	wrong_includes(\@bin, qr{^(?:$libc|<xxhash\.h>|<zstd\.h>|"(?:core/\w+|store|bin)/\w+\.h")$}));
rule('only src/store includes lmdb.h',
	map { my $f = $_; map { "$f:$_->[0]" } grep { $_->[1] =~ /[<"\/]lmdb\.h/ } includes_of($f) }
	grep { !m{^src/store/} } @c);
rule('SQL functions do not include workers',
	map { my $f = $_; map { "$f:$_->[0]: $_->[1]" } grep { $_->[1] =~ m{pg/worker/} } includes_of($f) }
	grep { /$sql_functions/ } @pg);
rule('only compat.h tests PG_VERSION_NUM',
	matches(qr/\b(PG_VERSION_NUM)\b/, [ except(\@c, 'compat.h') ]));

# A function that looks at core statuses and also names an SQLSTATE maps one to the other.
{
	my @found;
	foreach my $file (except(\@pg, 'report.c'))
	{
		my @lines = split /\n/, code_of($file);
		foreach my $function (functions_of($file))
		{
			my $body = join "\n", @lines[ $function->{open} - 1 .. $function->{close} - 1 ];
			push @found, "$file:$function->{top}: $function->{name}"
			  if $body =~ /\bcase\s+QC_\w+\s*:/ && $body =~ /\bERRCODE_/;
		}
		each_line(code_of($file), sub {
			push @found, "$file:$_[1]" if $_[0] =~ /\bQC_E?[A-Z]+\b.*\bERRCODE_\w+/;
		});
	}
	rule('only report.c maps statuses of the core to SQLSTATEs', @found);
}

# ------------------------------------------------------------------------------------------------
# Words
# ------------------------------------------------------------------------------------------------

rule('no unbounded or blocking libc call',
	matches(qr/(?<![\w.>])((?:v?sprintf|strcpy|strcat|strtok|gets|system|popen|alloca|usleep|sleep)\s*\()/,
		\@src));

# An update of an extension must catch its own deadlock, and keeps at most one subtransaction.
# A handler's batch ends before the cache is full. The subtransactions of a tick and of reading a timetable get no id.
rule('no subtransaction of our own, which would fill the cache of those of PostgreSQL',
	matches(qr/\b(BeginInternalSubTransaction)\s*\(/, [ except(\@pg, 'update_locks.c', 'call.c', 'due.c', 'timetable.c') ]));
rule('no SQL is run from C, except in an import, a dump, a restore, an installation or update of an extension, the checks for operators, and for handlers, schedules and Citus',
	matches(qr/\b(SPI_exec\w*)\s*\(/, [ except(\@pg, 'import.c', 'dump.c', 'admission.c', 'carrier.c', 'jobs_tables.c', 'utility.c', 'update_locks.c', 'owners.c', 'job_findings.c', 'tasks.c', 'leftovers.c', 'jobs_upkeep.c', 'two_phase.c', 'citus_setup.c') ]));

# PostgreSQL 15 passes the extra data of a setting to free(), so compat.h must take it from malloc().
rule('no libc allocation in src/pg',
	matches(qr/(?<![\w.>])((?:malloc|calloc|realloc|free|strdup|strndup|asprintf)\s*\()/, [ except(\@pg, 'compat.h') ]));
rule('files are opened in io.c and stash.c only',
	matches(qr/(?<![\w.>])((?:fopen|fdopen|open|openat|creat)\s*\()/,
		[ except(\@pg, 'io.c', 'stash.c') ]));
rule('SQL functions raise with an SQLSTATE, not with elog(ERROR)',
	matches(qr/\b(elog\s*\(\s*(?:ERROR|FATAL|PANIC))/, [ grep { /$sql_functions/ } @pg ]));
rule('the core does not end the process or jump',
	matches(qr/(?<![\w.>])((?:abort|exit|_exit|longjmp|siglongjmp|raise|kill)\s*\()/, [ @core, @store ]));
rule('the state lock is taken by qlog_lock_state() or qlog_lock_state_shared(), and released by qlog_unlock_state()',
	matches(qr/\b(LWLock(?:Acquire|Release))\(&qlog_shared->state_lock/, [ except(\@pg, 'shmem.c', 'shmem.h') ]));
rule('comments are /* */', matches(qr{(//)}, \@c));

# Words that say "not finished". In pieces, so that this file does not match itself.
{
	my $unfinished = join '|', 'TO' . 'DO', 'FIX' . 'ME', 'XX' . 'X', 'place' . 'holder',
	  'for ' . 'now', 'not yet ' . 'implemented';
	my @found;
	foreach my $file (grep { m{^(?:src|sql|test|Makefile)} && -T } @tracked)
	{
		each_line(text_of($file), sub {
			push @found, "$file:$_[1]: '$1'" if $_[0] =~ /\b($unfinished)\b(?!\d)/;
		});
	}
	rule('no mark of unfinished work', @found);
}

# Absolute paths that exist on one machine only.
{
	my $private = join '|', map { "/$_/" } qw(home root work srv mnt media workspace builds Users);
	my @found;
	foreach my $file (grep { -T } @tracked)
	{
		each_line(text_of($file), sub {
			push @found, "$file:$_[1]: '$1'" if $_[0] =~ m{(?:^|[\s"'=(<>`:,])((?:$private)\w[\w./-]*)};
		});
	}
	rule('no path of one machine', @found);
}

# ------------------------------------------------------------------------------------------------
# Constructs
# ------------------------------------------------------------------------------------------------

# Runs CODE over the lines between an opening and a closing call.
sub between
{
	my ($files, $open, $close, $bad) = @_;
	my @found;
	foreach my $file (@$files)
	{
		my $inside = 0;
		each_line(code_of($file), sub {
			my ($line, $number) = @_;
			$inside = 0 if $line =~ $close;
			push @found, "$file:$number: '$1'" if $inside && $line =~ $bad;
			$inside = 1 if $line =~ $open;
			$inside = 0 if $line =~ /^\}/;
		});
	}
	return @found;
}

rule('a spinlock is held over loads and stores only',
	between(\@pg, qr/\bSpinLockAcquire\s*\(/, qr/\bSpinLockRelease\s*\(/,
		qr/\b(ereport|elog|palloc\w*|pfree|LWLock\w+|Condition\w+|File\w+|pg_fsync|pg_usleep|qlog_pause\w*|SetLatch|WaitLatch|CHECK_FOR_INTERRUPTS)\s*\(/));
rule('no return or goto out of PG_TRY',
	between(\@pg, qr/\bPG_TRY\s*\(/, qr/\bPG_END_TRY\s*\(/, qr/\b(return|goto)\b/));

# ------------------------------------------------------------------------------------------------
# Living in the server
# ------------------------------------------------------------------------------------------------

# Offences of a pattern in files of any kind, comments and strings included.
sub text_matches
{
	my ($pattern, @files) = @_;
	return map { my $file = $_; map { "$file: '$_'" } text_of($file) =~ /($pattern)/g } @files;
}

my %body;    # of each function of src/pg; their names are unique
foreach my $file (@pg)
{
	my @lines = split /\n/, code_of($file);
	$body{ $_->{name} } = join "\n", @lines[ $_->{open} .. $_->{close} - 1 ] foreach functions_of($file);
}

sub functions_with { my ($pattern) = @_; return grep { $body{$_} =~ $pattern } sort keys %body; }

# The chains of calls that lead from the given functions to a pattern. Calls through tables of pointers are not followed.
sub chains_to
{
	my ($pattern, @chains) = @_;
	my (%seen, @found);

	while (my $chain = shift @chains)
	{
		my ($name) = $chain =~ /(\w+)$/;
		my $body = $body{$name} // die "there is no function $name\n";

		next if $seen{$name}++;
		push @found, "$chain: '$1'" if $body =~ /($pattern)/;
		push @chains, map { "$chain > $_" } grep { $body{$_} } $body =~ /(?<![\w.>])(\w+)/g;
	}
	return @found;
}

{
	my $allocation = qr/\b(?:(?:re)?palloc\w*|pn?strdup|psprintf|MemoryContext(?:Alloc|Strdup)\w*|hash_create|lappend\w*|\w+StringInfo\w*)\(/;
	my $catalog = qr/\b(?:StartTransactionCommand|\w*SysCache\w*|table_open|systable_\w+|SPI_\w+|superuser\w*|GetUserNameFromId|get_\w+_(?:name|oid))\(/;
	my @ends = (qw(xact_commit xact_abort events_on_subxact events_without_queues qlog_files_catch_up qlog_backup_follow),
		qw(qlog_capture_before_event verify_progress_at_xact_end));
	my @setting_hooks = functions_with(qr/\bGUC_check_err/);

	# At COMMIT the plan has its credit, so qlog_append skips qlog_append_begin.
	local $body{qlog_append} = $body{qlog_append} =~ s/qlog_append_begin//r;
	rule('the end of a transaction raises no error', chains_to(qr/\(ERROR\b|$allocation(?![^;]*NO_OOM)/, @ends));
	rule('the end of a transaction reads no catalog', chains_to($catalog, @ends));
	rule('hooks of settings neither raise nor read a catalog',
		chains_to(qr/\(ERROR\b|$catalog/, @setting_hooks, grep { /_assign$/ } keys %body));
	rule('the encoder of a small entry neither allocates nor raises',
		chains_to(qr/\(ERROR\b|$allocation/, map { code_of($_) =~ /\.encode = (\w+)/g } @pg));
	rule('no palloc in a critical section',
		chains_to($allocation, qw(qlog_entry_resume qlog_append_sequence), grep({ /^io_/ } sort keys %body),
			functions_with(qr/END_CRIT_SECTION|Assert\(CritSectionCount > 0/)));
}
rule('critical sections begin only where an entry is appended or flushed',
	grep { !m{^src/pg/(?:log/(?:append|entry|flush)|shared/leader)\.c} } matches(qr/\b(START_CRIT_SECTION)/, \@pg));
rule('each hook calls the one that it has replaced', map {
	my ($file, $code) = ($_, code_of($_));
	map { "$file: $_" } grep { !($code =~ /(previous\w+) = $_;/ && $code =~ /$1\(|\? $1 :/) } $code =~ /^\t(?!previous)(\w+_hook) = /mg
} @pg);
rule('each wait on a latch notices the death of the postmaster',
	grep { $body{$_} !~ /WL_EXIT_ON_PM_DEATH|WL_POSTMASTER_DEATH/ } functions_with(qr/\bWaitLatch\w*\(/));
rule('a wait that can be cancelled uses a latch, not pg_usleep',
	grep { $body{$_} =~ /CHECK_FOR_INTERRUPTS/ } functions_with(qr/\bpg_usleep\(/));
rule('each wait has a name', matches(qr/\b(PG_WAIT_EXTENSION)\b/, [ except(\@pg, 'compat.h') ]));

# During pg_upgrade, old_cluster.c runs the old server's program, and waits for it.
rule('no thread, child process or SIGKILL',
	matches(qr/\b(pthread_create|thrd_create|ZSTD_c_nbWorkers|SIGKILL)\b/, \@src),
	matches(qr/\b(v?fork)\b/, [ except(\@src, 'old_cluster.c') ]));
rule('no socket and no libpq connection', matches(qr/\b(socket|listen|PQ\w+|walrcv_connect)\(/, \@src));
rule('no dynamic shared memory', matches(qr/\b(ds[am]_\w+|GetNamedDSM\w+)\(/, \@pg));
rule('only the checkpointer opens LMDB for writing',
	text_matches(qr/\bqs_open\([^;]*, false,\s+&\w+, &?err\)/, grep { !m{^src/pg/worker/(?:checkpoint|load)\.c} } @pg, @bin));
rule('a setting that is no string boots with the value of its variable',
	text_matches(qr/DefineCustom(?!String)\w+\((?![^;]*s->value, \*s->value)/, @pg));
rule('no compiler flag for one processor', text_matches(qr/-m(?:arch|cpu|avx|sse)/, 'Makefile', 'src/packaging/debian/rules'));
{
	my @scripts = grep { m{^sql/.*--} } @tracked;

	# PostgreSQL replaces only members of the extension. Updates rely on that, and so do the parts that qlog_jobs shares with its updates.
	rule('extension scripts adopt no object and drop nothing by CASCADE',
		text_matches(qr/\bOR REPLACE\b/i, grep { !/--.*--|qlog_jobs/ } @scripts),
		text_matches(qr/\bCREATE [A-Z ]+ IF NOT EXISTS\b|\bDROP\b[^;']*\bCASCADE\b/i, @scripts));

	# A name alone fails as soon as the schema has a user's routine of that name. The scripts that lead to 1.4 or less are released
	# as they are, and the schema _qlog_jobs has only ours.
	my %as_released = map { ("sql/$_" => 1) } text_of('test/releases/scripts.sha256') =~ /(\S+--1\.[0-4]\.sql)$/mg;
	my @new = grep { m{^(?:sql/.*--|src/jobs/|src/pgmq/).*\.sql$} && !$as_released{$_} } @tracked;
	my $routine = qr/(?!_qlog_jobs\.|IF\b)[\w."@]++(?!\s*\()/;
	my $typed = qr/[\w."@]+\s*\([^()]*\)/;
	my $without_types = qr/\b(?:ON|ALTER|DROP|ADD)\s+(?:FUNCTION|PROCEDURE|ROUTINE)\s+(?:IF\s+EXISTS\s+)?(?:$typed,\s*)*$routine|'\w+'::regproc\b/;

	rule('extension scripts name each routine with its argument types', text_matches($without_types, @new));
	die "a signature is taken for a name alone: $_\n"
	  foreach grep { /$without_types/ } "ALTER FUNCTION f(\nint) SET", 'DROP FUNCTION IF EXISTS f(int), g();', "'f()'::regprocedure";

	my ($version) = text_of('qlog.control') =~ /^default_version = '(.*)'/m;
	my $flat = "sql/qlog--$version.sql";

	rule('the default version has a script that only declares objects',
		-e $flat ? text_matches(qr/^(?:DO|UPDATE|DELETE FROM|INSERT INTO|DROP|\@include) /m, $flat) : "$flat is missing");
}

# ------------------------------------------------------------------------------------------------
# Shape
# ------------------------------------------------------------------------------------------------

{
	my (@long, @headless, @white);
	foreach my $file (@c)
	{
		my $lines = () = text_of($file) =~ /\n/g;
		push @long, "$file: $lines lines" if $lines > $file_lines_max;
		push @headless, $file unless text_of($file) =~ m{^/\*};
	}
	foreach my $file (grep { -T && !m{expected/.*\.out$} } @tracked)
	{
		push @white, "$file: no newline at the end" if text_of($file) =~ /[^\n]\z/;
		each_line(text_of($file), sub {
			push @white, "$file:$_[1]" if $_[0] =~ /[ \t\r]$/ && $file !~ /\.md$/;
		});
	}
	rule("no source file has more than $file_lines_max lines", @long);
	rule('each source file begins with a comment', @headless);
	rule('no white space at the end of a line', @white);
}

# ------------------------------------------------------------------------------------------------
# Lists
# ------------------------------------------------------------------------------------------------

{
	my %listed = map { $_ => 1 } split ' ', $ENV{REGRESS} || `make -s show-regress`;
	my @inputs = map { base($_) =~ s/\.sql$//r } grep { m{^sql/[^/]*\.sql$} && !/--/ } @tracked;
	my @specs = map { base($_) =~ s/\.spec$//r } grep { m{^test/isolation/specs/} } @tracked;
	my (%input, %spec);
	$input{$_} = 1 foreach @inputs;
	$spec{$_} = 1 foreach @specs;

	$listed{discard_caches} = 1;    # Only the stage "caches" runs it.
	rule('each sql/*.sql is listed in REGRESS or is an extension script',
		grep { !$listed{$_} } @inputs);
	rule('each name in REGRESS has an input', grep { !$input{$_} } sort keys %listed);
	rule('each regression input has an expected output', grep { !-e "expected/$_.out" } @inputs);
	rule('each expected output has an input',
		grep { !$input{ base($_) =~ s/(?:_\d)?\.out$//r } && !$input{ base($_) =~ s/\.out$//r } }
		grep { m{^expected/} } @tracked);
	rule('each isolation spec has an expected output',
		grep { !-e "test/isolation/expected/$_.out" } @specs);
	rule('each expected isolation output has a spec',
		grep { !$spec{ base($_) =~ s/\.out$//r } } grep { m{^test/isolation/expected/} } @tracked);

	# Sorting the whole file would move its comment into the list.
	my ($comment, @exempt) = split /\n/, text_of('test/lint/checkers.exempt');
	rule('checkers.exempt has its opening comment, and then only paths',
		$comment =~ /^# \w/ ? () : $comment, grep { !m{^\S+/\S+$} } @exempt);
}

# doc/internals/protocol.md: comments cite its rules by name, and it cites tests. No comment names a page that is not there.
{
	my (%rule, @unknown, @untested, @dangling);
	my %place = (unit => 'test/unit/', fuzz => 'test/fuzz/', tap => 'test/(?:t|full)/', long => 'test/long/', regress => 'sql/', isolation => 'test/isolation/specs/', lint => 'test/lint/');

	each_line(text_of('doc/internals/protocol.md'), sub {
		my ($line, $number) = @_;
		my $stage = '';

		$rule{$1} = 1 if $line =~ /^### ([A-Z]\d+) /;
		my ($tests) = $line =~ /^Tests: (.+)/ or return;
		while ($tests =~ /\b(unit|fuzz|tap|long|regress|isolation|lint)\b|`(\w+)`|simulator|model/g)
		{
			my ($word, $name) = ($1, $2);

			$stage = $word // '' unless defined $name;
			push @untested, "doc/internals/protocol.md:$number: no $stage test $name"
			  if defined $name && $stage ne '' && !grep { m{^$place{$stage}(?:\w+/)?\Q$name\E\.} } @tracked;
		}
	});
	foreach my $file (@c)
	{
		each_line(text_of($file), sub {
			my ($line, $number) = @_;

			push @unknown, map { "$file:$number: no rule $_" } grep { !$rule{$_} } ($1 =~ /[A-Z]\d+/g)
			  if $line =~ m{protocol\.md, ((?:[A-Z]\d+(?: to | and |, )?)+)};
			push @dangling, map { "$file:$number: $_" } grep { !-e $_ && !-e "doc/$_" && !-e "doc/internals/$_" && !-e "test/$_" } map { s{^(?:doc|test)/}{}r } $line =~ /\b([\w\/-]+\.md)\b/g;
		});
	}
	rule('each rule of doc/internals/protocol.md that a comment cites is there', @unknown);
	rule('each test that doc/internals/protocol.md names is there', @untested);
	rule('no comment names a page that is not there', @dangling);
}

# Errors: what is raised is what the reference and the COMMENTs say.
{
	my $server = `\${PG_CONFIG:-pg_config} --includedir-server`;
	my (%sqlstate, %used, %comment, %functions, @undocumented, @unsaid, @unlisted);
	my ($table) = text_of('doc/reference.md') =~ /^## Errors\n(.*)/ms;
	my $sql = join '', map { text_of($_) } grep { m{^sql/qlog--} } @tracked;

	chomp $server;
	open(my $codes, '<', "$server/utils/errcodes.h") or die "cannot read $server/utils/errcodes.h: $!\n";
	while (<$codes>)
	{
		$sqlstate{$1} = $2 =~ tr/A-Z0-9//cdr if /^#define (ERRCODE_\w+) MAKE_SQLSTATE\(([^)]*)\)/;
	}
	my $ours = join '', map { text_of($_) } grep { /sqlstates\.h$/ } @tracked;
	$sqlstate{$1} = $2 =~ tr/A-Z0-9//cdr while $ours =~ /^#define (QLOG_ERRCODE_\w+)\s+MAKE_SQLSTATE\(([^)]*)\)/mg;
	$comment{$1} .= " $2" while $sql =~ /COMMENT ON (?:FUNCTION|PROCEDURE) (\w+)\([^)]*\) IS\s*'((?:[^']|'')*)'/g;
	push @{ $functions{ $2 // $1 } }, $1
	  while $sql =~ /CREATE (?:FUNCTION|PROCEDURE) (\w+)\([^;]*?AS 'MODULE_PATHNAME'(?:, '(\w+)')?/gs;
	foreach my $file (@pg)
	{
		# A file without SQL functions raises its errors for the files that include its header, which a family may share.
		my $stem = $file =~ s{^src/|\.c$}{}gr;
		my $header = '"' . (-e "src/$stem.h" ? $stem : $stem =~ s/_[a-z]+$//r) . '.h"';
		my @callers = text_of($file) =~ /^PG_FUNCTION_INFO_V1/m ? $file : grep { index(text_of($_), $header) >= 0 } grep { /$sql_functions/ } @pg;
		my @own = map { $comment{$_} // () } map { @{ $functions{$_} || [] } } join('', map { text_of($_) } @callers) =~ /^PG_FUNCTION_INFO_V1\((\w+)\)/mg;

		each_line(code_of($file), sub {
			my ($line, $number) = @_;
			foreach my $name ($line =~ /(?<!sqlerrcode == )\b((?:QLOG_)?ERRCODE_\w+)/g)
			{
				my $state = $sqlstate{$name} or die "unknown $name in $file\n";
				push @undocumented, "$file:$number: $state" unless $state eq '00000' || $table =~ /\b$state\b/;
				push @unsaid, "$file:$number: $state" if $file =~ $sql_functions && !grep { /\b$state\b/ } @own;
			}
		});
	}
	foreach my $name (sort keys %comment)
	{
		push @unlisted, "$name: $_"
		  foreach grep { $table !~ /\b$_\b/ } $comment{$name} =~ /\b((?:[02-4]\d|2[BD]|5[3-8]|22|QL|XX)[0-9A-Z]{3})\b(?! bytes| groups)/g;
	}
	rule('each SQLSTATE that is raised stands in doc/reference.md', @undocumented);
	rule('each SQLSTATE that a function raises stands in its COMMENT', @unsaid);
	rule('each SQLSTATE of a COMMENT stands in doc/reference.md', @unlisted);
}

{
	my %top = map { $_ => 1 } qw(Makefile README.md LICENSE qlog.control sql src expected test doc);

	# "make dist" adds these to the source archive.
	@top{qw(META.json CHANGELOG.md SECURITY.md)} = (1) x 3 unless -e '.git';
	my %extra;
	foreach my $file (@tracked)
	{
		my ($first) = split m{/}, $file;
		$extra{$first} = 1 unless $top{$first} || $first =~ /^\./;
	}
	rule('nothing new at the top of the tree', sort keys %extra);
}

done_linting();
