# Functions for the scripts that hard-link the data files of a DataNode.
set -eu
shopt -s nullglob
IFS=',; ' read -r -a data_dirs <<<"${dn_data_dirs:-data/datanode/data}"

# Prints the directories of one kind (sequence or unsequence) of one region.
region_dirs() {
    local dir found
    for dir in "${data_dirs[@]}"; do
        [[ $dir == /* ]] || dir=/iotdb/$dir
        for found in "$dir/$1"/*/"$2"/; do echo "$found"; done
    done
}

region_files() {
    local dirs
    mapfile -t dirs < <(region_dirs sequence "$1"; region_dirs unsequence "$1")
    ((${#dirs[@]} == 0)) || find "${dirs[@]}" -name '*.tsfile' | sort
}

# link_region REGION TARGET: hard-links each directory of a region to TARGET/KIND/N.
link_region() {
    local kind number dir
    for kind in sequence unsequence; do
        mkdir -p "$2/$kind" || return
        number=0
        while read -r dir; do
            cp -al "$dir" "$2/$kind/$((number++))" || return
        done < <(region_dirs "$kind" "$1")
    done
}

# snapshot REGION TARGET: like `link_region`. Compaction replaces files at any time, and moves rows from one directory to another.
# So the whole region is linked again until nothing changed meanwhile.
snapshot() {
    local before
    for _ in 1 2 3 4 5 6 7 8 9 10; do
        rm -rf "$2"
        before=$(region_files "$1")
        link_region "$1" "$2" && [[ $before == "$(region_files "$1")" ]] && return
    done
    echo "the files of region $1 keep changing" >&2
    return 1
}
