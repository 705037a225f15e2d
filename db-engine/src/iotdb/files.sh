# Functions for the scripts that hard-link the data files of a DataNode.
set -eu
shopt -s nullglob
IFS=',; ' read -r -a data_dirs <<<"${dn_data_dirs:-data/datanode/data}"
state=${TSINFRA_STATE_DIR:-/iotdb/data/tsinfra}

# A hard link cannot leave its volume. So each further data volume mirrors the paths below $state, and symbolic links lead there.
# mirror_beside FILE PATH: prints the mirror of PATH on the volume of FILE, or nothing if FILE is on the first volume.
mirror_beside() {
    local volume
    for volume in ${TSINFRA_DATA_VOLUMES-}; do
        [[ $1 != "$volume"/* ]] || echo "$volume/tsinfra/${2#"$state"/}"
    done
}

# Deletes a path below $state, and its mirrors.
discard() {
    local volume
    for volume in ${TSINFRA_DATA_VOLUMES-}; do rm -rf "$volume/tsinfra/${1#"$state"/}"; done
    rm -rf "$1"
}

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

# link_region REGION TARGET: hard-links each directory of a region to TARGET/KIND/N. On a further volume, N is a symbolic link
# with the one entry `volume`. restic follows a symbolic link only on the way to a path that it is given.
link_region() {
    local kind number dir target mirror
    for kind in sequence unsequence; do
        mkdir -p "$2/$kind" || return
        number=0
        while read -r dir; do
            target=$2/$kind/$((number++))
            mirror=$(mirror_beside "$dir" "$target")
            if [[ -n $mirror ]]; then
                mkdir -p "$mirror" && ln -s "$mirror" "$target" || return
                target=$mirror/volume
            fi
            cp -al "$dir" "$target" || return
        done < <(region_dirs "$kind" "$1")
    done
}

# snapshot REGION TARGET: like `link_region`. Compaction replaces files at any time, and moves rows from one directory to another.
# So the whole region is linked again until nothing changed meanwhile.
snapshot() {
    local before
    for _ in 1 2 3 4 5 6 7 8 9 10; do
        discard "$2"
        before=$(region_files "$1")
        link_region "$1" "$2" && [[ $before == "$(region_files "$1")" ]] && return
    done
    echo "the files of region $1 keep changing" >&2
    return 1
}
