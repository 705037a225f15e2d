# Prepares the sealed TsFiles of some regions for LOAD. Runs in a DataNode's container.
#   link BATCH:REGION...   start to link the files of each region into the directory of its batch
#   await-links            succeed when that has finished
#   await-load BATCH       succeed when LOAD has consumed the batch
#   clean                  remove the links and the record of an unclean stop
# Exit code 75 means "still in progress".
state=${TSINFRA_STATE_DIR:-/iotdb/data/tsinfra}
work=$state/repair

# LOAD orders files by name, and the value loaded last wins. So unsequence files are numbered after sequence files, and each
# kind by its version. A file without a .resource is still open and holds only rows written after the flush.
link_all() {
    local number=1000000000 pair kind dir file tables target extra
    for pair in "$@"; do
        mkdir -p "$work/${pair%:*}"
        for kind in sequence unsequence; do
            rm -rf "$work/raw" && mkdir "$work/raw"
            while read -r dir; do
                number=$((number + 1))
                snapshot "$dir" "$work/raw/$number"
            done < <(region_dirs "$kind" "${pair#*:}")
            while read -r _ file; do
                [[ -e $file.resource ]] || continue
                tables=()
                [[ ! -e $file.mods2 ]] || mapfile -t tables <<<"$(file_tables "$file")"
                [[ -z ${tables[0]-} ]] || ! all_deleted "$file" "${tables[@]}" || continue
                number=$((number + 1))
                target=$work/${pair%:*}/$number-$number-0-0.tsfile
                ln "$file" "$target"
                for extra in resource mods mods2; do
                    [[ ! -e $file.$extra ]] || cp "$file.$extra" "$target.$extra"
                done
            done < <(find "$work/raw" -name '*.tsfile' | sed 's|.*/[0-9]*-\([0-9]*\)-[^/]*$|\1 &|' | sort -n)
        done
    done
    rm -rf "$work/raw"
}

case $1 in
link)
    shift
    rm -rf "$work"
    mkdir -p "$work"
    (
        trap 'echo $? >"$work/code" && mv "$work/code" "$work/linked"' EXIT
        link_all "$@"
    ) </dev/null >"$work/log" 2>&1 &
    ;;
await-links)
    [[ -e $work/linked ]] || sleep 1
    [[ -e $work/linked ]] || { echo "the files are still being linked" >&2; exit 75; }
    [[ $(<"$work/linked") == 0 ]] || { tail -n 3 "$work/log" >&2; exit 1; }
    ;;
await-load)
    [[ -d $work/$2 ]] || { echo "$work/$2 does not exist" >&2; exit 1; }
    left=("$work/$2"/*.tsfile)
    ((${#left[@]} == 0)) || { echo "${#left[@]} files are not loaded yet; the DataNode's log shows the progress" >&2; exit 75; }
    ;;
clean)
    rm -rf "$work" "$state/unclean"
    ;;
*)
    echo "unknown command: $1" >&2
    exit 2
    ;;
esac
