# A role with qlog.require_ack can log in although a login trigger writes. Its own transactions still need an ack.

use strict;
use warnings;

use QlogNode;
use Test::More;

my $node = QlogNode->new('main');

plan skip_all => 'login triggers need PostgreSQL 17' if $node->pg_version < 17;
$node->init;
$node->start;
$node->sql(q{
	create extension qlog;
	create role handler login;
	alter role handler set qlog.require_ack = on;
	create table logins (who name);
	grant insert on logins to handler;
	select queue_create('audit');
	create function note_login() returns event_trigger language plpgsql security definer as $$
	begin
		if session_user = 'handler' then
			insert into logins values (session_user);
			perform queue_push('audit', to_json(session_user));
		end if;
	end $$;
	create event trigger note_login on login execute function note_login()});

sub as_handler
{
	my ($sql) = @_;

	return ($node->psql('postgres', $sql, extra_params => [ '-U', 'handler' ], on_error_die => 0))[ 1, 2 ];
}

is(join('|', as_handler('show qlog.require_ack')), 'on|', 'the role logs in');
is($node->sql(q{select who, payload from logins, queue_peek('audit')}), 'handler|"handler"', 'the trigger has written and pushed');
like((as_handler(q{insert into logins values ('first')}))[1], qr/ERROR: .*without an acknowledgement/, 'its first statement needs an ack');

# The extended protocol commits at its Sync message, outside any statement.
like((as_handler(q{insert into logins values ($1) \bind second \g}))[1], qr/ERROR: .*without an acknowledgement/, 'also with parameters');
is($node->sql(q{select string_agg(distinct who, ' '), count(*) from logins}), 'handler|3', 'only the logins are stored');
$node->stop;

done_testing();
