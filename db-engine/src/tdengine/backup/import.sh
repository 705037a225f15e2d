# Imports what export.sh wrote into an existing database. It follows client.sh.
#
# Arguments: UNIT SOURCE_DATABASE TARGET_DATABASE (all | rows)
# shellcheck shell=bash

source=$2 target=$3 wanted=$4

# The import copies at most one file of its slice, and taosd rejects writes before the volume is full.
guard() { :; }

load_dump() {
  local expected rename=()
  expected=$(< "$unit/dump.rows") || exit
  [ "$source" = "$target" ] || rename=(-W "$source=$target")
  # A reused slice also lists the child tables that were dropped since. The backup's first slice has the current ones.
  [ "$wanted" = all ] || rm -f "$unit"/dump/taosdump.*/*.avro-tbtags || exit
  run taosdump "${login[@]}" -e -T 2 -r "$result" -i "$unit/dump" "${rename[@]}"
  # taosdump also prints errors when it succeeds, so only the number of rows counts.
  reported_rows in || rows=0
  [ "$rows" -ge "$expected" ] || fail "$(last_errors)"$'\n'"taosdump imported only $rows of $expected rows into database \`$target\`"
}

# load_csv FILE.load KIND
load_csv() {
  local fields file=${1%.load}.csv
  mapfile -d '' fields < "$1" && [ ${#fields[@]} = 4 ] || fail "$1 is damaged"
  [ "${fields[0]}" = "$2" ] || return 0
  local table="\`$target\`.${fields[1]}" expected=${fields[3]} header=0
  [ "$2" = tags ] || header=1
  [ "$(wc -l < "$file")" = $((expected + header)) ] || fail "$file does not contain the $expected rows of $table"
  if [ "$2" = tags ]; then
    sql "CREATE TABLE IF NOT EXISTS USING $table (${fields[2]}) FILE '$file'"
  else
    # The header has truncated expressions. An open quote in it swallows the rows, and later releases reject the line.
    tail -n +2 "$file" > "$result" || exit
    # For a supertable, parseDataFromFileImpl reads a pointer from the bytes after the 40th of the database's name.
    [ "$(printf %s "$target" | wc -c)" -le 40 ] ||
      local hint='. taos can crash if the name of the database exceeds 40 bytes: restore it under a shorter name with --as'
    sql "INSERT INTO $table (${fields[2]}) FILE '$result'" "${hint-}"
    [ "$rows" = "$expected" ] || fail "taos imported only $rows of $expected rows into $table"
  fi
}

mapfile -t contents < "$unit/contents" || fail "$unit is not a complete export"
# The child tables must exist before their rows, and the CSV rows correct the rows of the dump.
# Each file loads in a subshell, so that its failure does not keep the other files out.
status=0
for kind in dump tags rows; do
  for name in "${contents[@]}"; do
    case $kind/$name in
      dump/dump.rows) (load_dump) || status=1;;
      tags/*.load | rows/*.load) (load_csv "$unit/$name" $kind) || status=1;;
    esac
  done
done
exit $status
