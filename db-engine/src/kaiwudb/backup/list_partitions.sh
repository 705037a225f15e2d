# Prints one line for each file in the partitions of a KWDB database. Each line starts with its partition's first second.
#
# Arguments: the store, and the prefix of the database's directories.
set -euo pipefail
cd "$1/tsdb"
prefix=$2

# Data files only grow, and their numbers are never reused. Statistics are derived from them. Any other file, such as the
# memory-mapped list of deletions, can change without a new size or time.
list() {
    find vg_* -name 'db*' -type d ! -name "${prefix}_*" -prune -o -path "*/${prefix}_*" ! -type d \( \
        -name 'count.stat-*' -o -name 'partition.agg-*' -o \
        \( -regex '.*/\(last\|block\|agg\|header\.[be]\)\.ver-[0-9]*' -printf '%s %T@ %p\n' \) -o \
        \( -exec sh -c 'md5sum "$@" >&3' sh {} + \) \)
}

# A compaction can delete a file during the listing. The hashes have their own pipe, so that no lines mix.
for _ in 1 2 3; do
    if lines=$({ files=$(list) && echo "$files"; } 3>&1); then
        sed -E "/^$/d; s|.*/${prefix}_([-+][0-9]+)/.*|\1 &|" <<<"$lines"
        exit
    fi
done
exit 1
