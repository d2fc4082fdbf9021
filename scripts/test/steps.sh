#!/usr/bin/env bash
# Timed steps, for scripts that source this file:
#
#   step NAME COMMAND…       runs a command with its output in a log, which is shown if it fails
#   side_by_side FUNCTION…   runs the functions at once. Each goes on after a step that fails
#   enough_space             fails if the nodes of tests would find their disk full
#   all_passed               fails if a step has failed
#   only_allowed_skips       fails if a test was skipped that .ci/allowed-skips does not name
#
# At its end, the outermost of those scripts prints the time and CPU time of each step, the slowest tests and
# the skipped ones, and then its `last_words`. The logs stay in target/steps.

if [ -z "${DLOG_STEP_LOGS:-}" ]; then
    DLOG_STEP_LOGS=$(realpath -m "${CARGO_TARGET_DIR:-target}")/steps
    export DLOG_STEP_LOGS
    rm -rf "$DLOG_STEP_LOGS"
    mkdir -p "$DLOG_STEP_LOGS"
    trap report EXIT
fi

step() {
    local name=$1 started=$SECONDS log=$DLOG_STEP_LOGS/${1// /-}.log result=passed TIMEFORMAT='%0U + %0S' cpu
    shift
    printf '%s: started\n' "$name"
    cpu=$({ time "$@" >"$log" 2>&1 </dev/null; } 2>&1) || result=FAILED
    # The shell may have reported a signal before the times.
    cpu=$((${cpu##*$'\n'}))
    printf '%6d s %6d s  %s\n' $((SECONDS - started)) $cpu "$name" >>"$DLOG_STEP_LOGS/times"
    if [ $result = FAILED ]; then
        echo "$name" >>"$DLOG_STEP_LOGS/failed"
        grep -avE '^test .* \.\.\. ok' "$log" | tail -n 400
    fi
    printf '%s: %s after %d s, with %d s of CPU time\n' "$name" $result $((SECONDS - started)) $cpu
    [ $result = passed ]
}

side_by_side() {
    local lane lanes=()
    for lane in "$@"; do
        # A background job ignores Ctrl-C unless it is told not to, and so would all that it starts.
        (set +e; trap - INT QUIT; $lane) &
        lanes+=($!)
    done
    # A function may also fail outside of its steps.
    for lane in "${!lanes[@]}"; do
        wait "${lanes[lane]}" || [ -s "$DLOG_STEP_LOGS/failed" ] || echo "${*:lane+1:1}" >>"$DLOG_STEP_LOGS/failed"
    done
}

# The tests take up to 3.5 GiB. A node refuses records with less than 1 GiB free, and each test would wait for its timeout.
enough_space() {
    local needed=5120 folder free
    for folder in "${CARGO_TARGET_DIR:-target}" "${TMPDIR:-/tmp}"; do
        free=$(df -Pm "$folder" | awk 'NR == 2 { print $4 }')
        [ "$free" -lt $needed ] || continue
        echo "the tests need $needed MiB in $folder, and $free are free" | tee -a "$DLOG_STEP_LOGS/failed"
        echo 'next: `cargo clean --workspace` removes old builds; CARGO_TARGET_DIR and TMPDIR choose other folders'
        return 1
    done
}

all_passed() { [ ! -s "$DLOG_STEP_LOGS/failed" ]; }

logged() { cat "$DLOG_STEP_LOGS"/*.log 2>/dev/null; }

# One line for each test that was skipped, with the reason.
skipped() { logged | sed -n 's/.*\*\*\* SKIPPED \(.*\) \*\*\*.*/\1/p' | sort -u; }

only_allowed_skips() {
    local unlisted
    unlisted=$(skipped | grep -vFf <(grep -v -e '^#' -e '^$' .ci/allowed-skips) || true)
    [ -n "$unlisted" ] || return 0
    printf 'FAILED: these were skipped, and .ci/allowed-skips does not name them:\n%s\n' "$unlisted"
    return 1
}

report() {
    local passed failed
    printf '\nSteps, in the order of their ends (%d s in all):\n    time CPU time\n' $SECONDS
    cat "$DLOG_STEP_LOGS/times" 2>/dev/null || true
    printf '\nThe slowest tests:\n'
    logged | sed -n 's/^test \(.*\) \.\.\. [a-zA-Z]* <\([0-9]*\)\.[0-9]*s>$/\2 \1/p' | sort -rn |
        awk 'NR <= 20 { printf "%6d s  %s\n", $1, $2 }' || true
    [ -z "$(skipped)" ] || printf '\nSkipped:\n%s\n' "$(skipped | sed 's/^/  /')"
    all_passed || printf '\nFAILED:\n%s\n' "$(sed 's/^/  /' "$DLOG_STEP_LOGS/failed")"
    passed=$(logged | grep -acE '^test .* \.\.\. ok' || true)
    failed=$(logged | grep -acE '^test .* \.\.\. FAILED' || true)
    printf '\n%d passed, %d failed, %d skipped\n' "$passed" "$failed" "$(skipped | wc -l)"
    [ -z "${last_words:-}" ] || echo "$last_words"
}
