#!/bin/bash
# Tests the runner: a copy of it runs made-up stages and cluster tests in a temporary directory.
set -uo pipefail

cd "$(dirname "$0")/../.." && copy=$(mktemp -d) || exit 1
trap 'rm -rf "$copy"' EXIT
cp -r --parents .ci tests/{run,quick,runner} "$copy" && cd "$copy" || exit 1
unset TEST_JOBS TEST_PORTS TEST_LOGS CARGO_TARGET_DIR RAFTCACHED_BIN
mkdir -p bin tests/tests/cluster
touch tests/tests/cluster/{main,new}.rs tests/expected-failures.txt
echo 'one | stalled | a reason' > tests/expected-skips.txt
cat > bin/cargo << 'END'
#!/bin/bash
echo "{\"executable\":\"$PWD/bin/cluster-0\"}"
END
cat > bin/cluster-0 << 'END'
#!/bin/bash
if [ "$1" = --list ]; then printf '%s: test\n' new::test renew::test two::{good,bad}; else eval "$BODY"; fi
END
chmod +x bin/*
PATH="$copy/bin:$PATH"
passed=0 failed=0

# expect CLAIM "PASSED FAILED SKIPPED" COMMAND... checks the last line and the exit status.
expect() {
    local output status want
    read -ra want <<< "$2"
    output=$("${@:3}" 2>&1)
    status=$?
    if [ "${output##*$'\n'}" = "${want[0]} passed, ${want[1]} failed, ${want[2]} skipped" ] &&
        [ "$status" = $((want[1] > 0)) ]; then
        echo "ok: $1"
        passed=$((passed + 1))
    else
        echo "FAILED: $1: expected $2, got status $status and: ${output##*$'\n'}"
        failed=$((failed + 1))
    fi
}

# Runs a stage that consists of this command.
stage() {
    echo "one | ci | alone | $1 | | test" > tests/stages.txt
    tests/run one
}

# Runs CI with these commands as its quick, idle and ordinary stage.
ci() {
    printf '%s | | test\n' "first | quick | alone | $1" "beside | ci | idle | $2" \
        "one | ci | alone | $3" > tests/stages.txt
    .ci/run
}

# Runs one stage for each "HOW | COMMAND", in an empty directory `marks`.
listed() {
    local number
    rm -rf marks && mkdir marks
    for ((number = 1; number <= $#; number++)); do
        echo "stage$number | ci | ${!number} | | test"
    done > tests/stages.txt
    # CI itself may have been started with SIGINT ignored.
    env --default-signal=INT tests/run
}

# meet MINE OTHER succeeds only if another stage calls `meet OTHER MINE` meanwhile.
meet() {
    touch "marks/$1"
    timeout 60 sh -c "until [ -e marks/$2 ]; do sleep 0.01; done"
}
export -f meet

# cluster BODY EXPECTED_FAILURE [STAGE] runs a cluster test with this body.
cluster() {
    printf '%s | | test\n' 'cluster:* | ci | alone | cluster' \
        'list | ci | alone | check_expected_failures' > tests/stages.txt
    printf '%s' "$2" > tests/expected-failures.txt
    BODY=$1 tests/run "${3:-cluster}"
}

# selected ARGUMENTS runs the stage `two`, of whose tests `good` passes and `bad` fails.
selected() {
    echo "cluster:two | ci | alone | cluster $1 | | test" > tests/stages.txt
    BODY='[[ $* == *good ]]' tests/run cluster:two
}

# Runs a stage that passes if tests/run refuses a table with two rows of one name.
named_twice() {
    printf 'one | ci | alone | %s | | test\n' false true > tests/stages.txt
    tests/run one > refusal 2>&1
    stage 'grep "has two rows" refusal'
}

# Runs a stage that passes if a failed run has the seed and the cause right before its last line.
cause_at_the_end() {
    cluster 'printf "%s\n" SEED=7 "Error: round 1" "Caused by:" "  lost"; false' '' > failure 2>&1
    stage 'tail -n 2 failure > end && grep "SEED=7 Error: round 1 Caused by: lost" end'
}

expect "a second row cannot replace a stage" "1 0 0" named_twice
expect "a stage without a summary is one check" "1 0 0" stage true
expect "a failure is not retried" "0 1 0" stage '! mkdir once'
expect "summaries add up" "5 1 0" stage 'echo 2 passed, 1 failed; echo 3 passed, 0 failed'
expect "a crash after a summary fails" "2 1 0" stage 'echo 2 passed, 0 failed; exit 3'
expect "a summary of no tests fails" "0 1 0" stage 'echo 0 passed, 0 failed'
expect "a skipped stage has not passed" "0 0 1" stage 'echo SKIPPED: no root'
expect "a script's skip counts once" "2 0 1" stage 'echo SKIPPED: x; echo 2 passed, 0 failed, 1 skipped'
expect "a skip without a reason fails" "2 1 0" stage 'echo 2 passed, 0 failed, 1 skipped'
expect "a script's expected failure is not counted" "2 0 0" stage 'echo EXPECTED FAILURE: x; echo 2 passed, 0 failed'
expect "a script may have only expected failures" "0 0 0" stage 'echo EXPECTED FAILURE: x; echo 0 passed, 0 failed'
begin='echo running 3 tests' end='echo "test result: ok. 3 passed; 0 failed;"'
expect "a skip under cargo has not passed" "5 0 1" stage "$begin; echo SKIPPED: x; $end; $begin; $end"
expect "an ignored test is a skip" "3 0 1" stage "$begin; echo test a ... ignored; $end"

expect "CI totals all parts" "3 0 0" ci true true true
expect "CI fails with tests/quick" "2 1 0" ci false true true
expect "CI fails with an idle stage" "2 1 0" ci true false true
expect "CI accepts a listed skip" "2 0 1" ci true true 'echo SKIPPED: it stalled'
expect "CI refuses another reason" "2 1 0" ci true true 'echo SKIPPED: no root'
expect "CI refuses the reason in another stage" "2 1 0" ci 'echo SKIPPED: it stalled' true true
rm target/test-logs/results
expect "CI misses a stage that has not run" "2 1 0" tests/run --ci

expect "shared stages run side by side, with different ports" "2 0 0" listed \
    'shared | mkdir "marks/$TEST_PORTS" && meet a b' 'shared | mkdir "marks/$TEST_PORTS" && meet b a'
expect "each shared stage runs once" "5 0 0" listed 'shared | mkdir marks/'{1..5}
expect "a shared stage can fail" "1 1 0" listed 'shared | false' 'shared | true'
expect "a stage that runs alone waits, and is waited for" "3 0 0" listed \
    'shared | sleep 0.2; touch marks/a' 'alone | rm marks/a && sleep 0.2 && touch marks/b' 'shared | rm marks/b'
expect "timed stages run side by side" "2 0 0" listed 'timed | meet a b' 'timed | meet b a'
TEST_JOBS=4 expect "at most three timed stages run at once" "5 0 0" listed \
    'timed | touch "marks/$TEST_PORTS" && sleep 0.2 && : '{1..4} 'alone | set -- marks/* && [ $# -le 3 ]'
expect "a shared stage waits for a timed one" "2 0 0" listed 'timed | sleep 0.2; touch marks/a' 'shared | rm marks/a'
expect "a shared stage can be interrupted" "1 0 0" listed "shared | ! sh -c 'kill -INT \$\$'"
expect "an idle stage runs beside the others" "2 0 0" listed 'idle | meet a b' 'alone | meet b a'

row='new::test | logged out | a reason'
expect "a new file is a stage" "1 0 0" cluster "$end" ''
expect "a test is skipped once" "0 0 1" cluster "echo SKIPPED: a; echo SKIPPED: b; $end" ''
expect "a skip does not hide a failure" "0 1 0" cluster 'echo SKIPPED: a; false' ''
expect "a run ends with the cause of a failure" "1 0 0" cause_at_the_end
expect "an expected failure has not passed" "0 0 0" cluster 'echo Error: 9 logged out; false' "$row"
expect "a listed test may not pass" "0 1 0" cluster true "$row"
expect "a listed test may not fail differently" "0 1 0" cluster 'echo 0 logged out; echo Error: lost; false' "$row"
expect "a listed test can be skipped" "0 0 1" cluster 'echo SKIPPED: no root' "$row"
expect "a listed test exists" "1 0 0" cluster true "$row" list
expect "a listed test must exist" "0 1 0" cluster true "old$row" list
expect "a pattern selects tests" "0 1 0" selected bad
expect "--except omits tests" "1 0 0" selected '--except other bad'
ONLY=bad expect "ONLY overrides --except" "0 1 0" selected '--except bad'
expect "a selected test runs" "1 0 0" selected good
ONLY=good expect "ONLY runs an omitted test" "1 0 0" selected '--except good'
touch tests/tests/cluster/forgotten.rs
expect "a file without tests fails" "1 1 0" cluster true ''

echo "$passed passed, $failed failed"
[ "$failed" = 0 ]
