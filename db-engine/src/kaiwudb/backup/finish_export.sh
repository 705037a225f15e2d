# Checks the exported files of one KWDB table, and prepares them for IMPORT.
#
# Arguments: the table's directory, its kind (relational, expiring or growing) and its name.
# The directories `before` and `after` hold the table's row counts. Each node writes `rows/nNODE.CHUNK.csv`, from chunk 0.
set -euo pipefail
shopt -s nullglob
directory=$1 kind=$2 table=$3

# KWDB can lose a write to a full volume without an error. A chunk has 100,000 rows, so less free space indicates a lost chunk.
readonly MIN_FREE_KIB=65536

fail() {
    printf 'the export of table %s is incomplete: %s\n' "$table" "$1" >&2
    exit 1
}

read_count() {
    local files=("$directory/$1"/*.csv) count=
    if ((${#files[@]} == 1)); then count=$(<"${files[0]}"); fi
    [[ $count =~ ^[0-9]+$ ]] || fail "the row count from $1 the export is missing"
    echo "$count"
}

free=$(df -Pk . | { read -r _ && read -r _ _ _ available _ && echo "$available"; })
((free >= MIN_FREE_KIB)) || fail "the data volume has only $free KiB of free space; expand the volume"
before=$(read_count before)
after=$(read_count after)

mkdir -p "$directory/rows"
files=("$directory"/rows/n*.csv)
lines=0
for file in "${files[@]}"; do
    [[ ${file##*/} =~ ^(n[0-9]+)\.([0-9]+)\.csv$ ]] || fail "${file##*/} is not an expected file"
    previous=${BASH_REMATCH[1]}.$((BASH_REMATCH[2] - 1)).csv
    [[ ${BASH_REMATCH[2]} == 0 || -e $directory/rows/$previous ]] || fail "$previous is missing"
    (($(tail -c 1 "$file" | wc -l) == 1)) || fail "${file##*/} is truncated"
    lines=$((lines + $(wc -l <"$file")))
done

# A row has at least one line. If rows are both added and removed during the export, the files can have fewer rows than
# either count. Only a table that normally just grows must therefore reach the lower count.
expected=$((before < after ? before : after))
((lines >= expected)) || echo short
if [[ $kind != growing ]]; then expected=$((expected > 0 ? 1 : 0)); fi
((lines >= expected)) || fail "the files have $lines lines, but the table had $before rows before the export and $after rows after it"

# An empty table produces no file, but IMPORT requires one. IMPORT skips empty lines.
if ((lines == 0)); then
    echo >"$directory/rows/all.csv"
elif [[ $kind == relational ]]; then
    # A relational IMPORT requires the name of each file.
    for file in "${files[@]}"; do
        cat "$file"
        rm "$file"
    done >"$directory/rows/all.csv"
fi
rm -r "$directory/before" "$directory/after"
