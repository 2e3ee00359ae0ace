# Like QlogExample, but also for the consumers "python", "node", "django" and "rails", which run three jobs at once.
# Each job writes its row and pushes to the queue "thanks" in one transaction. For the example workers, a trigger pushes.

package QlogConsumer;

use strict;
use warnings;

use parent 'QlogExample';

use QlogRails;

my $programs = "$ENV{TEST_INPUTS}/test/clients/bad_days";
my @python = ('env', "PYTHONPATH=$programs:$ENV{TEST_INPUTS}/doc/clients/python", "$ENV{TEST_CONDA}/bin/python");

sub _build    ## no critic (ProhibitUnusedPrivateSubroutines)
{
	my ($class, $name) = @_;

	return [ 'node', "$programs/node_worker.js" ] if $name eq 'node';
	return [ @python, "$programs/python_worker.py" ] if $name eq 'python';
	return [ @python, qw(-m django qlog_worker --settings django_settings payments) ] if $name eq 'django';
	return $class->SUPER::_build($name) if $name ne 'rails';

	my $app = QlogRails->new('app/jobs/pay.rb' => <<~'JOB');
		class Pay < ActiveJob::Base
		  def perform(id)
		    ActiveRecord::Base.transaction do
		      ActiveRecord::Base.connection.execute("INSERT INTO payment VALUES (#{id}, 1)")
		      Pay.set(queue: 'thanks').perform_later(id)
		    end
		  end
		end
		JOB
	return [ 'env', '-C', $app->{dir}, qw(RAILS_ENV=production QUEUES=payments), $ENV{QLOG_RUBY} // 'ruby', qw(bin/rails qlog:work) ];
}

sub new
{
	my ($class, @arguments) = @_;
	my $self = $class->SUPER::new(@arguments);

	$self->value('create extension qlog_jobs') if $self->name eq 'django';
	$self->value(q{
		create function thank() returns trigger language plpgsql as $$
		begin
			perform qlog.queue_push('thanks', to_json(new.id));
			return null;
		end $$;
		create trigger thank after insert on payment for each row execute function thank()}) if $self->is_example;
	return $self;
}

sub is_example { return scalar $_[0]->name =~ /^(java|go|ruby|php)$/; }
sub queue { return $_[0]->name eq 'rails' ? 'active_job.payments' : 'payments'; }
sub pushes { return $_[0]->value("select count(*) from qlog_messages where queue like '%thanks'"); }

# The payload has the keys that each of the consumers needs.
sub push_to
{
	my ($self, $partition, @ids) = @_;

	return $self->value(qq{
		select count(queue_push('@{[ $self->queue ]}', partition => '$partition', payload => json_build_object('id', id, 'amount', 1,
			'task', 'django_jobs.pay', 'args', array[id], 'job_class', 'Pay', 'arguments', array[id])))
		from unnest(array[@{[ join ',', @ids ]}]) id});
}

1;
