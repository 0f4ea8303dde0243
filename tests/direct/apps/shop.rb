# Counts a click for each session on standard input.

# SETTINGS

replies = $stdout.dup
replies.sync = true
# dalli logs to standard output.
$stdout.reopen($stderr)
$stdin.each_line(chomp: true) do |session|
  clicks = client.get(session).to_i + 1
  client.set(session, clicks) or raise "not stored"
  replies.puts "#{session} #{clicks}"
rescue StandardError => error
  warn error.inspect
  replies.puts "#{session} error"
end
