# A job for Sidekiq. As a program, it queues a job for each line of its input.

require "sidekiq"

$stdout.sync = true

# After its default of 5 s, which a loaded machine can exceed, the client sends a job a second time.
Sidekiq.redis = { network_timeout: 30, size: 10 }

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
