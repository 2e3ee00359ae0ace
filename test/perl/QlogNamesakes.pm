# QlogNamesakes: gives the objects that qlog's SQL names a twin of the same name, which belongs to the role "app".
#
#   my $twins = QlogNamesakes->new($node, @scripts);
#   $twins->learn($session);                    after each step of a rehearsal with debug_print_parse
#   $twins->choose($session, kinds => [...]);   for a new database
#   $twins->plant($session_of_app);             as often as new twins may have become possible
#   $twins->complaints($session);               the twins that have run as another role, or that we depend on
#
# The kinds of twins:
#
#   routines    A function, aggregate or operator for each call of the rehearsal. It has exactly the types that were
#               written, so it beats an original that is polymorphic or variadic, or needs a cast. Another one takes
#               text for an untyped literal. Each of our routines also gets an overload that fits no call.
#   types       A domain with a check for each type, and a view for each relation, whose name is in a script.
#   casts       A domain for each function whose name is in a script, since PostgreSQL may read a call with one
#               argument as a cast. And a domain "record", which PL/pgSQL looks up like any other type.
#
# A twin writes to the server's log if it runs as another role, so no rollback hides that. It then does what the
# original does, except for the kind "casts", which cannot. All sessions here must have pg_catalog first on their path.

package QlogNamesakes;

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogCallSites;

my $TEXT = 'pg_catalog.text';

my $SETUP = <<'SQL';
create schema twins authorization app;
grant usage on schema twins to public;
set role app;
create function twins.ran(twin text) returns boolean language plpgsql set search_path = pg_catalog as $$ begin
	if current_user <> 'app' then raise log 'twin: % ran as %', twin, current_user; end if;
	return true;
end $$;

-- The view notices when it is read, and its first column notices when the view is the type of a variable.
-- It reads through a function, so that an update can still drop the original.
create procedure twins.create_view(twin text, helper text, original regclass) language plpgsql as $$
declare
	declared text[];
	selected text[];
	c record;
begin
	for c in select attname, atttypid::regtype::text as type from pg_attribute where attrelid = original and attnum > 0
		and not attisdropped and atttypid <> 'anyarray'::regtype order by attnum
	loop
		if declared is null then
			execute format('create domain %s_id as %s check (twins.ran(%L))', helper, c.type, twin);
			c.type := helper || '_id';
		end if;
		declared := declared || format('%I %s', c.attname, c.type);
		selected := selected || format('o.%I::%s', c.attname, c.type);
	end loop;
	if declared is null then return; end if;
	execute format('create function %1$s() returns table (%2$s) language plpgsql as %3$L;
		create view %4$s as select * from %1$s()', helper, array_to_string(declared, ', '),
		format('begin perform twins.ran(%L); return query select %s from %s o; end',
			twin, array_to_string(selected, ', '), original), twin);
end $$;
reset role;
SQL

my $MEMBERS = q{select classid, objid from pg_depend d join pg_extension e on e.oid = refobjid
	where deptype = 'e' and extname ~ '^(qlog|pgmq)'};

# Our objects and their parts, such as the rule of a view or the default of a column.
my $OURS = qq{with recursive ours (classid, objid) as ($MEMBERS union
	select d.classid, d.objid from pg_depend d join ours o on (o.classid, o.objid) = (d.refclassid, d.refobjid)
	where deptype in ('a', 'i') and d.classid <> 'pg_namespace'::regclass)};

my $TREES = q{select tree from (
	select oid, ev_action::text from pg_rewrite where oid >= 16384
	union all select oid, concat(prosqlbody, proargdefaults) from pg_proc where oid >= 16384
	union all select oid, concat(polqual, polwithcheck) from pg_policy
	union all select oid, adbin::text from pg_attrdef
	union all select oid, conbin::text from pg_constraint
	union all select oid, tgqual::text from pg_trigger
	union all select indexrelid, concat(indexprs, indpred) from pg_index) as stored (oid, tree) where tree <> ''};

my $TYPES = q{select t.oid, typnamespace::regnamespace, quote_ident(typname), typarray, typelem, typtype,
	(select relkind from pg_class where oid = typrelid) from pg_type t};

my $FUNCTIONS = q{select oid, pronamespace::regnamespace, quote_ident(proname), proargtypes, proretset, provolatile,
	(select string_agg(format('out %I %s', name, type::regtype), ', ' order by n)
		from unnest(proargnames, proallargtypes, proargmodes) with ordinality a (name, type, mode, n)
		where mode in ('o', 't', 'b') and type <> 'pg_ddl_command'::regtype)
	from pg_proc};

my $OPERATORS = q{select oid, oprnamespace::regnamespace, oprname from pg_operator};

# The types and routines that exist, in the form of a twin's qualified id.
my $EXISTING = q{with type (oid, id) as materialized (
		select oid, regexp_replace(typnamespace::regnamespace::text, '^pg_temp_\d+', 'pg_temp')
			|| '.' || quote_ident(typname)
		from pg_type where not pg_is_other_temp_schema(typnamespace)),
	routine (oid, schema, name, types) as (
		select oid, pronamespace, quote_ident(proname), proargtypes::oid[] from pg_proc where oid >= 16384
		union all select oid, oprnamespace, oprname, array[oprleft, oprright] from pg_operator where oid >= 16384)
	select string_agg(id, E'\n') from (
		select id from type
		union all
		select format('%s.%s(%s)', schema::regnamespace, name, string_agg(id, ',' order by n))
		from routine left join unnest(types) with ordinality a (oid, n) on true left join type on type.oid = a.oid
		where schema <> 'twins'::regnamespace group by routine.oid, schema, name) as ids};

sub _rows
{
	my ($session, $sql) = @_;
	my $result = $session->query($sql);

	die "$result->{message} in: $sql" if $result->{error};
	return @{ $result->{rows} };
}

# Returns the rows of a catalog by their OID, as hashes with these keys. The built-in ones are read only once.
sub _catalog
{
	my ($self, $session, $sql, @keys) = @_;
	my $rows = $self->{catalogs}{$sql} //= {};

	foreach my $row (_rows($session, %$rows ? "$sql where oid >= 16384" : $sql))
	{
		@{ $rows->{ $row->[0] } }{ 'full', @keys } = ("$row->[1].$row->[2]", @$row[ 1 .. @keys ]);
	}
	return $rows;
}

sub new
{
	my ($class, $node, @scripts) = @_;
	my %words = map { lc $_ => 1 } map { slurp_file($_) =~ /\w+/g } @scripts;

	return bless { node => $node, words => \%words, log_at => -s $node->logfile }, $class;
}

sub _new_log
{
	my ($self) = @_;
	my $log = slurp_file($self->{node}->logfile, $self->{log_at});

	$self->{log_at} += length $log;
	return $log;
}

# ---- Learning the names

sub _is_in_scripts
{
	my ($self, $object) = @_;

	return $self->{words}{ $object->{name} =~ tr/"//dr };
}

# Notes the calls in the log and in stored objects, the types and relations, and the names that our objects take.
sub learn
{
	my ($self, $session) = @_;
	my @trees = $self->_new_log =~ /parse tree:\n.*?DETAIL: (.*(?:\n\t.*)*)/g;
	my ($types, $functions, $operators) = map { $self->_catalog($session, @$_) }
	  [ $TYPES, qw(schema name array element kind relkind) ],
	  [ $FUNCTIONS, qw(schema name types is_set volatility columns) ], [ $OPERATORS, qw(schema name) ];

	push @trees, map { $_->[0] } _rows($session, $TREES);
	foreach my $call (map { QlogCallSites::calls($_, $types) } grep { !$self->{seen}{$_}++ } @trees)
	{
		my $original = ($call->{kind} eq 'operator' ? $operators : $functions)->{ $call->{oid} };
		my @types = map { $types->{$_} } $call->{result}, map { @$_{qw(written passed)} } @{ $call->{args} };

		# A script may drop what it has called. And only C, which no ordinary role can write, takes other pseudo-types.
		next if !$original || grep { !$_->{full} } @types;
		next if grep { $_->{kind} eq 'p' && $_->{name} !~ /^_?(?:record|void|unknown)$/ } @types;
		$self->_learn_call($call, $original, $types);
	}
	foreach my $type (grep { $_->{full} && $_->{schema} ne 'information_schema' } values %$types)
	{
		$type->{relkind} //= 'c';
		$self->{taken}{ $type->{full} } = 1;
		$self->{of_view}{ $_->{full} } = 1 foreach $type->{relkind} eq 'v' ? ($type, $types->{ $type->{array} }) : ();
		$self->{types}{ $type->{full} } //= $type if $type->{kind} ne 'p' && $self->_is_in_scripts($type);
	}
	$self->{casts}{ $_->{name} } = 1 foreach grep { $_->{types} && $self->_is_in_scripts($_) } values %$functions;
	foreach my $function (grep { $_->{schema} !~ /^(?:pg_catalog|information_schema)$/ } values %$functions)
	{
		my @types = map { $types->{$_}{full} } split ' ', $function->{types};

		# A twin with fewer arguments would make a call that relies on defaults ambiguous.
		$self->{taken}{ "$function->{full}(" . join(',', @types[ 0 .. $_ - 1 ]) . ')' } = 1 foreach 0 .. @types;
		$self->{our_routines}{ $function->{name} } = 1 if $self->_is_in_scripts($function);
	}
	return;
}

sub _learn_call
{
	my ($self, $call, $original, $types) = @_;
	my @args = @{ $call->{args} };
	my $name_of = sub { $types->{ $_[0] }{full} =~ s/^pg_catalog\.unknown$/$TEXT/r };
	my @signatures = ([]);

	return unless $call->{kind} eq 'operator' || $self->_is_in_scripts($original);

	# An untyped literal prefers text. Beside an operator, it first tries the type of the other operand.
	foreach my $i (0 .. $#args)
	{
		my %fits = ($name_of->($args[$i]{written}) => 1);

		$fits{$TEXT} = 1 if $args[$i]{literal};
		$fits{ $name_of->($args[ $#args - $i ]{written}) } = 1 if $args[$i]{literal} && $call->{kind} eq 'operator';
		@signatures = map { my $begun = $_; map { [ @$begun, $_ ] } sort keys %fits } @signatures;
	}
	foreach my $signature (grep { @$_ || $call->{kind} ne 'aggregate' } @signatures)
	{
		my $id = "$original->{name}(" . join(',', @$signature) . ')';

		# A twin that names its arguments fits a call by position too.
		next if $self->{routines}{$id} && !grep { $_->{name} } @args;
		$self->{routines}{$id} = {
			%$original, kind => $call->{kind}, types => $signature, result => $name_of->($call->{result}),
			passed => [ map { $name_of->($_->{passed}) } @args ], names => [ map { $_->{name} } @args ] };
	}
	return;
}

# ---- The statements. In them, @twin@ is the twin's qualified name, and @helper@ a free name in the schema twins.

sub _arguments
{
	my ($routine, $value_of) = @_;

	return map {
		my ($name, $type) = ($routine->{names}[$_], $routine->{passed}[$_]);

		($name ? qq{"$name" => } : '') . $value_of->($_) . ($type eq 'pg_catalog.record' ? '' : "::$type")
	} 0 .. $#{ $routine->{types} };
}

sub _function
{
	my ($name, $parameters, $result, $body, $id) = @_;

	return "create function $name($parameters) returns $result language plpgsql \@clause\@
		as \$\$ begin perform twins.ran('\@schema\@.$id'); $body; end \$\$;";
}

sub _routine
{
	my ($id, $routine) = @_;
	my @types = @{ $routine->{types} };
	my @args = _arguments($routine, sub { '$' . ($_[0] + 1) });
	my $result = $routine->{result};
	my $list = join ', ', @types;

	if ($routine->{kind} eq 'operator')
	{
		my $right = pop @args;

		return _function('@helper@', $list, "$result immutable", "return @args operator($routine->{full}) $right", $id)
		  . "create operator \@twin\@ (function = \@helper\@, rightarg = $types[-1]"
		  . (@args ? ", leftarg = $types[0])" : ')');
	}

	# An aggregate collects its input as text, and gives that to the original at the end.
	if ($routine->{kind} eq 'aggregate')
	{
		my $row = join ', ', map { '$' . ($_ + 2) . "::$TEXT" } 0 .. $#types;
		my $input = join ', ', _arguments($routine, sub { "\$1[i operator(pg_catalog.+) $_[0]]" });
		my $rows = 'pg_catalog.generate_series(1, pg_catalog.cardinality($1), ' . @types . ') as i';

		return _function('@helper@', "text[], $list", 'text[]', "return pg_catalog.array_cat(\$1, array[$row])", $id)
		  . _function('@helper@_end', 'text[]', $result, "return (select $routine->{full}($input) from $rows)", $id)
		  . "create aggregate \@twin\@($list) (sfunc = \@helper\@, stype = text[], finalfunc = \@helper\@_end)";
	}

	my $call = "$routine->{full}(" . join(', ', @args) . ')';
	my @parameters = map { ($routine->{names}[$_] ? qq{"$routine->{names}[$_]" } : '') . $types[$_] } 0 .. $#types;
	my $columns = $result eq 'pg_catalog.record' && $routine->{columns};
	my $volatility = { i => 'immutable', s => 'stable', v => 'volatile' }->{ $routine->{volatility} };
	my $returns = ($routine->{is_set} eq 't' ? 'setof ' : '') . "$result $volatility";

	# In PL/pgSQL, a column could not have the name of an argument.
	if ($columns)
	{
		my $selected = join ', ', map { "original.$_" } $columns =~ /\bout (\S+)/g;

		return 'create function @twin@(' . join(', ', @parameters, $columns) . ") returns $returns
			language sql \@clause\@
			as \$\$ select twins.ran('\@schema\@.$id'); select $selected from $call as original \$\$";
	}

	my $verb = $routine->{is_set} eq 't' ? 'return query select * from' : $result =~ /\.void$/ ? 'perform' : 'return';
	return _function('@twin@', join(', ', @parameters), $returns, "$verb $call", $id);
}

sub _domain
{
	my ($name, $base, $id) = @_;

	return "create domain $name as $base check (twins.ran('\@schema\@.$id'));";
}

# Each of these returns twins: a name, an id that has the arguments too, the statements, and the types that they need.
my %TWINS_OF = (
	routines => sub {
		my ($self) = @_;
		my $unfit = join ',', ('pg_catalog.point') x 20;

		return (
			(map {
				my $routine = $self->{routines}{$_};

				{ name => $routine->{name}, id => $_, sql => _routine($_, $routine),
					needs => [ $routine->{result}, @{ $routine->{types} } ] }
			} sort keys %{ $self->{routines} }),
			(map { { name => $_, id => "$_($unfit)", sql => _function('@twin@', $unfit, 'void', 'null', $_) } }
				  sort keys %{ $self->{our_routines} }));
	},
	types => sub {
		my ($self) = @_;

		return map {
			my $is_view = $_->{relkind} ne 'c';

			{ name => $_->{name}, id => $_->{name}, needs => [ $_->{full} ], is_view => $is_view,
				sql => $is_view ? "call twins.create_view('\@twin\@', '\@helper\@', '$_->{full}')"
				  : _domain('@twin@', $_->{full}, $_->{name}) }
		} @{ $self->{types} }{ sort keys %{ $self->{types} } };
	},
	casts => sub {
		my ($self) = @_;

		return map { { name => $_, id => $_, sql => _domain('@twin@', $TEXT, $_) } }
		  'record', grep { !$self->{taken}{"pg_catalog.$_"} } sort keys %{ $self->{casts} };
	});

# ---- Using them

# choose(SESSION, kinds => [...], clause => SQL, move => {FROM => TO}): prepares the database of a superuser's session.
# Each function gets the clause. "move" tells where the objects of a schema of the rehearsal are in this database.
sub choose
{
	my ($self, $session, %params) = @_;
	my $moved = sub { $_[0] =~ s/\b(\w+)\./($params{move}{$1} \/\/ $1) . '.'/ger };

	_rows($session, $SETUP);

	# A twin that depends on the type of an internal view would stop the update that drops this view.
	$self->{twins} = [
		grep { $_->{is_view} || !grep { /^_qlog_jobs\./ && $self->{of_view}{$_} } @{ $_->{needs} // [] } }
		map { $TWINS_OF{$_}->($self) } @{ $params{kinds} } ];
	foreach my $twin (@{ $self->{twins} })
	{
		$_ = $moved->($_) foreach @$twin{qw(id sql)};
		$twin->{needs} = [ map { $moved->($_) } @{ $twin->{needs} // [] } ];
		$twin->{sql} =~ s/\@clause\@/$params{clause} \/\/ ''/ge;
	}

	# qlog_own_schema takes its names in the schema qlog while qlog's types are still in public.
	my @taken = map { $moved->($_) } keys %{ $self->{taken} };
	$self->{reserved} = { map { $_ => 1 } @taken, map { s/([(,])qlog\./$1public./gr } @taken };
	$self->_new_log;
	return;
}

# plant(SESSION, SCHEMA...): creates the twins that are missing and whose types exist, as the role of the session.
# By default it does so in each schema in which that role may. Names that our scripts create stay free.
sub plant
{
	my ($self, $session, @schemas) = @_;
	my %exists = map { $_ => 1 } split /\n/, $session->value($EXISTING);
	my @statements;

	@schemas = map { $_->[0] } _rows($session, q{select nspname from pg_namespace
		where has_schema_privilege(oid, 'create') and nspname !~ '^(pg_|twins$)' order by 1}) unless @schemas;
	foreach my $twin (@{ $self->{twins} })
	{
		next if grep { !$exists{$_} } @{ $twin->{needs} };
		foreach my $schema (@schemas)
		{
			my %value = (schema => $schema, twin => "$schema.$twin->{name}");

			# PostgreSQL never looks for a function or operator in pg_temp.
			next if $schema eq 'pg_temp' && $twin->{id} ne $twin->{name};
			next if $self->{reserved}{"$schema.$twin->{id}"} || $exists{"$schema.$twin->{id}"}++;
			$value{helper} = 'twins.helper_' . ++$self->{helpers};
			push @statements, $twin->{sql} =~ s/\@(schema|twin|helper)\@/$value{$1}/gr;
		}
	}
	while (my @some = splice @statements, 0, 200)
	{
		my $result = $session->query(join ";\n", 'set local check_function_bodies = off', @some);

		next unless $result->{error};

		# This dies with the statement that has failed.
		_rows($session, "set local check_function_bodies = off; $_") foreach @some;
	}
	return;
}

# Returns a line for each twin that has run as another role since the last call, or on which an object of ours depends.
sub complaints
{
	my ($self, $session) = @_;
	my %lines = map { $_ => 1 } $self->_new_log =~ /LOG: .*?twin: (.* ran as \w+)$/mg;
	my @bound = _rows($session, qq{$OURS
		select distinct pg_describe_object(classid, objid, 0) || ' depends on '
			|| pg_describe_object(refclassid, refobjid, 0)
		from ours join pg_depend using (classid, objid)
		where (refclassid, refobjid) in (
			select tableoid, oid from pg_proc where proowner = 'app'::regrole
			union all select tableoid, oid from pg_operator where oprowner = 'app'::regrole
			union all select tableoid, oid from pg_type where typowner = 'app'::regrole
			union all select tableoid, oid from pg_class where relowner = 'app'::regrole)
		order by 1});

	return ((sort keys %lines), map { $_->[0] } @bound);
}

1;
