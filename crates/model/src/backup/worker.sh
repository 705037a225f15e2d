# Runs in the container of a backup Job. `serve` is the container's process, and tsinfra executes the other commands beside it.
# STAGING is the staging directory on the member's volume. It is unset in a Job that only accesses the repository.
# MIRRORS lists the same directory on the member's further data volumes. Symbolic links in STAGING lead there.
set -eu
set -f
set -o pipefail

[ ! -e /secret/GOOGLE_APPLICATION_CREDENTIALS ] || export GOOGLE_APPLICATION_CREDENTIALS=/secret/GOOGLE_APPLICATION_CREDENTIALS
[ ! -e /secret/ca.crt ] || export RESTIC_CACERT=/secret/ca.crt
tmp=${TMPDIR:-/tmp}
export RESTIC_CACHE_DIR="$tmp/cache" RESTIC_PROGRESS_FPS=0.5
restic="restic --retry-lock 1m ${OPTIONS-}"
# An earlier release preferred the Secret's key `password`. `open` finds out whether the repository needs it.
documented=${RESTIC_PASSWORD-}
[ ! -e "$tmp/needs-old-key" ] || export RESTIC_PASSWORD="$password"

clean() {
    [ -z "${STAGING-}" ] || rm -rf "$STAGING/files" "$STAGING/tasks"
    for mirror in ${MIRRORS-}; do rm -rf "$mirror/files"; done
}
stage() {
    [ -z "${STAGING-}" ] || mkdir -p "$STAGING/files" "$STAGING/marks"
}
# Opens the repository. `unlock` removes only the locks of processes that have ended. restic would retry for 15 minutes.
open_with() {
    status=0
    RESTIC_PASSWORD=$1 timeout 30 $restic unlock || status=$?
    case $status in 0 | 10 | 12) return "$status" ;; esac
    # The store may be readable, but refuse to delete a lock.
    RESTIC_PASSWORD=$1 timeout 10 $restic cat config --no-lock >/dev/null || return "$status"
    echo --no-lock >"$tmp/read-option"
}
# Runs a command that only reads. Its lock keeps a prune out, unless the store refuses to create or to delete locks.
read_only() {
    if [ ! -e "$tmp/read-option" ]; then
        status=0
        timeout 20 restic ${OPTIONS-} cat config >/dev/null 2>"$tmp/probe" || status=$?
        if [ "$status" != 11 ] && grep -q lock "$tmp/probe"; then echo --no-lock; fi >"$tmp/read-option"
    fi
    option=$(cat "$tmp/read-option")
    $restic $option "$@"
}
# download SNAPSHOT DIRECTORY [OPTION]
download() {
    rm -rf "$STAGING/files"
    stage
    # No database needs extended attributes, and root cannot set `security.*` without CAP_SYS_ADMIN. restic 0.17 lacks the option.
    case $(restic restore --help) in
    *--exclude-xattr*) attributes='--exclude-xattr=*' ;;
    *) attributes='' ;;
    esac
    read_only restore --json --verify $attributes ${3-} --target "$STAGING/files/$2" "$1:files/$2" >"$tmp/progress"
    rm "$tmp/progress"
    # As root, restic restores the owner that the files had in the source cluster.
    mkdir -p "$STAGING/files/$2"
    chown -R "$(id -u)" "$STAGING/files"
}
stored() {
    read_only list index --quiet
    read_only list snapshots --quiet
    # BusyBox misreads an empty file of patterns.
    echo end
}

command=$1
shift
case $command in
serve)
    # The Job ends by itself if tsinfra stops sending heartbeats. restic releases its lock when it is terminated.
    trap 'exit 0' TERM
    trap 'if killall restic 2>/dev/null; then sleep 3; fi; clean' EXIT
    clean
    stage
    date +%s >"$tmp/heartbeat"
    # An outage of the API server may last 120 seconds, and begin 20 seconds after a heartbeat.
    while [ "$(($(date +%s) - $(date -r "$tmp/heartbeat" +%s)))" -lt 140 ]; do
        sleep 5 &
        wait "$!"
    done
    ;;
heartbeat)
    until [ -e "$tmp/heartbeat" ]; do sleep 0.1; done
    touch "$tmp/heartbeat"
    echo "$(tail -n 1 "$tmp/progress" 2>/dev/null)"
    # Only a running command whose last message announces a retry has an unresolved error.
    find "$tmp/tasks" -name errors 2>/dev/null | while read -r errors; do
        [ -e "${errors%/*}/code" ] || tail -n 1 "$errors"
    done | grep 'retrying after' || true
    ;;
open)
    rm -f "$tmp/read-option"
    code=0
    if [ -n "$documented" ]; then open_with "$documented" || code=$?; else code=20; fi
    if [ -n "${password-}" ] && { [ "$code" = 12 ] || [ "$code" = 20 ]; } && open_with "$password"; then
        : >"$tmp/needs-old-key"
        exit 0
    fi
    [ "$code" = 10 ] && [ "$1" = create ] || exit "$code"
    timeout 60 $restic init
    ;;
snapshots)
    $restic snapshots --no-lock --json
    ;;
upload)
    cd "$STAGING"
    : >"$tmp/progress"
    # restic omits the files that disappear, and reports success. A new hard link changes a file's ctime.
    find ${MIRRORS:+-L} files -type f | wc -l
    # A slice has only new files, and the search for its parent would read every snapshot.
    case $2 in
    tsinfra=slice,*) parent=--force ;;
    *) parent='' ;;
    esac
    # restic follows a symbolic link only on the way to a path that it is given. Those paths change, so they must not select the parent.
    linked=''
    if [ -n "${MIRRORS-}" ]; then
        linked=$(find files -type l | sed 's|$|/volume|')
        parent=--group-by=host
    fi
    $restic backup --json --ignore-ctime $parent --limit-upload "$3" --host "$1" --tag "$2" files $linked >"$tmp/progress"
    tail -n 1 "$tmp/progress"
    rm "$tmp/progress"
    clean
    ;;
files)
    $restic ls --no-lock --long "$1" | awk '/^-/ { print $4, $7 }'
    ;;
download)
    only=''
    [ "$3" = all ] || { cat >"$tmp/patterns" && only="--include-file=$tmp/patterns"; }
    download "$1" "$2" $only
    ;;
download-directories)
    snapshot=$1
    shift
    printf '/%s\n' "$@" >"$tmp/patterns"
    # Otherwise the disk would idle during the download, and the network during the following sync.
    while sleep 1 && sync -f "$STAGING"; do :; done >/dev/null 2>&1 &
    trap 'kill "$!" 2>/dev/null || true' EXIT
    download "$snapshot" '' "--include-file=$tmp/patterns"
    ;;
write)
    # If the input ends early, `--stdin-from-command` creates no snapshot.
    cat >"$tmp/document"
    if [ -e "$tmp/needs-old-key" ] && [ -n "$documented" ] && [ ! -e "$tmp/new-key" ]; then
        (umask 077 && printf %s "$documented" >"$tmp/new-key")
        $restic key add --user tsinfra --new-password-file "$tmp/new-key" >&2
    fi
    $restic backup --quiet --json --host tsinfra --tag "$1" --stdin-filename document.json.gz --stdin-from-command -- base64 -d "$tmp/document"
    ;;
read)
    read_only dump "$1" document.json.gz | base64
    ;;
forget)
    $restic forget --quiet "$@"
    ;;
prune)
    $restic prune --quiet
    ;;
check)
    # restic notices changed bytes only in the part that it reads. A lock would keep backups out for hours.
    # Without the lock, a concurrent prune looks like damage. `list` waits for the prune, which removes index files.
    for _ in 1 2 3; do
        stored >"$tmp/before"
        ! $restic check --no-lock --read-data-subset "$1" --quiet >"$tmp/check" 2>&1 || exit 0
        stored >"$tmp/after"
        if ! grep -qvxFf "$tmp/after" "$tmp/before"; then
            cat "$tmp/check" >&2
            # A check also fails if the store returns errors, so only restic's own findings count as damage.
            grep -qiE -e 'verification failed|(wrong|invalid) data returned|found in (index|repository)' \
                -e 'pack [0-9a-f]+: (does not exist|unexpected file size)|unexpected pack id' "$tmp/check" || exit 1
            exit 21
        fi
    done
    echo "the repository was pruned during each of 3 checks" >&2
    exit 11
    ;;
marks)
    ls "$STAGING/marks"
    ;;
mark)
    sync
    : >"$STAGING/marks/$1"
    ;;
reset)
    sync
    : >"$STAGING/marks/$1"
    find "$STAGING/marks" -type f -name "${1%%.*}.*" ! -name "$1" -exec rm {} +
    ;;
esac
