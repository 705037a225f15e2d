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

# Hard-links a directory. Compaction replaces files at any time, so the copy is repeated until nothing changed during it.
snapshot() {
    local before
    for _ in 1 2 3 4 5 6 7 8 9 10; do
        rm -rf "$2"
        before=$(find "$1" -name '*.tsfile' | sort)
        cp -al "$1" "$2" && [[ $before == "$(find "$1" -name '*.tsfile' | sort)" ]] && return
    done
    echo "the files in $1 keep changing" >&2
    return 1
}
