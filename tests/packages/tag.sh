#!/bin/bash
# Tests dist/check-tag: a copy of it judges the real changelog below a made-up first heading.
set -uo pipefail

cd "$(dirname "$0")/../.." && copy=$(mktemp -d) || exit 1
trap 'rm -rf "$copy"' EXIT
cp --parents dist/check-tag "$copy" || exit 1
passed=0 failed=0

# expect STATUS TEXT TAG HEADINGS checks the result, with the line ends of Unix and of Windows.
expect() {
    local end output status
    for end in '' $'\r'; do
        echo "version = \"7.1.0\"$end" > "$copy/Cargo.toml"
        sed "0,/^## .*/s//## $4/" CHANGELOG.md | sed "s/\$/$end/" > "$copy/CHANGELOG.md"
        output=$("$copy/dist/check-tag" "$3" 2>&1)
        status=$?
        if [[ $status = "$1" && $output = *"$2"* ]]; then
            passed=$((passed + 1))
        else
            echo "FAILED: $3 with the heading $4: status $status, $output"
            failed=$((failed + 1))
        fi
    done
}

expect 0 "matches" v7.1.0 '7.1.0'
expect 0 "matches" v7.1.0 '7.1.0 (`0123abcd`)'
expect 1 '"unreleased"' v7.1.0 '7.1.0 (unreleased)'
expect 1 '"unreleased"' v7.1.0 '[Unreleased]\n## 7.1.0'
expect 1 "Cargo.toml has version 7.1.0" v7.1.1 '7.1.1'
expect 1 "a section for 7.1.0" v7.1.0 '7.1.0-rc1'
expect 1 "no commit for 7.0.0" v7.1.0 '7.1.0\n## 7.0.0'
echo "$passed passed, $failed failed"
[ "$failed" = 0 ]
