# A newcomer can follow the opening comments of the examples for Java, Go, Ruby and PHP, as an ordinary role after the README's installation.
# Needs: default-jdk-headless libpostgresql-jdbc-java libhikaricp-java libslf4j-java libspring-jdbc-java libspring-transaction-java
# Needs: golang-go golang-github-lib-pq-dev ruby ruby-activerecord ruby-pg ruby-railties php-cli php-pgsql
#
# The commands and programs come from doc/clients, doc/examples and the page on other languages. Each language has a database of its own.
# The test stands in for sudo, and for the reader who writes a handler.

use strict;
use warnings;

use File::Basename 'dirname';
use File::Path 'make_path';
use IPC::Run ();
use PostgreSQL::Test::Utils;
use QlogNode;
use QlogPage;
use Test::More;

my $node = QlogNode->started('main', extension => 0, conf => [ "listen_addresses = '127.0.0.1'", 'fsync = off' ]);
my $home = PostgreSQL::Test::Utils::tempdir;
my %is_needed = map { $_ => 1 } map { split ' ' } slurp_file($0) =~ /^# Needs: (.*)/mg;
my $languages_page = slurp_file("$ENV{TEST_INPUTS}/doc/howto/other-languages.md");
my ($worker, $complaints);

END { local $? = $?; $worker->kill_kill(grace => 1) if $worker; }

# The names of each language's files, and the part of its worker that the reader replaces.
my %languages = (
	java => { push => 'Push.java', worker => 'Worker.java', handle => qr/^    static void handle\(.*?^    \}\n/ms },
	go => { push => 'push.go', worker => 'worker.go', handle => qr/^func handle\(.*?^\}\n/ms },
	ruby => { push => 'push.rb', worker => 'worker.rb', handle => qr/^  def handle\(.*?^  end\n/ms },
	php => { push => 'push.php', worker => 'worker.php', handle => qr/^function handle\(.*?^\}\n/ms });

# The reader's handlers. GIVE_UP stands for the statement that the page shows.
my %handlers = (java => <<'JAVA', go => <<'GO', ruby => <<'RUBY', php => <<'PHP');
static void handle(Connection db, Job job) throws Exception {
    try (var update = db.prepareStatement("UPDATE purchases SET paid = true WHERE id = (?::json->>'id')::bigint")) {
        update.setString(1, job.payload());
        if (update.executeUpdate() == 0) GIVE_UP
    }
}
JAVA
func handle(ctx context.Context, tx *sql.Tx, j job) error {
	var purchase struct{ ID int64 }
	if err := json.Unmarshal(j.payload, &purchase); err != nil {
		return err
	}
	err := tx.QueryRowContext(ctx, "UPDATE purchases SET paid = true WHERE id = $1 RETURNING id", purchase.ID).Scan(&purchase.ID)
	if errors.Is(err, sql.ErrNoRows) {
		GIVE_UP
	}
	return err
}
GO
class Purchase < ActiveRecord::Base; end

class Hopeless < StandardError
  def sqlstate = 'QL005'
end

def handle(job)
  purchase = Purchase.find_by(id: JSON.parse(job.payload)['id'])
  raise Hopeless, 'no such purchase' unless purchase

  purchase.update!(paid: true)
end
RUBY
function handle(PDO $db, object $job): void
{
    $update = $db->prepare('UPDATE purchases SET paid = true WHERE id = ?');
    $update->execute([json_decode($job->payload)->id]);
    if ($update->rowCount() === 0) {
        GIVE_UP
    }
}
PHP

sub save
{
	my ($path, $text) = @_;

	make_path(dirname($path));
	unlink $path;
	return append_to_file($path, $text);
}

# The command line that runs a script in the reader's terminal, as the first commands have left it.
sub in_terminal
{
	my ($script) = @_;

	return [ 'bash', '-ec', ". ~/terminal\n$script" ];
}

sub prints_ok
{
	my ($script, $expected, $what) = @_;

	IPC::Run::run(in_terminal($script), '<', \undef, '>', \my $printed, '2>', \my $errors);
	return is_deeply([ $?, $printed ], [ 0, $expected ], $what) || diag $errors;
}

sub sql_ok
{
	my ($block) = @_;

	save("$home/pasted.sql", QlogPage::mute_unshown($block->{code}));
	return prints_ok('psql -XAtq -v ON_ERROR_STOP=1 -f ~/pasted.sql', $block->{output}, "$block->{place} gives what it says");
}

# Runs the first commands of a worker's comment, and keeps their directory and their variables.
sub set_up
{
	my ($block) = @_;
	my ($packages) = $block->{code} =~ /^sudo apt install -y (.*)/m;

	is(join(' ', grep { !$is_needed{$_} } split ' ', $packages), '', "the example's packages are installed");
	save("$home/terminal", "cd '$ENV{TEST_INPUTS}'\nexport PGUSER=app\nsudo() { :; }\n");
	return prints_ok("{\n$block->{code}} >/dev/null\n" . '{ export -p; echo "cd $PWD"; } >~/terminal', '', "$block->{place} runs");
}

# The shell gives way to the last command, so that a signal reaches the worker.
sub start_worker
{
	my ($script) = @_;

	$complaints = '';
	$worker = IPC::Run::start(in_terminal($script =~ s/^(.*)\n\z/exec env $1/mr), '<', \undef, '&>', \$complaints);
	return;
}

sub await_empty_queue
{
	my $unfinished = q{select count(*) from qlog.qlog_messages where state <> 'dead'};

	return $node->wait_until(
		sub {
			$worker->pump_nb;
			die "the worker has ended: $complaints" unless $worker->pumpable;
			return !$node->safe_psql($ENV{PGDATABASE}, $unfinished);
		},
		'an empty queue');
}

sub stop_worker
{
	$worker->signal('TERM');
	$worker->finish;
	undef $worker;
	return;
}

sub follow_comments
{
	my ($language) = @_;
	my ($files, $folder) = ($languages{$language}, "$home/shop-$language");
	my ($setup, $run_worker) = comment_blocks("doc/clients/$language/$files->{worker}");
	my ($create, $run_push) = comment_blocks("doc/examples/$files->{push}");
	my ($give_up) = $languages_page =~ /^## $language\n.*?To give up a job, (?:write `(.*?)`)?/msi;
	my $handle = $handlers{$language} =~ s/GIVE_UP/$give_up/r;
	my $as_app = sub { return $node->safe_psql($language, "set role app; $_[0]") };

	page_database($node, $language);
	set_up($setup);
	sql_ok($create);
	save("$folder/$files->{push}", example_block($files->{push})->{code});
	prints_ok($run_push->{code}, $run_push->{output}, 'the program pushes');

	my $code = slurp_file("$folder/$files->{worker}");
	ok($code =~ s/$files->{handle}/$handle/, 'the worker has a handler to replace');
	$code =~ s{^\t"errors"\n}{\t"encoding/json"\n$&}m if $language eq 'go';
	save("$folder/$files->{worker}", $code);
	start_worker($run_worker->{code});
	await_empty_queue();
	is($as_app->('select id, paid from purchases'), '1|t', 'the job is done');
	is($complaints, '', 'the worker has printed nothing');

	$as_app->(q{select queue_push('purchases', '{"id": 404}')});
	await_empty_queue();
	is($node->safe_psql($language, 'select attempts from qlog_dead_letters'), 1, 'a hopeless job is not retried');
	is($as_app->(q{select payload from qlog_dead_letters where reason like '%no such purchase%'}), '{"id": 404}', 'its dead letter has the error');
	is($as_app->(q{insert into purchases (id) values (404); select queue_redrive('purchases')}), 1, 'it is redriven');
	await_empty_queue();
	is($node->safe_psql($language, 'select id from purchases where paid order by id'), "1\n404", 'the redriven job is done');
	stop_worker();
	return;
}

# The push of the page commits and rolls back with Spring's transaction. An update fails, but has pushed.
sub try_spring
{
	my ($push) = $languages_page =~ /`(jdbc\.queryForObject.*?)`/;

	save("$home/shop-java/Spring.java", <<~"JAVA");
		import org.springframework.jdbc.core.JdbcTemplate;
		import org.springframework.jdbc.datasource.*;
		import org.springframework.transaction.support.TransactionTemplate;

		public class Spring {
			public static void main(String[] args) {
				var source = new DriverManagerDataSource(System.getenv("JDBC_URL"));
				var jdbc = new JdbcTemplate(source);
				for (String json : new String[] {"1", "2"}) {
					new TransactionTemplate(new DataSourceTransactionManager(source)).execute(status -> {
						$push
						if (json.equals("1")) status.setRollbackOnly();
						return null;
					});
				}
				try {
					jdbc.update("SELECT queue_push('purchases', '3')");
				} catch (RuntimeException error) {
					System.out.println("update has failed");
				}
			}
		}
		JAVA
	prints_ok('java -cp "$CLASSPATH$(printf :%s /usr/share/java/{spring3-{core,beans,jdbc,transaction},commons-logging}.jar)" Spring.java',
		"update has failed\n", 'the program for Spring runs');
	return is($node->safe_psql('java', q{select payload from queue_peek('purchases')}), "2\n3", 'and has pushed what the page says');
}

# Makes the smallest application of Rails, with the page's database.yml and the worker.
sub make_rails_application
{
	my ($yaml) = page_blocks('doc/howto/rails.md', 'yaml');
	my %files = (
		'bin/rails' => "#!/usr/bin/ruby\nAPP_PATH = File.expand_path('../config/application', __dir__)\nrequire 'rails/commands'\n",
		'config.ru' => '',
		'Rakefile' => "require_relative 'config/application'\nRails.application.load_tasks\n",
		'config/application.rb' => "require 'rails'\nrequire 'active_record/railtie'\n"
		  . "class Shop < Rails::Application\n  config.eager_load = false\nend\n",
		'config/environment.rb' => "require_relative 'application'\nRails.application.initialize!\n",
		'config/database.yml' => "$yaml->{code}development:\n  <<: *default\n  database: ruby\ntest:\n  <<: *default\n  database: ruby_test\n",
		'db/seeds.rb' => '',
		'lib/worker.rb' => slurp_file("$home/shop-ruby/worker.rb"));

	save("$home/shop-ruby/$_", $files{$_}) foreach keys %files;
	return chmod 0755, "$home/shop-ruby/bin/rails";
}

sub try_rails
{
	my $page = 'doc/howto/rails.md';
	my ($initializer) = grep { /ignore_tables/ } map { $_->{code} } page_blocks($page, 'ruby');
	my ($serve) = (comment_blocks('doc/clients/ruby/worker.rb'))[2]{code} =~ /(.*)/;
	my $tables = q{bin/rails db:schema:dump; grep -o 'create_table "[^"]*"' db/schema.rb};

	make_rails_application();
	prints_ok("$tables | grep -q qlog_", '', "without the initializer, schema.rb has qlog's tables");
	save("$home/shop-ruby/config/initializers/qlog.rb", $initializer);
	prints_ok($tables, qq{create_table "purchases"\n}, 'with it, only those of the application');

	$node->sql('alter role app superuser');
	prints_ok('bin/rails db:test:prepare', '', 'schema.rb loads into a new database');
	$node->sql('alter role app nosuperuser');
	local $ENV{PGDATABASE} = 'ruby_test';
	$node->safe_psql('ruby_test', q{set role app; insert into purchases values (7); select qlog.queue_push('purchases', '{"id": 7}')});
	start_worker("RAILS_ENV=test QUEUE=purchases $serve\n");
	await_empty_queue();
	is($node->safe_psql('ruby_test', 'table purchases'), '7|t', 'where the worker runs inside Rails');
	stop_worker();

	$node->safe_psql('ruby_test', q{select qlog.queue_push('purchases', '1')});
	prints_ok('RAILS_ENV=test bin/rails db:truncate_all', '', 'Rails empties the tables');
	return is($node->safe_psql('ruby_test', 'select (select count(*) from purchases), count(*) from qlog.qlog_messages'), '0|0', 'and the queues');
}

# As on Debian, a connection over TCP needs a password.
save($node->data_dir . '/pg_hba.conf', "local all all trust\nhost all all 127.0.0.1/32 scram-sha-256\n");
$node->reload;

foreach my $language (sort keys %languages)
{
	subtest "the examples for $language" => sub {
		local @ENV{qw(HOME PGHOST PGPORT PGDATABASE)} = ($home, $node->host, $node->port, $language);

		follow_comments($language);
		try_spring() if $language eq 'java';
		prints_ok('PGOPTIONS=--search_path=public php push.php', "pushed purchase 2\n", "the push works with Laravel's search path") if $language eq 'php';
		try_rails() if $language eq 'ruby';
	};
}
$node->stop;

done_testing();
