#!/bin/bash
# Runs memcached-session-manager's own integration tests against a cluster instead of memcacheds.
#
# usage: run.sh [--control]        --control: against stock memcached
#
# The tests come with version 2.3.2 in Maven Central. Two classes are ours: a Tomcat 9 for them, and
# the memcached that they start and stop, which is here a node of a cluster of real processes. Ends
# with "N passed, N failed"; a test that fails with a reason in known.txt counts as neither.
set -euo pipefail
cd "$(dirname "$0")"

server=${RAFTCACHED_BIN:-$PWD/../../target/release/raftcached} shared=true
[ "${1:-}" != --control ] || { server=memcached shared=false; }
built="$PWD/../../target/msm"
mkdir -p "$built"

copy=(mvn -q -B org.apache.maven.plugins:maven-dependency-plugin:3.11.0:copy-dependencies
    "-DoutputDirectory=$built/lib")
# Online once; afterwards Maven answers from its local repository.
"${copy[@]}" -o < /dev/null > /dev/null 2>&1 || "${copy[@]}" < /dev/null
mapfile -t sources < <(find src -name '*.java')
javac -Xlint:none -d "$built/classes" -cp "$built/lib/*" "${sources[@]}"

opens=()
for package in lang lang.reflect io util util.concurrent net; do
    opens+=(--add-opens "java.base/java.$package=ALL-UNNAMED")
done
tests=de.javakaffee.web.msm
java "${opens[@]}" -Dserver="$server" -Dshared="$shared" -Dwebapp="$PWD/webapp" \
    -cp "$built/classes:$built/lib/*" org.testng.TestNG -d "$built/report" -testclass \
    "$tests.Basics,$tests.integration.TomcatsFail,$tests.integration.NonSticky,$tests.integration.MemcachedsFail" \
    > "$built/output.log" 2>&1 || true
exec python3 judge.py "$built/report/testng-results.xml" known.txt
