# Controllers of Rails 7.2 with `rate_limit`; limiters.py describes their pages.
require "logger"
require "action_controller"
require "active_support/cache"
require "active_support/core_ext/numeric/time"

ActiveSupport::Cache::Store.logger = Logger.new($stderr, level: :warn)
CACHE = ActiveSupport::Cache.lookup_store(:redis_cache_store, url: ENV.fetch("REDIS_URL"), read_timeout: 3)

# Not ActionController::Base, whose views need newer gems than the installed ones.
class LimitedController < ActionController::Metal
  include AbstractController::Callbacks
  include ActionController::Head
  include ActionController::RateLimiting

  def show = head(:ok)
end

class HourlyController < LimitedController
  rate_limit to: 3, within: 1.hour, by: -> { params[:client] }, store: CACHE
end

class BriefController < LimitedController
  rate_limit to: 1, within: 1.second, by: -> { params[:client] }, store: CACHE
end

map("/hourly") { run HourlyController.action(:show) }
map("/brief") { run BriefController.action(:show) }
