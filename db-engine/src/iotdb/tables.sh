
# Functions that find the rows and schemas of dropped tables in a data file.
#
# A replica can apply a write after the write's table has been dropped. Its file then has the rows without the table's schema.
# LOAD rejects such a file unless the table exists, and always rejects a file that has no schema at all.
# A table's name is written as its bytes in decimal, each after a comma: `,97,98` is `ab`.

# Awk functions that read the output of `od`. `taken` counts the bytes. While `is_copying` is set, they are added to `copy`, as escapes.
# shellcheck disable=SC2016
decoders=$numbers'
    function byte() {
        while (++at > NF) { if ((getline) <= 0) exit; at = 0 }
        taken++
        if (is_copying) copy = copy sprintf("\\0%03o", $at)
        return +$at
    }
    function segment(  size, bytes) {
        for (size = int(varint() / 2); size > 0; size--) bytes = bytes "," byte()
        return bytes
    }
    function skip(count) { while (count-- > 0) byte() }'

# read_devices FILE STATEMENT runs an awk statement for each device in a file, with its `table`, its `path`, and its `first` and
# `last` timestamp. It reads nothing if the format of the .resource is unknown. That format is: the bytes 1 and 3, the number of
# devices, two timestamps for each device, and then each device's segments and index. The first segment is the table. A segment
# starts with twice its length, or with 1 if it is null.
read_devices() {
    od -An -v -tu1 "$1.resource" | awk "$decoders"'
        BEGIN {
            if (byte() != 1 || byte() != 3) exit
            devices = signed(4)
            for (i = 0; i < 2 * devices; i++) times[i] = signed(8)
            while (devices-- > 0) {
                segments = varint()
                path = table = segment()
                if (segments == 0 || table == "") exit
                while (--segments > 0) path = path ",46" segment()
                i = 2 * signed(4)
                first = times[i]; last = times[i + 1]
                '"$2"'
            }
            for (name in found) print name
        }' || true
}

# Prints the tables that have rows in a file.
file_tables() {
    read_devices "$1" 'found[table] = 1'
}

# all_deleted FILE TABLE...: succeeds if the file's deletions cover every row of these tables. Such a deletion is: the byte 0, the
# smallest and the largest timestamp, the table as a segment, and two zeros for "every device" and "every column".
all_deleted() {
    local deletions='' table commas size
    [[ ! -e $1.mods2 ]] || deletions=$(od -An -v -tu1 "$1.mods2" | tr -s ' \n' ,,)
    for table in "${@:2}"; do
        commas=${table//[0-9]/}
        size=$((2 * ${#commas}))
        ((size < 128)) || size=$((size % 128 + 128)),$((size / 128))
        [[ $deletions == *",0,128,0,0,0,0,0,0,0,127,255,255,255,255,255,255,255,$size$table,0,0,"* ]] || return 1
    done
}

# has_dropped_column FILE: succeeds if one of the file's deletions has no end, covers every device, and names a column.
has_dropped_column() {
    [[ -e $1.mods2 && $(od -An -v -tu1 "$1.mods2" | tr -s ' \n' ,,) =~ ,127(,255){7}(,[1-9][0-9]*)+,0,[1-9] ]]
}

# Reads the footer of a TsFile of version 4. If some schemas have rows and others do not, prints the offsets of the start and the end
# of the schemas, the offset of the file's index, and the list without the unused schemas.
# The footer starts with the root index node of each table with rows. The schemas and the offset of the index follow.
used_schemas() {
    od -An -v -tu1 | awk "$decoders"'
        BEGIN {
            for (tables = varint(); tables > 0; tables--) {
                has_rows[segment()] = 1
                for (devices = varint(); devices > 0; devices--) {
                    for (segments = varint(); segments > 0; segments--) segment()
                    skip(8)
                }
                skip(9)
            }
            start = taken
            schemas = varint()
            is_copying = 1
            for (i = 0; i < schemas; i++) {
                copy = ""
                table = segment()
                # A column has a name, a type, an encoding, a compression, pairs of properties, and a category.
                for (columns = varint(); columns > 0; columns--) {
                    skip(signed(4) + 3)
                    for (strings = 2 * signed(4); strings > 0; strings--) skip(signed(4))
                    skip(4)
                }
                if (table in has_rows) { list = list copy; used++ }
            }
            # LOAD rejects a file that has no schema at all.
            if (used == 0 || used == schemas) exit
            end = taken
            for (; used > 127; used = int(used / 128)) count = count sprintf("\\0%03o", used % 128 + 128)
            printf "%d %d %.0f %s%s%s\n", start, end, signed(8), count, sprintf("\\0%03o", used), list
        }' || true
}

# number_at FILE OFFSET SIZE prints a big-endian number.
number_at() {
    od -An -v -tu1 -j "$2" -N "$3" "$1" | awk "$decoders"' BEGIN { printf "%.0f\n", signed('"$3"') }'
}

# drop_unused_schemas FILE replaces a file with a copy that lacks the schemas of tables without rows. Other links keep the original.
#
# A file gets such a schema if a table is dropped or emptied before a flush. IoTDB 2.0.12 then cannot convert the file to inserts,
# which LOAD needs after a column was dropped or its type has changed. A file in an unknown format stays as it is.
drop_unused_schemas() {
    # The file ends with the footer, the footer's size in 4 bytes, and the 6 bytes of `TsFile`.
    local -ri trailer=10
    local length size start end index schemas
    length=$(wc -c <"$1")
    ((length > trailer)) && [[ $(number_at "$1" 6 1) == 4 ]] || return 0
    size=$(number_at "$1" $((length - trailer)) 4)
    ((size > 0 && size < length - trailer)) || return 0
    read -r start end index schemas <<<"$(tail -c $((size + trailer)) "$1" | used_schemas)"
    # The index starts with the byte 2, which confirms that the footer was read correctly.
    [[ -n $schemas ]] && ((index > 0 && index < length)) && [[ $(number_at "$1" "$index" 1) == 2 ]] || return 0
    local -ri kept=$((length - trailer - size + start)) rest=$((size - end))
    # Each escape has 5 characters.
    size=$((start + ${#schemas} / 5 + rest))
    {
        head -c "$kept" "$1"
        printf '%b' "$schemas"
        tail -c $((rest + trailer)) "$1" | head -c "-$trailer"
        printf '%bTsFile' "$(printf '\\0%03o' $((size >> 24)) $((size >> 16 & 255)) $((size >> 8 & 255)) $((size & 255)))"
    } >"$1-new"
    mv "$1-new" "$1"
}
