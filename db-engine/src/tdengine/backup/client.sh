# The start of the other scripts: runs taosdump and taos, neither of which has a dependable exit code.
#
# It needs only bash and coreutils. The working directory is the staging directory.
# shellcheck shell=bash

set -u
unit=files/$1
# The logs stay outside the directory that is uploaded.
out=$1.out err=$1.err result=$1.result
login=(-h "${TSINFRA_SERVER:-$TAOS_FQDN}" -P "$TAOS_SERVER_PORT" -u "$TSINFRA_USER" -p"$TSINFRA_PASSWORD")
client=''

# The clients ignore SIGTERM. A subshell does not inherit traps, and must call this again.
set_traps() {
  trap '[ -z "$client" ] || kill -KILL "$client" 2> /dev/null; rm -rf "$out" "$err" "$result"' EXIT
  trap 'exit 143' TERM INT HUP
}
set_traps

# fail MESSAGE
fail() {
  echo "${1//"$TSINFRA_PASSWORD"/****}" >&2
  exit 1
}

# Prints the last lines of the client's error output, without colors.
last_errors() {
  local text
  text=$(tail -n 5 "$err" | cut -c -400 | tr -d '\0\r')
  text=${text//$'\e['[0-9][0-9]m/}
  echo "${text//$'\e[0m'/}"
}

# run COMMAND... runs a client, and calls "guard" five times a second until the client exits.
run() {
  local code
  guard
  "$@" > "$out" 2> "$err" < /dev/null &
  client=$!
  while kill -0 "$client" 2> /dev/null; do
    guard
    sleep 0.2
  done
  wait "$client"
  code=$? client=''
  return $code
}

# sql STATEMENT sets "rows" to the number of rows that the statement returned or wrote.
sql() {
  local summary=$'\n''[A-Za-z]+ OK, ([0-9]+) row\(s\)[^'$'\n'']*$'
  # Without enableScience, taos prints small numbers as 0.
  TAOS_ENABLE_SCIENCE=1 run taos "${login[@]}" -s "$1"
  [[ $(tail -n 3 "$out" | tr -d '\r') =~ $summary ]] || fail "taos failed: $(last_errors)"$'\n'"The statement was: ${1:0:300}"
  rows=${BASH_REMATCH[1]}
}

# reported_rows in|out sets "rows" to the total in taosdump's summary. Fails if there is no summary.
reported_rows() {
  local summary="OK: ([0-9]+) row\(s\) dumped $1!"
  [[ $(tail -q -n 20 "$out" "$err" | tr -d '\0') =~ $summary ]] && rows=${BASH_REMATCH[1]}
}

