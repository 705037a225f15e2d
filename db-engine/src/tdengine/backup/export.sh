# Exports one slice of a database. It follows client.sh.
#
# Arguments: UNIT DATABASE OPTIONS COUNT TABLE... [KIND TABLE NAMES EXPRESSIONS FILTER]...
# The options and the tables are for taosdump. Each group of five is one CSV file, and is already quoted for SQL.
# Writes dump/ and dump.rows for taosdump, and N.csv and N.load for each CSV file that has rows.
# shellcheck shell=bash

database=$2 tables=("${@:5:$4}")
read -r -a options <<< "$3"
shift $((4 + $4))

# Rows can expire between a count and the export of the rows. A failed read loses whole blocks, which are normally larger.
expired_rows=100 is_short=''
# taosd rejects all writes when less than 2 GiB are free (minimalDataDirGB). If less is free already, that setting is lower.
write_limit=$((2 << 30)) margin=$((256 << 20))

read_space() {
  local blocks total size
  read -r blocks total size < <(stat -f -c '%a %b %S' .) || fail 'cannot read the free space of the data volume'
  free=$((blocks * size)) reserve=$((total * size / 10))
}

guard() {
  read_space
  [ "$reserve" -ge "$write_limit" ] || reserve=$write_limit
  [ "$free" -lt $((reserve + margin)) ] || return 0
  [ -z "$client" ] || { kill -KILL "$client"; wait "$client"; client=''; } 2> /dev/null
  rm -rf "$unit"
  fail "the export of database \`$database\` was stopped, because the data volume has only $((free >> 20)) MiB free. \
$(((reserve + margin) >> 20)) MiB must stay free for TDengine. Expand the volume, so that it also has room for one slice."
}

# Succeeds if the logs show a complete dump. Otherwise, sets "problem".
check_dump() {
  local line counted=0 dumped=0 short='actual dump out: ([0-9]+), batch ([0-9]+)'
  local count='The number of tables of .* is ([0-9]+)!' total='total ([0-9]+) table\(s\) of stable: '
  while IFS= read -r line; do
    if [[ $line =~ $short ]] && [ $((BASH_REMATCH[2] - BASH_REMATCH[1])) -le $expired_rows ]; then is_short=1; continue; fi
    if [[ $line = *'ERROR: '* ]]; then problem="ERROR: ${line#*ERROR: }"; return 1; fi
    if [[ $line =~ $count ]]; then counted=$((counted + BASH_REMATCH[1])); fi
    if [[ $line =~ $total ]]; then dumped=$((dumped + BASH_REMATCH[1])); fi
  done < <(cat "$err" "$out")
  # taosdump counts the child tables before it lists them, and skips the tables beyond that count.
  problem="it counted $counted child tables, but listed $dumped, because clients created or dropped tables"
  [ $counted = $dumped ] || { has_new_tables=1; return 1; }
  problem='it ended without a summary'
  reported_rows out || return
  problem='its files are missing'
  local schemas=("$unit"/dump/taosdump.*/dbs.sql) data=("$unit"/dump/taosdump.*/data*/*.avro)
  [ -s "$unit/dump/dbs.sql" ] && [ -s "${schemas[0]}" ] && { [ "$rows" = 0 ] || [ -s "${data[0]}" ]; }
}

# clean_schema FILE keeps only the header and the tables. An import runs each line as a statement, even a line of a table's comment.
clean_schema() {
  local line
  while IFS= read -r line; do
    if [[ $line = '#!'* || $line = 'CREATE '?(S)"TABLE IF NOT EXISTS \`$database\`."* ]]; then echo "$line"; fi
  done < "$1" > "$result" && mv "$result" "$1"
}

# Sets "names" to the child tables and normal tables of the slice. taosdump does not count tables that it gets by name.
list_tables() {
  local table name select='DISTINCT' filter="WHERE _c0 BETWEEN ${options[1]} AND ${options[3]}"
  [ "${options[1]}" != "${options[3]}" ] || select=TAGS filter=''
  names=()
  for table in "${tables[@]}"; do
    rm -f "$result"
    sql "SELECT $select tbname FROM \`$database\`.\`$table\` $filter >> $result"
    [ "$rows" != 0 ] || continue
    while IFS= read -r name; do
      [[ $name = '"'[^-]*$'"\r' ]] || fail "clients are creating tables, and taosdump cannot export the table $name by its name"
      name=${name:1:-2}
      names+=("${name//\"\"/\"}")
    done < <(tail -n +2 "$result")
  done
  # Without a name, taosdump would export the whole database.
  [ ${#names[@]} != 0 ] || names=("${tables[@]}")
  # Linux allows 2 MiB of arguments, including a pointer to each.
  [ "$(printf '%s         ' "${names[@]}" | wc -c)" -lt 1900000 ] ||
    fail "clients are creating tables in \`$database\`, which has too many tables for slices. Set \`method = \"files\"\` for this backup"
}

dump() {
  local attempt code names=("${tables[@]}") has_new_tables=''
  for attempt in 1 2 3; do
    is_short=''
    [ -z "$has_new_tables" ] || list_tables
    rm -rf "$unit/dump"
    mkdir "$unit/dump" || exit
    # Two threads instead of eight, because taosdump shares the CPU and memory limits of taosd.
    run taosdump "${login[@]}" -e -T 2 -r "$result" -o "$unit/dump" "${options[@]}" -- "$database" "${names[@]}"
    code=$?
    if check_dump; then
      [ $code = 0 ] && clean_schema "$unit"/dump/taosdump.*/dbs.sql && echo "$rows" > "$unit/dump.rows" && return
      problem="it exited with code $code"
    fi
  done
  fail "taosdump failed $attempt times to export database \`$database\`: ${problem:0:600}"
}

# count_all [KIND TABLE NAMES EXPRESSIONS FILTER]... writes counts/N for each file. Most files have no rows, and starting one client
# for each would take longer than the queries. A query that fails here is repeated by write_csv.
count_all() {
  local number
  for ((number = 0; $# >= 5; number++)); do
    [ "$1" != rows ] || echo "SELECT COUNT(*) FROM \`$database\`.$2 $5 >> $unit/counts/$number;"
    shift 5
  done > "$result"
  [ ! -s "$result" ] || run taos "${login[@]}" -f "$result"
}

# count SOURCE sets "counted" to the number of rows in a table or subquery.
count() {
  rm -f "$result"
  sql "SELECT COUNT(*) FROM $1 >> $result"
  counted=0
  [ "$rows" = 0 ] || counted=$(tail -n 1 "$result" | tr -d '\r')
  [[ $counted =~ ^[0-9]+$ ]] || fail "taos returned no row count for $1"
}

# write_csv NUMBER KIND TABLE NAMES EXPRESSIONS FILTER
write_csv() {
  local file=$unit/$1.csv from="\`$database\`.$3 $6" select=SELECT source written lines=()
  [ ! -e "$unit/counts/$1" ] || mapfile -t lines < "$unit/counts/$1"
  [ "${lines[1]-}" != $'0\r' ] || return 0
  source=$from
  if [ "$2" = tags ]; then
    # With a filter, only the child tables that have rows in the window are exported.
    [ -n "$6" ] && select='SELECT DISTINCT' || select='SELECT TAGS'
    source="($select tbname FROM $from)"
  fi
  count "$source"
  [ "$counted" != 0 ] || return 0
  sql "$select $5 FROM $from >> $file"
  written=$rows
  # taos reports success even if the query fails after its first row, or if a write to the file fails.
  [ "$written" -ge "$counted" ] || count "$source"
  [ $((written + expired_rows)) -ge "$counted" ] || fail "taos exported only $written of $counted rows from $from"
  [ "$written" -ge "$counted" ] || is_short=1
  [ "$written" != 0 ] || return 0
  [ "$(wc -l < "$file")" = $((written + 1)) ] || fail "$file does not contain the $written rows from $from"
  # INSERT skips the header line, but CREATE TABLE rejects it.
  [ "$2" = rows ] || { tail -n +2 "$file" > "$result" && mv "$result" "$file"; } || exit
  printf '%s\0' "$2" "$3" "$4" "$written" > "$unit/$1.load" || exit
}

rm -rf "$unit"
mkdir -p "$unit/counts" || exit
read_space
[ "$free" -ge $write_limit ] || write_limit=0 margin=$((reserve / 10))
[ ${#tables[@]} = 0 ] || dump
count_all "$@"
for ((files = 0; $# >= 5; files++)); do
  write_csv $files "${@:1:5}"
  shift 5
done
rm -r "$unit/counts"
guard
[ -z "$is_short" ] || echo short
# The import checks this list, which also marks the unit as complete.
(cd "$unit" && printf '%s\n' dump.rows *.load | while read -r name; do [ ! -e "$name" ] || echo "$name"; done > contents)
