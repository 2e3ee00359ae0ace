# As process 1 of a container, which ignores a signal that it does not handle, a worker ends at SIGTERM during its imports, and at a second signal.
# Needs: python3-psycopg
# Needs from npm: pg@8

use strict;
use warnings;

use IPC::Run ();
use PostgreSQL::Test::Utils;
use Test::More;

my @as_process_1 = qw(unshare --user --map-root-user --pid --fork --kill-child);
plan skip_all => 'this user may not make a namespace' unless eval { IPC::Run::run([ @as_process_1, 'true' ], '&>', \my $refusal) };

my $clients = "$ENV{TEST_INPUTS}/doc/clients";
my $dir = PostgreSQL::Test::Utils::tempdir;
local $ENV{PYTHONPATH} = "$clients/python";

# Each program prints "ready" when it wants the next signal.
append_to_file("$dir/importing.py", "import time\nprint('ready', flush=True)\ntime.sleep(3600)\n");
append_to_file("$dir/importing.mjs", "console.log('ready'); await new Promise(() => setInterval(() => {}, 1000));");
append_to_file("$dir/stubborn.py", <<'PYTHON');
import os, qlog_pg
runner = qlog_pg.Runner("", {"q": print})
runner.stop = lambda: os.write(1, b"ready\n")  # A print() fails if the signal has interrupted another.
runner.stop_on_signals()
import importing
PYTHON
append_to_file("$dir/stubborn.cjs", qq{
	const runner = new (require('$clients/node').Runner)({}, { q() {} });
	runner.stop = () => console.log('ready');
	runner.stopOnSignals();
	import('./importing.mjs');
});

sub ends_with
{
	my ($status, $signals, $what, @command) = @_;
	my $printed = '';
	my $run = IPC::Run::start([ @as_process_1, @command ], '<', \undef, '&>', \$printed,
		init => sub { chdir $dir }, IPC::Run::timeout($PostgreSQL::Test::Utils::timeout_default));

	foreach my $signal (@$signals)
	{
		$run->pump until $printed =~ s/ready\n//;
		my ($pid) = run_command([ 'ps', '-o', 'pid=', '--ppid', $run->{KIDS}[0]{PID} ]);
		kill $signal, 0 + $pid;
	}
	$run->finish;
	return is($run->result(0), $status, $what) || diag $printed;
}

ends_with(143, ['TERM'], 'Python ends during the import', qw(python3 -m qlog_pg importing));
ends_with(143, ['TERM'], 'Node.js ends during the import', 'node', "$clients/node/lib/command.js", 'importing.mjs');
ends_with(130, [qw(TERM INT)], 'Python ends at a second signal', qw(python3 stubborn.py));
ends_with(143, [qw(INT TERM)], 'Node.js ends at a second signal', qw(node stubborn.cjs));

done_testing();
