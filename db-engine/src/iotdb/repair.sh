# Prepares the sealed TsFiles of some regions for LOAD. Runs in a DataNode's container.
#   link REGION...      start to link the files of each region into its own directory
#   await-links         succeed when that has finished
#   stage REGION        start to move the region's files to the directory that LOAD reads, and succeed when that has finished
#   await-load REGION   succeed when LOAD has consumed the region's files
#   clean               remove the files and the record of an unclean stop
# Exit code 75 means "still in progress". Saved plans of earlier releases link DIRECTORY:REGION, and load without `stage`.
work=$state/repair
load=${TSINFRA_LOAD_DIR:-/iotdb/ext/tsinfra}/repair

# start TASK COMMAND...: runs a command in the background.
start() {
    (
        trap "echo \$? >'$work/$1.new' && mv '$work/$1.new' '$work/$1.code'" EXIT
        "${@:2}"
    ) </dev/null >"$work/$1.log" 2>&1 &
}

# await TASK MESSAGE: succeeds if the task has succeeded, and prints the message while it runs.
await() {
    [[ -e $work/$1.code ]] || sleep 1
    [[ -e $work/$1.code ]] || { echo "$2" >&2; exit 75; }
    [[ $(<"$work/$1.code") == 0 ]] || { tail -n 3 "$work/$1.log" >&2; exit 1; }
}

# LOAD orders files by name, and the value loaded last wins. So unsequence files are numbered after sequence files, and each
# kind by its version. A file without a .resource is still open and holds only rows written after the flush.
link_all() {
    local number=1000000000 pair kind file tables target mirror extra
    for pair in "$@"; do
        mkdir -p "$work/${pair%:*}"
        snapshot "${pair#*:}" "$work/raw"
        for kind in sequence unsequence; do
            while read -r _ file; do
                [[ -e $file.resource ]] || continue
                tables=()
                [[ ! -e $file.mods2 ]] || mapfile -t tables <<<"$(file_tables "$file")"
                [[ -z ${tables[0]-} ]] || ! all_deleted "$file" "${tables[@]}" || continue
                number=$((number + 1))
                target=$work/${pair%:*}/$number-$number-0-0.tsfile
                mirror=$(mirror_beside "$(readlink "${file%/volume/*}")" "$target")
                if [[ -n $mirror ]]; then mkdir -p "${mirror%/*}" && ln -s "$mirror" "$target"; fi
                ln "$file" "${mirror:-$target}"
                drop_unused_schemas "${mirror:-$target}"
                for extra in resource mods mods2; do
                    [[ ! -e $file.$extra ]] || cp "$file.$extra" "$target.$extra"
                done
            done < <(find -L "$work/raw/$kind" -name '*.tsfile' | sed 's|.*/[0-9]*-\([0-9]*\)-[^/]*$|\1 &|' | sort -n)
        done
    done
    discard "$work/raw"
}

# LOAD moves the files that it reads, so it must get no symbolic link.
stage() {
    local link
    mv "$work/$1" "$load/"
    for link in "$load/$1"/*.tsfile; do
        [[ ! -L $link ]] || cp --remove-destination "$(readlink "$link")" "$link"
    done
    discard "$work/$1"
}

case $1 in
link)
    shift
    discard "$work"
    rm -rf "$load"
    mkdir -p "$work" "$load"
    start link link_all "$@"
    ;;
await-links)
    await link "the files are still being linked"
    ;;
stage)
    [[ -e $work/stage-$2.log ]] || start "stage-$2" stage "$2"
    await "stage-$2" "the files are still being copied"
    ;;
await-load)
    [[ -d $load/$2 || -d $work/$2 ]] || { echo "$load/$2 does not exist" >&2; exit 1; }
    left=({"$load","$work"}/"$2"/*.tsfile)
    ((${#left[@]} == 0)) || { echo "${#left[@]} files are not loaded yet; the DataNode's log shows the progress" >&2; exit 75; }
    ;;
clean)
    discard "$work"
    rm -rf "$load" "$state/unclean"
    ;;
*)
    echo "unknown command: $1" >&2
    exit 2
    ;;
esac
