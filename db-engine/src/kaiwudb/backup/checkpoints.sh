# Prints the log lines of the last two checkpoints that the running KWDB process has started.
#
# Arguments: the store, and the directory of a separate log volume.
set -euo pipefail
shopt -s nullglob

fail() {
    echo "$1" >&2
    exit 1
}

# The process writes this file when it starts. The names of the logs sort by time.
logs=(/dev/null)
all=("$1"/logs/TsEngine.*.log "$2"/TsEngine.*.log)
((${#all[@]} > 0)) || fail "the time-series engine has no log file"
for log in "${all[@]}"; do
    if [[ $log -nt $1/kwbase.listen-addr ]]; then logs+=("$log"); fi
done

# After a failed flush, the rows stay in memory until a restart, and later checkpoints still succeed.
if grep -aq '^E.*[Ff]lush' "${logs[@]}"; then fail "TsEngine.log reports a failed flush"; fi
LC_ALL=C sed -n '/WAL Checkpoint Start/p' "${logs[@]}" | tail -n 2
