# QlogCallSites: finds the calls of functions and operators in parse trees, with the types of their arguments.
#
# A tree is the text of a pg_node_tree, or what debug_print_parse writes to the log. A call is a hash:
#
#   kind    function, aggregate or operator
#   oid     of the function or operator
#   result  the OID of its result's type
#   args    for each argument: written (its type before implicit casts), passed (its type after them),
#           name (if it is given by name), and literal (true if it may have been written without a type)

package QlogCallSites;

use strict;
use warnings;

my ($BOOL, $INT4, $NUMERIC) = (16, 23, 1700);
my ($EXPLICIT_CALL, $IMPLICIT_CAST) = (0, 2);    # CoercionForm
my ($EXPR_SUBLINK, $ARRAY_SUBLINK) = (4, 6);     # SubLinkType

# The fields that are read, with the common name of those that differ only by the kind of node.
my %FIELD = (
	(map { $_ => 'type' } qw(vartype consttype paramtype funcresulttype opresulttype resulttype aggtype wintype
		  casetype array_typeid row_typeid coalescetype minmaxtype refrestype typeId type)),
	(map { $_ => 'format' } qw(funcformat relabelformat coerceformat coercionformat convertformat)),
	(map { $_ => 'oid' } qw(funcid opno aggfnoid winfnoid)),
	(map { $_ => $_ } qw(name constisnull subLinkType resjunk)));
my $FIELDS = join '|', sort keys %FIELD;

my %KIND = (
	FUNCEXPR => 'function',
	(map { $_ => 'aggregate' } qw(AGGREF WINDOWFUNC)),
	(map { $_ => 'operator' } qw(OPEXPR DISTINCTEXPR NULLIFEXPR SCALARARRAYOPEXPR)));

# Returns the nodes of the trees that are calls. A node has its tag, its fields, and lists of nodes under "in".
sub _call_nodes
{
	my ($trees) = @_;
	my (@open, @calls);

	while ($trees =~ /\\.|\{([A-Z]+)|(\})|:(?:(\w+)\s+(?=\(*\s*\{)|($FIELDS)\s+(\w+))/go)
	{
		if (defined $1)
		{
			my $node = { tag => $1 };

			push @{ $open[-1]{in}{ $open[-1]{list} // '' } }, $node if @open;
			push @open, $node;
			push @calls, $node if $KIND{$1};
		}
		elsif (!@open)     { next }
		elsif (defined $2) { pop @open }
		elsif (defined $3) { $open[-1]{list} = $3 }
		elsif (defined $4) { $open[-1]{ $FIELD{$4} } = $5 }
	}
	return @calls;
}

sub _operand
{
	my ($node) = @_;

	return ($node->{in}{arg} // $node->{in}{expr} // $node->{in}{args})->[0];
}

sub _type_of
{
	my ($node, $types) = @_;

	return $node->{type} if $node->{type};
	return _type_of(_operand($node), $types) if $node->{tag} =~ /^(?:COLLATE|TARGETENTRY)/;
	return $BOOL unless grep { $_ == ($node->{subLinkType} // -1) } $EXPR_SUBLINK, $ARRAY_SUBLINK;

	my $column = _type_of($node->{in}{subselect}[0]{in}{targetList}[0], $types);
	return $node->{subLinkType} == $ARRAY_SUBLINK && $types->{$column}{array} || $column;
}

sub _argument
{
	my ($node, $types) = @_;
	my %arg = (name => $node->{tag} eq 'NAMEDARGEXPR' ? $node->{name} : undef);

	$node = _operand($node) if $node->{tag} =~ /^(?:NAMEDARGEXPR|TARGETENTRY)$/;
	$arg{passed} = _type_of($node, $types);
	$node = _operand($node) while ($node->{format} // -1) == $IMPLICIT_CAST;
	$arg{written} = _type_of($node, $types);

	# Numbers and truth values have a type as they are written.
	$arg{literal} = $node->{tag} eq 'CONST'
	  && ($node->{constisnull} eq 'true' || !grep { $_ == $arg{written} } $BOOL, $INT4, $NUMERIC);
	return \%arg;
}

# calls(TREES, TYPES): the calls in the trees. TYPES maps the OID of each type to the OIDs of its array and element.
sub calls
{
	my ($trees, $types) = @_;
	my @calls;

	foreach my $node (grep { ($_->{format} // $EXPLICIT_CALL) == $EXPLICIT_CALL } _call_nodes($trees))
	{
		my @args = map { _argument($_, $types) } grep { ($_->{resjunk} // '') ne 'true' } @{ $node->{in}{args} // [] };

		# "= ANY (array)" looks for the operator of the elements.
		if ($node->{tag} eq 'SCALARARRAYOPEXPR')
		{
			$_ = $types->{$_}{element} || $_ foreach @{ $args[1] }{qw(written passed)};
		}
		push @calls, {
			kind => $KIND{ $node->{tag} }, oid => $node->{oid}, args => \@args,
			result => $node->{tag} eq 'NULLIFEXPR' ? $BOOL : $node->{type} // $BOOL };
	}
	return @calls;
}

1;
