# frozen_string_literal: true

require_relative "helper"

class PackageTest < Minitest::Test
  ROOT = File.expand_path("..", __dir__)

  def test_the_gem_has_the_version_of_the_server
    version = File.read("#{ROOT}/../../Cargo.toml")[/^version = "(.+)"/, 1]
    assert_equal version, Gem::Specification.load("#{ROOT}/raftcached.gemspec").version.to_s
  end

  # RBS checks only the calls of methods that have a signature.
  def test_the_signatures_name_every_method
    signatures = File.read("#{ROOT}/sig/raftcached.rbs").split(/^  (?:class|module) /)
    Dir["#{ROOT}/lib/raftcached/*.rb"].each do |path|
      source = File.read(path)
      name = source[/^  (?:class|module) (\w+)/, 1]
      assert_equal methods_in(source), methods_in(signatures.grep(/\A#{name}\b/).join), name
    end
  end

  private

  def methods_in(text) = text.scan(/^ *def (?:self\.)?([\w?]+)/).flatten.sort
end
