# Prints a hash of the exported rows of one KWDB table. The hash does not depend on the order of the rows or on their files.
#
# Arguments: the directory of the CSV files, and the numbers of the fields to ignore, separated by commas.
#
# Warning: backups store the result. If it changes, every existing backup fails its next restore.
set -euo pipefail
export LC_ALL=C
directory=$1 ignored=$2
files=("$directory"/*.csv)

readonly RESERVE_KIB=65536

# sort writes a second copy of the rows, and the database needs the same volume.
needed=$(($(du -sk "$directory" | cut -f 1) * 3 / 2 + RESERVE_KIB))
free=$(df -Pk . | awk 'NR == 2 { print $4 }')
if ((free < needed)); then
    echo "the checksum of the export needs $needed KiB, but the data volume has $free KiB of free space; expand the volume" >&2
    exit 1
fi

# Prints each row as one line. Escapes the commas and the newlines in quoted fields.
print_rows() {
    if ! grep -qaF '"' "${files[@]}"; then
        cat "${files[@]}"
        return
    fi
    awk -F '"' -v OFS='"' '
        {
            for (at = is_open ? 1 : 2; at <= NF; at += 2) {
                gsub(/%/, "%p", $at)
                gsub(/,/, "%c", $at)
            }
            if (NF > 0) is_open = (is_open + NF - 1) % 2
            ORS = is_open ? "%n" : "\n"
            print
        }
        END { if (is_open) { print "the export ends inside a quoted value" > "/dev/stderr"; exit 1 } }
    ' "${files[@]}"
}

print_fields() {
    if [[ $ignored ]]; then print_rows | cut -d , --complement -f "$ignored"; else print_rows; fi
}

print_fields | sort --buffer-size=128M --batch-size=64 --parallel=1 --temporary-directory=files | md5sum | cut -c 1-16
