# A Rack application whose pages count clicks.
require "rack/session/dalli"

# PAGE guard
# PAGE rack

run lambda { |env|
  session, options, page = env["rack.session"], env["rack.session.options"], env["PATH_INFO"]
  lifetime = Rack::Request.new(env).cookies["lifetime"]
  options[:expire_after] = lifetime == "0" ? nil : lifetime.to_i if lifetime
  options[:renew] = true if page == "/login"
  options[:drop] = true if page == "/logout"
  session["clicks"] = (session["clicks"] || 0) + 1 if %w[/ /login].include?(page)
  session["large"] = Random.bytes(2 << 20) if page == "/large"
  clicks, backend = session["clicks"], Rack::Request.new(env).cookies["backend"]
  TCPSocket.open("127.0.0.1", backend, &:read) if backend
  [200, { "Content-Type" => "text/plain" }, [clicks.to_s]]
}
