#!/usr/bin/env bash
# Prints the licences of everything that is compiled into dlog and dlog-sql, each text once, with the crates that it belongs to.
set -euo pipefail
cd "$(dirname "$0")/../.."

target=$(rustc -vV | sed -n 's/^host: //p')
# `cargo tree` knows what is compiled in, `cargo metadata` where it stands.
of_both() { cargo "$@" --locked --manifest-path dlog-server/Cargo.toml && cargo "$@" --locked --manifest-path sql/Cargo.toml; }
used=$(of_both tree --edges normal --target "$target" --prefix none --format '{p}|{l}' | sed 's/ (\*)$//' | sort -u)
folders=$(of_both metadata --format-version 1 --filter-platform "$target" | grep -o '"manifest_path":"[^"]*/Cargo.toml"' | cut -d'"' -f4 | sort -u)

texts=$(mktemp -d)
trap 'rm -rf "$texts"' EXIT
echo "The programs dlog and dlog-sql have these libraries in them. Their licences follow."
echo
while IFS='|' read -r package licence; do
    read -r name version _ <<<"$package"
    folder=$(grep -F "/$name-${version#v}/Cargo.toml" <<<"$folders") || continue # dlog's own
    folder=${folder%/Cargo.toml}
    echo "$name ${version#v}: $licence"
    # RocksDB and zstd stand one folder deeper.
    while IFS= read -r file; do
        sum=$(sha256sum <"$file" | cut -c1-16)
        [ -e "$texts/$sum.text" ] || cp "$file" "$texts/$sum.text"
        echo "$name ${version#v}" >>"$texts/$sum.crates"
    done < <(find "$folder" -maxdepth 2 -type f \( -iname 'licen[cs]e*' -o -iname 'copying*' -o -iname 'copyright*' -o -iname 'notice*' \) | sort)
done <<<"$used"
for crates in "$texts"/*.crates; do
    printf '\n%s\n' "----------------------------------------------------------------------"
    sort -u "$crates" | paste -sd ';' | sed 's/;/, /g' | fold -s -w 100
    printf '\n'
    cat "${crates%.crates}.text"
done
