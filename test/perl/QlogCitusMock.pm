# QlogCitusMock: the few names by which qlog knows Citus, for a server without it. The "shard" of a table is a plain copy.
#
#   my $node = QlogNode->started('main', conf => [QlogCitusMock::setting()]);
#   QlogCitusMock::install($node);

package QlogCitusMock;

use strict;
use warnings;

sub setting { return "citus.version = 'mock'" }

# Makes the database look like a coordinator without workers.
sub install
{
	my ($node) = @_;

	return $node->sql(
		q{set allow_system_table_mods = on;
		  create table pg_catalog.pg_dist_node (groupid int);
		  create table pg_catalog.pg_dist_local_group as select 0 as groupid;
		  create function pg_catalog.run_command_on_workers(text) returns table (nodename text, nodeport int, result text)
		    language plpgsql as 'begin end';
		  create function pg_catalog.citus_add_local_table_to_metadata(regclass) returns void
		    language plpgsql as $$ begin execute format('create table %1$s_1 (like %1$s)', $1); end $$;
		  create function pg_catalog.relation_is_a_known_shard(regclass) returns boolean
		    language plpgsql as $$ begin return $1::text like '%\_1'; end $$});
}

1;
