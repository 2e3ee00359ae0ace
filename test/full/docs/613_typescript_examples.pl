# Each JavaScript example of the manual and the READMEs compiles as strict TypeScript, with the types of the Node.js package.
# Needs from npm: pg@8 typescript@7.1.2 @types/pg@8.23.1 @types/node@26 knex@3.3.0 drizzle-orm@0.45.4
# Needs from npm: @opentelemetry/sdk-trace@3.2.0 @opentelemetry/context-async-hooks@3.2.0 @opentelemetry/core@3.2.0

use strict;
use warnings;

use File::Find qw(find);
use IPC::Run ();
use PostgreSQL::Test::Utils;
use QlogPage;
use Test::More;

my $inputs = $ENV{TEST_INPUTS};
my $dir = PostgreSQL::Test::Utils::tempdir;
my @pages = ('README.md');

find(sub { push @pages, $File::Find::name =~ s{^\Q$inputs\E/}{}r if /\.md$/ && $File::Find::dir !~ /node_modules/ }, "$inputs/doc");
my @examples = map { page_blocks($_, 'js') } grep { slurp_file("$inputs/$_") =~ /^```js$/m } sort @pages;
push @examples, map { example_block(s{.*/}{}r) } glob "$inputs/doc/examples/*.mjs";
cmp_ok(scalar @examples, '>=', 9, 'the pages have examples');

mkdir "$dir/node_modules";
symlink "$inputs/doc/clients/node", "$dir/node_modules/qlog-pg" or die $!;
append_to_file("$dir/example$_.mts", $examples[$_]{code}) foreach 0 .. $#examples;

# The example of frameworks.md takes these from the reader's application.
append_to_file("$dir/application.d.mts", q{
	import type { PgTable } from 'drizzle-orm/pg-core';
	import type { Knex } from 'knex';
	declare global { const knex: Knex, payment: PgTable; }
});
append_to_file("$dir/wrong.mts", q{import { push } from 'qlog-pg'; await push('no client', 'queue', 1);});

my $tsc = (run_command([ 'node', '-p', 'require.resolve("typescript/package.json")' ]))[0] =~ s{package\.json$}{bin/tsc}r;
IPC::Run::run([ 'node', $tsc, qw(--strict --noEmit --skipLibCheck --module nodenext --target esnext --types node), glob "$dir/*.*ts" ],
	'<', \undef, '&>', \my $errors, init => sub { chdir $dir });

is(join('', $errors =~ /^example$_\.mts.*\n/mg), '', "$examples[$_]{place} compiles") foreach 0 .. $#examples;
like($errors =~ s/^(example\d+\.mts| ).*\n//mgr, qr/\Awrong\.mts\(1,\d+\): error TS2769.*\n\z/, 'a wrong program is refused, and tsc has no other complaint');

done_testing();
