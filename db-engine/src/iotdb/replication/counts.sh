# Counts the values in the sealed data files of the region in the argument, and prints one line for each bucket of series:
# BUCKET LEAST MOST FIRST LAST. It reads only the index of each file, and its memory does not grow with the data.
set -o pipefail
export LC_ALL=C
links=$state/count/$1
discard "$links"
links=$links/$$
trap 'discard "$links"' EXIT
snapshot "$1" "$links"

# Prints BUCKET PARTITION SERIES START END COUNT IS_DISTINCT for each series of the file in $FILE.
#
# The format is that of TsFile versions 3 and 4 (`TsFileIOWriter` of apache/tsfile). The footer has the root of a device index
# for each table. A leaf of that index points to a node for each device, which points to the statistics of its series.
read_index=$numbers'
function fail() { print "\ncannot read the index of " ENVIRON["FILE"] >"/dev/stderr"; exit 1 }
function seek(from, to) {
    if (from >= position && to <= limit) return skip(from - position)
    if (od) close(od)
    od = sprintf("od -An -v -tu1 -w512 -j%.0f -N%.0f \"$FILE\" 2>/dev/null", from, to - from)
    position = from; limit = to; at = 0; $0 = ""
}
function skip(count) {
    position += count
    for (at += count; at > NF; ) { at -= NF; if ((od | getline) <= 0) fail() }
}
function byte() { skip(1); return +$at }
function name(hash,  size) {
    for (size = int(varint() / 2); size > 0; size--) hash = (hash * 65599 + byte()) % 2147483647
    return (hash * 65599 + 46) % 2147483647
}
function device(  segments, hash) {
    for (segments = version == 3 ? 1 : varint(); segments > 0; segments--) hash = name(hash)
    return hash
}
function node(id,  child) {
    children[id] = varint()
    for (child = 0; child < children[id]; child++) { hashes[id, child] = device(); offsets[id, child] = signed(8) }
    offsets[id, child] = signed(8)
    types[id] = byte()
}
function walk(id, depth,  child, last, entries, from, to) {
    last = children[id]
    if (types[id] > 1 || depth > 8) fail()
    if (types[id] == 0) {
        for (child = 0; child < last; child++) {
            seek(offsets[id, child], offsets[id, child + 1])
            node(depth)
            walk(depth, depth + 1)
        }
        return
    }
    for (child = 0; child < last; child++) {
        seek(offsets[id, child], offsets[id, last])
        for (entries = varint(); entries > 0; entries--) { name(); to[child] = signed(8); if (!(child in from)) from[child] = to[child] }
        to[child] = signed(8)
        if (byte() != 3) fail()
    }
    for (child = 0; child < last; child++) {
        seek(from[child], to[last - 1])
        while (position < to[child]) series(hashes[id, child])
    }
}
function series(hash,  type, chunks, count, start, end, texts) {
    skip(1); hash = name(hash); type = byte(); chunks = varint(); count = varint(); start = signed(8); end = signed(8)
    if (type > 12) fail()
    for (texts = type == 5 ? 2 : type == 11 ? 4 : 0; texts > 0; texts--) skip(signed(4))
    skip(sizes[type + 1] + chunks)
    if (type != 6 && count > 0)
        printf "%d %s %d %.0f %.0f %.0f %d\n", (partition % 16 + 16) % 16 * 4096 + hash % 4096, partition, hash, start, end, count, distinct
}
BEGIN {
    split("10 24 40 24 40 0 0 0 40 24 0 0 0", sizes)
    seek(6, 7); version = byte()
    if (version != 3 && version != 4) fail()
    seek(size - 10, size - 6); footer = signed(4)
    seek(size - 10 - footer, size - 10)
    tables = version == 3 ? 1 : varint()
    for (table = 0; table < tables; table++) { if (version == 4) name(); node("root" table) }
    for (table = 0; table < tables; table++) walk("root" table, 0)
}'

# MOST counts every value. LEAST counts only files that cannot repeat or delete a value: sequence files without deletions that do
# not overlap. FIRST and LAST are checksums of the first and last timestamp of each series.
sum_buckets='
function end_series() { last = (last + latest) % 1000000007 }
function end_bucket() { printf "%d %.0f %.0f %.0f %.0f\n", bucket, least, most, first, last; least = most = first = last = 0 }
{
    if (NR == 1 || $2 " " $3 != series) {
        if (NR > 1) end_series()
        if (NR > 1 && $1 != bucket) end_bucket()
        bucket = $1; series = $2 " " $3; first = (first + $4) % 1000000007; latest = $5; counted = ""
    }
    most += $6
    if ($5 > latest) latest = $5
    if ($7 && (counted == "" || $4 > counted)) { least += $6; counted = $5 }
}
END { if (NR) { end_series(); end_bucket() } }'

for file in "$links"/*/*/{,volume/}*/*.tsfile; do
    # A file without a .resource is still open. A file without the closing word is truncated, so its rows count as missing.
    [[ -e $file.resource && $(tail -c 6 "$file" | tr -d '\0') == TsFile ]] || continue
    partition=${file%/*} distinct=0
    [[ $file != "$links"/sequence/* || -e $file.mods || -e $file.mods2 ]] || distinct=1
    FILE=$file awk -v size="$(stat -c %s "$file")" -v partition="${partition##*/}" -v distinct=$distinct "$read_index" || exit
    printf . >&2
done | sort -S 16M -k1,1n -k2,2n -k3,3n -k4,4n | awk "$sum_buckets"
