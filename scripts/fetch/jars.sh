#!/usr/bin/env bash
# Fetches jars from Maven Central, with all that they need to run, unless the folder has them.
#
#   scripts/fetch/jars.sh FOLDER GROUP:ARTIFACT:VERSION…
set -euo pipefail
folder=$(realpath -m "$1")
shift

[ "$(cat "$folder/complete" 2>/dev/null)" != "$*" ] || exit 0
"$(dirname "$0")/../setup.sh" --java
printf 'jars: fetching %s\n' "$*" >&2
rm -rf "$folder"
mkdir -p "$folder"
{
    echo '<project><modelVersion>4.0.0</modelVersion>'
    echo '<groupId>dlog</groupId><artifactId>tests</artifactId><version>0</version><dependencies>'
    for jar in "$@"; do
        IFS=: read -r group artifact version <<<"$jar"
        echo "<dependency><groupId>$group</groupId><artifactId>$artifact</artifactId><version>$version</version></dependency>"
    done
    echo '</dependencies></project>'
} >"$folder/pom.xml"
mvn --batch-mode --quiet --strict-checksums --file "$folder/pom.xml" -DincludeScope=runtime -DoutputDirectory="$folder" \
    org.apache.maven.plugins:maven-dependency-plugin:3.8.1:copy-dependencies >&2
echo "$*" >"$folder/complete"
