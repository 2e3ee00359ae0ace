# Random calls of an extension's functions. The functions and their types come from the catalog, so a new function needs no entry here.
#
#   my $fuzz = QlogFuzz->new($connection, 'qlog');
#   my ($sql, $types, @values) = $fuzz->call($fuzz->{functions}[0]);
#
# A value is either plausible for the argument's name, so that the call gets past the first checks, or hostile for its type.
# Payloads and headers contain $QlogFuzz::mark, and no other value does.

package QlogFuzz;

use strict;
use warnings;

use Exporter 'import';

our @EXPORT = qw(pick);
our $mark = 'fuzzedpayload';

sub pick { return $_[ rand @_ ] }

my @texts = ('', ' ', '%s%n%s%n', "'; select 1/0 --", '"', '\\', '../../x', 'qlog.x', "a\nb", "\x01", "\xf0\x9f\x98\x80" x 64,
	'x' x 255, 'x' x 256, 'x' x 65537, qw(0 -1 9223372036854775808 infinity null public), ',', '1e400 TB');

# Hostile values by type. The first two of each list are harmless.
my %by_type = (
	bool => [qw(f t)],
	int2 => [qw(1 3 0 -1 32767 -32768)],
	int4 => [qw(1 3 0 -1 4097 10000 10001 65536 2147483647 -2147483648)],
	int8 => [qw(1 1000 0 -1 4294967296 9223372036854775807 -9223372036854775808)],
	float8 => [qw(1 0.5 0 -1 1e308 NaN Infinity -Infinity)],
	interval => [ '1 ms', '1 h', '0', '1 us', '-1 us', '365 days', '178000000 years', '-178000000 years', '1 month -30 days', '9223372036854775807 us' ],
	timestamptz => [ qw(now yesterday tomorrow epoch infinity -infinity), '4713-01-01 BC', '294276-12-31' ],
	uuid => [ '01900000000070008000000000000000', '0' x 32, 'f' x 32 ],
	regrole => [qw(tenant tenant - stranger pg_monitor 10 4294967295)],
	regclass => [qw(public.ledger public.ledger public.scratch public.private pg_authid pg_roles pg_class_oid_index 0 4294967295)],
	oid => [qw(0 10 4294967295)],
	bytea => [ $mark, '\x00ff', '', $mark x 9000 ]);

# Plausible values by the name of a text argument, without a plural s.
my %by_name = (
	queue => [qw(a a a b b c victim)],
	new_name => [qw(b c d victim)],
	to_queue => [qw(b victim)],
	partition => [ '', 'p', 'r' ],
	consumer_group => [ '', '', 'g' ],
	side => [qw(push pop both)],
	role => [qw(tenant stranger public)],
	privilege => [ qw(push pop manage all), 'pop, push' ],
	start_at => [qw(new all 2020-01-01)],
	state => [qw(waiting delayed dead)],
	value => [ 0, 1, 'true', '1 s', '1 day', '1MB' ]);

# Reads the functions and all types. Functions with an argument of type internal cannot be called from SQL.
sub new
{
	my ($class, $connection, $extension) = @_;
	my $self = bless { seen => { int8 => [], uuid => [] }, known => { int8 => [], uuid => [] }, options => ['lease'] }, $class;
	my $hashes = sub {
		my $result = $connection->query(shift);

		die $result->{message} if $result->{error};
		return map { my %row; @row{@_} = @$_; \%row } @{ $result->{rows} };
	};

	$self->{functions} = [ $hashes->(qq{
		select p.oid::regprocedure, format('%s.%I', pronamespace::regnamespace, proname), prokind, prorettype::regtype,
			proargtypes, array_to_string(proargnames, ' '), pronargdefaults
		from pg_proc p join pg_depend d on (classid, objid, deptype) = ('pg_proc'::regclass, p.oid, 'e')
			join pg_extension e on e.oid = refobjid and extname = '$extension'
		where 'internal'::regtype <> all (proargtypes) order by p.oid}, qw(signature name kind returns types names defaults)) ];
	$self->{types}{ $_->{oid} } = $_ foreach $hashes->(q{
		select oid, typname, typcategory, typelem, typbasetype,
			(select string_agg(atttypid || ' ' || attname, ',' order by attnum) from pg_attribute where attrelid = typrelid and attnum > 0)
		from pg_type}, qw(oid name category element base fields));
	return $self;
}

# Remembers the newest lease ids and message ids of a result's text. With 'known', they are never forgotten.
sub learn
{
	my ($self, $text, $pool) = @_;
	my $ids = $self->{ $pool // 'seen' };

	push @{ $ids->{uuid} }, $1 while $text =~ s/(\w{8}(?:-\w{4}){3}-\w{12})//;
	push @{ $ids->{int8} }, $text =~ /\b(\d{13,18})\b/g;
	splice @$_, 0, -4 foreach grep { @$_ > 4 } values %{ $self->{seen} };
	return;
}

sub _id
{
	my ($self, $type) = @_;

	return pick(@{ $self->{ rand() < 0.3 ? 'known' : 'seen' }{$type} }) // $by_type{$type}[0];
}

sub _quoted { return '"' . ($_[0] =~ s/(["\\])/\\$1/gr) . '"' }
sub _json_string { return _quoted($_[0]) =~ s/([\x00-\x1f])/sprintf '\u%04x', ord $1/ger }

# Any JSON that both json and jsonb accept.
sub _any_json
{
	return pick(qw(null true 0 -1 1.5 1e400 9223372036854775808 [] {} [[null]] [{}]), '[' x 500 . ']' x 500,
		_json_string(pick(@texts)), _json_string(pick(@{ $by_type{interval} })), '{' . _json_string(pick(@texts)) . ': 1}');
}

# One operation of queue_transaction. A hostile one has a member of any kind.
sub _operation
{
	my ($self, $hostile) = @_;
	my %members = rand() < 0.7
	  ? (op => '"push"', queue => _json_string(pick(@{ $by_name{queue} })), payload => qq{"$mark"})
	  : (op => '"ack"', lease_id => $self->_id('int8'));

	$members{ pick(qw(op queue payload partition headers dedup_id deliver_at delay ttl lease_id message_ids x)) } = _any_json() if $hostile;
	return '{' . join(',', map { qq{"$_": $members{$_}} } sort keys %members) . '}';
}

# JSON for an argument. If its type does not check the syntax, the text may be broken.
sub _json
{
	my ($self, $type, $name, $hostile) = @_;

	return pick($mark, qq<{"$mark": >, qq{["$mark" 1]}, '[' x 100000) if $hostile && $type !~ /^json/ && rand() < 0.3;
	return pick(qq{["$mark\\u0000"]}, qq{[{"payload": "$mark\\ud800"}]}) if $hostile && $type ne 'jsonb' && rand() < 0.2;
	return _any_json() if $hostile && rand() < 0.4;
	return '[' . join(',', map { $self->_operation($hostile) } 0 .. rand 2) . ']' if $name eq 'operation';
	return $hostile ? '{"' . pick(@{ $self->{options} }) . '": ' . _any_json() . '}' : '{}' if $name !~ /^(payload|header)/;
	return qq<{"$mark": 1, "traceparent": > . ($hostile ? _any_json() : '"00-' . 'a' x 32 . '-' . 'b' x 16 . '-01"') . '}' if $name eq 'header';
	return '["' . $mark x ($hostile ? 9000 : 1) . '", 2]';
}

# An array. A hostile one may be empty, have two dimensions or begin at a strange index.
sub _array
{
	my ($self, $element, $name, $hostile) = @_;
	my @values = map { $self->value($element, $name, $hostile && rand() < 0.5) } 1 .. ($hostile ? pick(0, 1, 2, 2, 9) : 2);
	my $list = '{' . join(',', map { defined $_ ? _quoted($_) : 'NULL' } @values) . '}';

	return $hostile && @values ? pick($list, $list, "{$list,$list}", '[-7:' . (@values - 8) . "]=$list") : $list;
}

# A row, with at most one hostile field. Optional fields are mostly NULL.
sub _row
{
	my ($self, $fields, $hostile) = @_;
	my $bad = $hostile ? pick(split /,/, $fields) : '';
	my @values = map { $_ ne $bad && rand() < (/ (payload|message_id)$/ ? 0.1 : 0.7) ? undef : $self->value(split(' '), $_ eq $bad) } split /,/, $fields;

	return '(' . join(',', map { defined $_ ? _quoted($_) : '' } @values) . ')';
}

# Returns the text of a value of the type, or undef for NULL. A type without a list of its own gets texts.
sub value
{
	my ($self, $oid, $name, $hostile) = @_;
	my $type = $self->{types}{$oid};
	my $list = $by_type{ $type->{name} =~ s/^qlog_//r };

	$name =~ s/s$//;
	return undef if $hostile && rand() < 0.15;
	return $self->value($type->{base}, $name, $hostile) if $type->{base};
	return $self->_array($type->{element} || 25, $name, $hostile) if $type->{category} eq 'A';
	return $self->_row($type->{fields}, $hostile) if $type->{fields};
	return sprintf '019000000000700080000000%08x', rand 2**32 if $type->{name} eq 'uuid' && rand() < 0.3;
	return $self->_id($type->{name}) if !$hostile && ($type->{name} eq 'uuid' || $name eq 'lease_id');
	return pick($hostile ? @$list : @$list[ 0, 1 ]) if $list;
	return $self->_json($type->{name}, $name, $hostile) if $type->{name} =~ /json/ || $name =~ /^(payload|header)/;
	return pick(@texts) if $hostile;
	return pick(@{ $name eq 'option' ? $self->{options} : $by_name{$name} // [ 'w' . int rand 50 ] });
}

# Returns a statement, the types of its parameters and their values. Optional arguments are mostly left out.
sub call
{
	my ($self, $function) = @_;
	my @all = split ' ', $function->{types};
	my @names = split ' ', $function->{names} // '';
	my $required = @all - $function->{defaults};
	my $hostility = pick(0, 0, 0.3, 0.3, 0.8);
	my (@arguments, @types, @values);

	foreach my $i (grep { $_ < $required || rand() < 0.35 && $self->{types}{ $all[$_] }{name} ne 'anyenum' } 0 .. $#all)
	{
		push @types, $all[$i];
		push @values, $self->value($all[$i], $names[$i] // '', rand() < $hostility);
		push @arguments, ($i < $required ? '' : qq{"$names[$i]" => }) . '$' . @types;
	}
	my $verb = $function->{kind} eq 'p' ? 'call' : $function->{returns} eq 'trigger' ? 'select' : pick('select', 'select * from');

	return ("$verb $function->{name}(" . join(', ', @arguments) . ')', \@types, @values);
}

# Returns statements that fire a trigger function on a table of random shape, at a random moment and with random arguments.
sub trigger
{
	my ($self, $function) = @_;
	my @arguments = (pick(@{ $by_name{queue} }), pick(qw(x y ctid xmin tableoid nothing)), 'more')[ 0 .. pick(-1, 0, 0, 1, 1, 2) ];
	my $row = pick(q{1 as x}, q{'a' as x, 2 as y}, map { "'t' as x, ${_}::text[] as y" } q{null}, q{'{}'}, q{'{a,NULL,b}'}, q{'{{queue_create,"{}",""}}'});

	return sprintf 'create temp table t as select %s; create trigger t %s insert or update or delete on t for each %s execute function %s(%s); %s; drop table t',
	  $row, pick(qw(before after after)), pick(qw(row row row statement)), $function->{name}, join(', ', map { "'$_'" } @arguments),
	  pick('insert into t table t', 'update t set x = x', 'delete from t');
}

1;
