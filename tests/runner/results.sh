#!/bin/bash
# Counts the results in the output of stages. Sourced by tests/run.
#
# A stage reports with any number of these lines, or else is one check, judged by its exit status:
#
#   test result: ...          cargo's summary
#   N passed, N failed        a script's summary, without skips and expected failures
#   SKIPPED: reason           one check that could not reach a verdict
#   EXPECTED FAILURE: reason  one check that failed because of a known issue
: "${logs:?}"

SKIP='SKIPPED[A-Z, ]*: '

# Prints a table without its comments, and without the blanks around each `|`.
rows() { awk '!/^ *(#|$)/ { gsub(/ *\| */, "|"); print }' "$1"; }

log_of() { echo "$logs/${1//:/-}.log"; }

error_in() { sed -n -E '/(^|\.\.\. )Error: |^thread .* panicked/,$p' "$1"; }

# Prints the seed and the error of a failed cluster test in one line. Of a long error it keeps the
# end, which has the cause.
failure_in() {
    grep -ao -m 1 'SEED=[0-9]*' "$1" | tr '\n' ' '
    error_in "$1" | sed -E '/^(test result: |failures:)/,$d' | tr -s '\n ' ' ' | tail -c 900
}

# judge_test NAME STATUS OUTPUT reports the result of one cluster test.
judge_test() {
    local name=$1 status=$2 output=$3 listed text reason skip wrong=""
    IFS='|' read -r listed text reason < <(rows tests/expected-failures.txt | grep "^$name|")
    skip=$(sed -n -E "s/.*$SKIP//p" "$output" | sort -u | paste -s -d ';')
    if [ "$status" = 0 ] && [ -n "$skip" ]; then
        echo "SKIPPED: $name: $skip"
    elif [ "$status" = 0 ] && [ -z "$listed" ]; then
        echo "1 passed, 0 failed"
    elif [ "$status" = 0 ]; then
        wrong="passes: remove it from tests/expected-failures.txt"
    elif [ -z "$listed" ]; then
        wrong="exits with status $status: $(failure_in "$output")"
    elif [[ -n $text && $(error_in "$output") == *"$text"* ]]; then
        echo "EXPECTED FAILURE: $name: $reason"
    else
        wrong="fails without the expected \"$text\""
    fi
    [ -z "$wrong" ] || printf 'FAILED: %s %s\n0 passed, 1 failed\n' "$name" "$wrong"
}

# count_results LOG STATUS prints "PASSED FAILED SKIPPED".
count_results() {
    awk -v status="$2" -v skip="$SKIP" '
        /^running [0-9]+ tests?$/ { in_cargo = 0 }
        $0 ~ skip { skipped++; in_cargo++ }
        /^test .* \.\.\. ignored/ { skipped++ }
        /^EXPECTED FAILURE: / { expected++ }
        # To cargo, a test that skips itself has passed.
        /^test result: / { passed += ($4 > in_cargo ? $4 - in_cargo : 0); failed += $6; reports++ }
        /^[0-9]+ passed, [0-9]+ failed(, [0-9]+ skipped)?$/ {
            passed += $1; failed += $3; declared += $5; reports++
        }
        END {
            # Every skip needs a reason.
            if (declared > skipped) failed += declared - skipped
            if (status != 0 && !failed) failed = 1
            # A summary of no tests is a failure.
            if (passed + failed + skipped + expected == 0) { if (reports) failed = 1; else passed = 1 }
            print passed + 0, failed + 0, skipped + 0
        }' "$1"
}

skips_in() { sed -n -E -e "s/.*$SKIP//p" -e 's/^test (.*) \.\.\. (ignored.*)/\1: \2/p' "$1"; }

is_expected_skip() {
    local stage text
    while IFS='|' read -r stage text _; do
        [[ ($1 == "$stage" || ${1%%:*} == "$stage") && -n $text && $2 == *"$text"* ]] && return 0
    done < <(rows tests/expected-skips.txt)
    return 1
}

show_result() { printf '%-30s %5d passed %3d failed %3d skipped %5d s\n' "$@"; }

show_failure() {
    printf '\n==== %s FAILED: %s\n' "$1" "$2"
    grep -anE '^(error|VIOLATION|FAIL|test .* FAILED|---- .* ----|Error: |thread .* panicked)' "$2" | head -n 20
    tail -n 25 "$2"
}

# summarize RESULTS MODE prints the end of a run from lines of "STAGE PASSED FAILED SKIPPED SECONDS",
# and fails if the run has failed. In the mode `ci`, an unexpected skip is a failure.
summarize() {
    local stage passed failed skipped seconds reason log table=() notes=() total=(0 0 0)
    while read -r stage passed failed skipped seconds; do
        log=$(log_of "$stage")
        [ "$failed" = 0 ] || show_failure "$stage" "$log"
        while read -r reason; do
            if [ "$2" = ci ] && ! is_expected_skip "$stage" "$reason"; then
                notes+=("FAILED, unexpected skip in $stage: $reason")
                failed=$((failed + 1)) skipped=$((skipped - 1))
            else
                notes+=("skipped in $stage: $reason")
            fi
        done < <(skips_in "$log")
        mapfile -t -O "${#notes[@]}" notes < <(sed -n "s/^EXPECTED FAILURE:/expected failure in $stage:/p" "$log")
        # CI may keep only the end of the output, and a random seed is needed for a replay.
        mapfile -t -O "${#notes[@]}" notes < <([ "$failed" = 0 ] || grep -aE '^(VIOLATION|porcupine:|FAILED:) ' "$log")
        table+=("$(show_result "$stage" "$passed" "$failed" "$skipped" "$seconds")")
        total=($((total[0] + passed)) $((total[1] + failed)) $((total[2] + skipped)))
    done < "$1"
    [ "$2" = quick ] || printf '%s\n' "" "${table[@]}"
    printf '%s\n' "${notes[@]}" "${total[0]} passed, ${total[1]} failed, ${total[2]} skipped"
    [ "${total[1]}" = 0 ]
}
