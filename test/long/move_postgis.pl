# qlog_move moves a database with PostGIS, whose script fills the table spatial_ref_sys on green too.
#
# Needs: python3 rsync postgresql-postgis

use strict;
use warnings;

use QlogBlueGreen;
use QlogOperator;
use Test::More;

my ($blue, $green) = map { QlogOperator->initdb($_)->set(@QlogBlueGreen::settings)->start } qw(blue green);
my $move = QlogBlueGreen->between($blue, $green);
my $contents = q{select count(*), max(srid) from spatial_ref_sys; select st_asewkt(spot) from shops; select name from topology.topology;
	select payload from qlog_messages; show search_path};

$blue->sql(q{create extension qlog; create extension postgis; create extension postgis_topology;
	create table shops (id serial primary key, spot geometry); select topology.createtopology('streets', 4326);
	alter table streets.relation replica identity full});
$move->succeeds(['prepare'], qr/^Green follows blue/m, 'the first copy ends');
$blue->sql(q{insert into spatial_ref_sys (srid) values (990000); insert into shops (spot) values ('SRID=990000;POINT(1 2)'); select queue_push('maps', '7')});

my $on_blue = $blue->sql($contents);

like($on_blue, qr/^\d{4,}\|990000\nSRID=990000;POINT\(1 2\)\nstreets\n7\n.*topology$/, 'blue has a reference system of its own');
$move->succeeds(['switch'], qr/^Green is open/m, 'green opens');
is($green->sql($contents), $on_blue, 'green has the same rows and messages');

done_testing();
