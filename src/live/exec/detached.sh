# Runs a command in the background of a container, so that it outlasts the connection that started it. The first two arguments are
# the base directory and the task's name. The command runs in the base directory, and is terminated if the task's directory vanishes.
#   start SIZE COMMAND...   the input has a line with the user, a line with the password, and SIZE bytes for the command
#   wait                    prints `running`, or the exit code and the output's size followed by the end of the errors
#   output N                prints the Nth 4 MiB of the output
#   remove
# Each verb can be repeated, because its response can be lost. A result therefore stays for 5 minutes.
base=$1
task=$1/tasks/$2
verb=$3
shift 3

if [ "$verb" = start ]; then
    mkdir -p "$task" && cd "$base" || exit
    IFS= read -r TSINFRA_USER && IFS= read -r TSINFRA_PASSWORD && head -c "$1" >"$task/input$$" || exit
    # A broken connection ends the input early.
    [ "$(wc -c <"$task/input$$")" -eq "$1" ] || exit
    export TSINFRA_USER TSINFRA_PASSWORD
    shift
    find tasks -name code -mmin +5 2>/dev/null | while read -r code; do rm -rf "${code%/*}"; done
fi

if [ "$verb" = start ] && mkdir "$task/alive" 2>/dev/null; then
    (
        setsid "$@" <"$task/input$$" >"$task/output" 2>"$task/errors" &
        command=$!
        while sleep 1 && kill -0 "$command"; do
            [ -d "$task" ] || kill -TERM "-$command"
            touch -c "$task/alive"
        done &
        wait "$command"
        echo "$?" >"$task/new" && mv "$task/new" "$task/code"
    ) </dev/null >/dev/null 2>&1 &
fi

case $verb in
start | wait)
    tries=0
    # Each pause starts a process, so only the first pauses are short.
    while [ ! -e "$task/code" ] && [ "$((tries += 1))" -le 32 ]; do
        if [ "$tries" -le 10 ]; then sleep 0.05; else sleep 0.2; fi
    done
    if [ -e "$task/code" ]; then
        size=$(wc -c <"$task/output")
        echo "$(cat "$task/code") $size"
        tail -c 4000 "$task/errors" >&2
        # Most outputs are short, and need no further request.
        [ "$size" -gt 4194304 ] || cat "$task/output"
    elif [ -e "$task/alive" ] && [ -z "$(find "$task/alive" -mmin +1)" ]; then
        echo running
    else
        echo "the command was killed, or its disk is full" >&2
        exit 1
    fi
    ;;
output) touch -c "$task/code" && dd if="$task/output" bs=4194304 skip="$1" count=1 2>/dev/null ;;
remove) rm -rf "$task" ;;
esac
