# A job for Sidekiq. As a program, it queues a job for each line of its input.

require "sidekiq"

$stdout.sync = true

class Work
  include Sidekiq::Worker

  def perform(number)
    $stdout.write "ran #{number}\n"
  end
end

if $PROGRAM_NAME == __FILE__
  $stdin.each_line do |line|
    Work.set(queue: %w[critical default low][line.to_i % 3]).perform_async(line.to_i)
    puts "sent #{line.to_i}"
  end
end
