# Usage, in a member's container: signal.sh STOP|KILL
#
# Sends the signal to the database's processes, and fails if there are none.
# shellcheck shell=sh

# Outside a pod, these names would match the host's processes.
[ -n "$POD_NAME" ] || exit 1

found=''
for process in /proc/[0-9]*; do
  program=$(tr '\0' '\n' <"$process/cmdline" | head -n 1)
  case ${program##*/} in
    java | taosd | taosadapter | kwbase) found="$found ${process#/proc/}" ;;
  esac
done 2>/dev/null
[ -n "$found" ] || exit 1

if [ "$1" = STOP ]; then
  # A short-lived client of the same name may have exited.
  for pid in $found; do kill -s STOP "$pid" || [ ! -e "/proc/$pid" ] || exit 1; done
else
  # The kill ends the container, so this script must report its success first.
  { sleep 1; for pid in $found; do kill -s KILL "$pid"; done; } >/dev/null 2>&1 </dev/null &
fi
