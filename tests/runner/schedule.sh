#!/bin/bash
# Runs stages alone, side by side, or on idle CPU time. Sourced by tests/run.
: "${scratch:?}" "${results:?}"

# Shared stages mostly wait, so there can be more of them than cores.
workers=${TEST_JOBS:-4}
declare -A workers_of=([shared]=$workers [timed]=$((workers < 3 ? workers : 3)))
# The workers divide these ports. memcached's tests take those above.
PORT_FIRST=12000 PORT_COUNT=18000

declare -A how_of command_of description_of
idle_job="" worker_jobs=() progress=""

stop_jobs() {
    kill -- ${idle_job:+"-$idle_job"} "${worker_jobs[@]/#/-}" ${progress:+"$progress"} 2> /dev/null
}

# Prints the last line of a log every ten seconds.
show_progress() {
    local began=$SECONDS
    while sleep 10 > /dev/null 2>&1; do
        printf '    %4d s  %s\n' $((SECONDS - began)) \
            "$(tr '\r' '\n' < "$1" | grep -v '^ *$' | tail -n 1 | cut -c 1-80)"
    done
}

# run_stage STAGE output|progress|result, where the second word says what the terminal shows.
run_stage() {
    local stage=$1 began=$SECONDS log status counts
    log=$(log_of "$stage")
    if [ "$2" = output ]; then
        printf '\n==== %s: %s\n' "$stage" "${description_of[$stage]}"
        eval "${command_of[$stage]}" < /dev/null 2>&1 | tee "$log"
        status=$?
    else
        [ "$2" != progress ] || { show_progress "$log" & progress=$!; }
        (eval "${command_of[$stage]}") < /dev/null > "$log" 2>&1
        status=$?
        # SIGKILL, because a subshell that has only just started would still run the EXIT trap.
        [ -z "$progress" ] || { kill -KILL "$progress" && wait "$progress"; } 2> /dev/null
        progress=""
    fi
    read -ra counts < <(count_results "$log" "$status")
    echo "$stage ${counts[*]} $((SECONDS - began))" >> "$results"
    show_result "$stage" "${counts[@]}" $((SECONDS - began))
}

# Starts a command in a process group of its own, which stop_jobs can end. Without job control, the
# command and its tests would also ignore SIGINT.
start_job() {
    set -m
    "$@" &
    set +m
}

# Tests with real processes mostly wait, so compilers and simulations use the CPU meanwhile. Any
# other process preempts one with the policy SCHED_IDLE at once.
run_idle_stages() {
    local stage
    chrt --idle --pid 0 "$BASHPID" || renice -n 19 -p "$BASHPID"
    for stage in "$@"; do
        [ "${how_of[$stage]}" != idle ] || run_stage "$stage" result
    done
}

# run_worker NUMBER STAGE... runs the stages that no other worker has taken. Each worker has its own
# ports, because the port of a node that is down looks free.
run_worker() {
    local stage count=$((PORT_COUNT / workers))
    export TEST_PORTS=$((PORT_FIRST + $1 * count))..$((PORT_FIRST + ($1 + 1) * count))
    for stage in "${@:2}"; do
        ! mkdir "$scratch/taken-$stage" 2> /dev/null || run_stage "$stage" result
    done
}

# Runs stages of one kind side by side, and returns when all have ended.
run_shared_stages() {
    local worker
    [ "$#" != 0 ] || return 0
    for ((worker = 0; worker < ${workers_of[${how_of[$1]}]}; worker++)); do
        start_job run_worker "$worker" "$@"
        worker_jobs+=("$!")
    done
    wait "${worker_jobs[@]}"
    worker_jobs=()
}

# run_as_listed output|progress STAGE... runs each stage as its column `how` says.
run_as_listed() {
    local stage kind="" shared=()
    for stage in "${@:2}"; do
        # Build first, because idle stages hold the lock of cargo for minutes.
        if [ "${how_of[$stage]}" != alone ] && [ -z "$idle_job" ]; then
            with_binary build_cluster_tests
        fi
        if [ "${how_of[$stage]}" = idle ]; then
            [ -n "$idle_job" ] || { start_job run_idle_stages "${@:2}" && idle_job=$!; }
            continue
        fi
        if [ "${how_of[$stage]}" != "$kind" ]; then
            run_shared_stages "${shared[@]}"
            shared=() kind=${how_of[$stage]}
        fi
        if [ "$kind" = alone ]; then run_stage "$stage" "$1"; else shared+=("$stage"); fi
    done
    run_shared_stages "${shared[@]}"
    [ -z "$idle_job" ] || wait "$idle_job"
    idle_job=""
}
