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

# split_rows FILE writes the rows of each child table to $result/N without their first field, and lists those fields in "children".
split_rows() {
  local line field='' first_field='^"([^"]|"")*",' LC_ALL=C
  children=()
  mkdir "$result" && tail -n +2 "$1" | LC_ALL=C sort -S 32M -T "$result" > "$result/sorted" || exit
  while IFS= read -r line; do
    if [[ -z $field || $line != "$field"* ]]; then
      [[ $line =~ $first_field ]] || fail "$1 is damaged"
      field=${BASH_REMATCH[0]}
      exec 3> "$result/${#children[@]}"
      children+=("${field:1:-2}")
    fi
    printf '%s\n' "${line:${#field}}" >&3 || exit
  done < "$result/sorted"
}

# load_child_tables FILE COLUMNS inserts the rows of a supertable into its child tables, and sets "rows".
load_child_tables() {
  local children number name clauses='' total=0
  split_rows "$1"
  for number in "${!children[@]}"; do
    name=${children[number]//\"\"/\"}
    # taos would split the statement inside such a name.
    if [[ $name = *[\`\\[:cntrl:]]* || $name = *'>>'* ]]; then
      echo "taos cannot load child table $name into a database whose name exceeds 40 bytes. Use a shorter name with --as" >&2
    else
      clauses+=" \`$target\`.\`$name\` ($2) FILE '$result/$number'"
    fi
    # An argument can have 128 KiB, and a character four bytes.
    if [ -n "$clauses" ] && ((${#clauses} > 16000 || number + 1 == ${#children[@]})); then
      sql "INSERT INTO$clauses"
      total=$((total + rows)) clauses=''
    fi
  done
  rows=$total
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
    return
  fi
  # For a supertable, taos reads a pointer from the bytes after the 40th of the database's name (parseDataFromFileImpl), and crashes.
  if [[ ${fields[2]} = 'tbname, '* ]] && [ "$(printf %s "$target" | wc -c)" -gt 40 ]; then
    load_child_tables "$file" "${fields[2]#tbname, }"
  else
    # The header has truncated expressions. An open quote in it swallows the rows, and later releases reject the line.
    tail -n +2 "$file" > "$result" || exit
    sql "INSERT INTO $table (${fields[2]}) FILE '$result'"
  fi
  [ "$rows" = "$expected" ] || fail "taos imported only $rows of $expected rows into $table"
}

mapfile -t contents < "$unit/contents" || fail "$unit is not a complete export"
# The child tables must exist before their rows, and the CSV rows correct the rows of the dump.
# Each file loads in a subshell, so that its failure does not keep the other files out.
status=0
for kind in dump tags rows; do
  for name in "${contents[@]}"; do
    case $kind/$name in
      dump/dump.rows) (set_traps; load_dump) || status=1;;
      tags/*.load | rows/*.load) (set_traps; load_csv "$unit/$name" $kind) || status=1;;
    esac
  done
done
exit $status
