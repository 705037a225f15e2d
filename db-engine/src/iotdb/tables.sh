
# Functions that find the rows of dropped tables in a data file.
#
# A replica can apply a write after the write's table has been dropped. Its file then has the rows without the table's schema.
# LOAD rejects such a file unless the table exists, and always rejects a file that has no schema at all.
# A table's name is written as its bytes in decimal, each after a comma: `,97,98` is `ab`.

# read_devices FILE STATEMENT runs an awk statement for each device in a file, with its `table`, its `path`, and its `first` and
# `last` timestamp. It reads nothing if the format of the .resource is unknown. That format is: the bytes 1 and 3, the number of
# devices, two timestamps for each device, and then each device's segments and index. The first segment is the table. A segment
# starts with twice its length, or with 1 if it is null.
read_devices() {
    od -An -v -tu1 "$1.resource" | awk '
        function byte() { while (++at > NF) { if ((getline) <= 0) exit; at = 0 } return +$at }
        function signed(count,  value) {
            value = byte()
            if (value > 127) value -= 256
            while (--count > 0) value = value * 256 + byte()
            return value
        }
        function varint(  value, scale, last) {
            scale = 1
            do { last = byte(); value += last % 128 * scale; scale *= 128 } while (last > 127)
            return value
        }
        function segment(  size, bytes) {
            for (size = int(varint() / 2); size > 0; size--) bytes = bytes "," byte()
            return bytes
        }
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
