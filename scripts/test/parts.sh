#!/usr/bin/env bash
# For a script whose functions `part_NAME` are listed in the array `parts`. Source it.

# run_parts SUITE [PART…]: runs these parts, or all. A wrong name is refused before any runs.
run_parts() {
    local suite=$1 part
    shift
    [ $# -gt 0 ] || set -- "${parts[@]}"
    for part in "$@"; do
        declare -F "part_$part" >/dev/null || {
            echo "$suite: there is no part $part: choose from ${parts[*]}" >&2
            exit 2
        }
    done
    for part in "$@"; do
        echo "$suite: $part" >&2
        ("part_$part")
    done
}
