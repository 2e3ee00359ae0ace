# The smallest application of Rails that follows doc/howto/rails.md. QLOG_RUBY names a Ruby that has another Rails.

package QlogRails;

use strict;
use warnings;

use File::Basename 'dirname';
use File::Path 'make_path';
use File::Spec;
use IPC::Run ();
use PostgreSQL::Test::Utils;
use QlogPage;

# Returns the Ruby block of a page that matches a pattern.
sub block
{
	my ($page, $pattern) = @_;

	return (grep { /$pattern/ } map { $_->{code} } page_blocks("doc/howto/$page.md", 'ruby'))[0] // die "$page has no $pattern";
}

# new(PATH => TEXT, ...): with further files. It connects through the PG* variables.
sub new
{
	my ($class, %further) = @_;
	my $self = bless { dir => File::Spec->rel2abs(PostgreSQL::Test::Utils::tempdir) }, $class;
	my ($yaml) = page_blocks('doc/howto/rails.md', 'yaml');
	my %files = (
		'bin/rails' => "APP_PATH = File.expand_path('../config/application', __dir__)\n%w[logger pathname rails/commands].each { require _1 }\n",
		'config.ru' => '',
		'Rakefile' => "require_relative 'config/application'\nRails.application.load_tasks\n",
		'config/application.rb' => "%w[rails active_record/railtie active_job/railtie action_mailer/railtie].each { require _1 }\n"
		  . block('rails', 'queue_adapter') . <<~'RUBY',
			Shop::Application.configure do
			  config.load_defaults Rails::VERSION::STRING.to_f
			  config.eager_load = false
			  config.cache_classes = Rails.env.production?
			  config.secret_key_base = 'secret'
			  config.action_mailer.delivery_method = :test
			end
			RUBY
		'config/environment.rb' => "require_relative 'application'\nRails.application.initialize!\n",
		'config/database.yml' => "$yaml->{code}  database: <%= ENV['PGDATABASE'] %>\n  prepared_statements: false\n  pool: 3\n  keepalives_count: 4\n"
		  . "development: *default\nproduction: *default\n",
		'config/qlog_adapter.rb' => slurp_file("$ENV{TEST_INPUTS}/doc/clients/ruby/qlog_adapter.rb"),
		'config/initializers/qlog.rb' => block('rails', 'ignore_tables'),
		'db/seeds.rb' => '',
		%further);

	$self->append($_, $files{$_}) foreach keys %files;
	return $self;
}

sub append
{
	my ($self, $path, $text) = @_;

	make_path(dirname("$self->{dir}/$path"));
	return append_to_file("$self->{dir}/$path", $text);
}

# start(TASK, VARIABLE => VALUE, ...): returns the harness of IPC::Run.
sub start
{
	my ($self, $task, %env) = @_;

	local @ENV{ keys %env } = values %env;
	return IPC::Run::start([ $ENV{QLOG_RUBY} // 'ruby', 'bin/rails', $task ],
		'<', '/dev/null', '>&', "$self->{dir}/output", init => sub { chdir $self->{dir} or die $! });
}

# Returns what the last task has printed.
sub output { return slurp_file("$_[0]{dir}/output"); }

1;
