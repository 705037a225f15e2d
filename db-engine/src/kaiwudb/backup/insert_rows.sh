# Loads the exported files of one time-series table with INSERT, which keeps microseconds and nanoseconds.
#
# Arguments: the server's binary, its certificate directory, the directory of the CSV files, the table with its column list,
# and one letter for each column: `s` if its values are strings, or else `n`.
set -euo pipefail
program=$1 certificates=$2 directory=$3
export target=$4 kinds=$5

security=--insecure
if [[ -e $certificates/ca.crt ]]; then security=--certs-dir=$certificates; fi

# Each statement is one line of about 500 KB. Only an unquoted NULL is the null value.
LC_ALL=C awk '
    function literal(field, kind) {
        if (field == "NULL" || kind == "n") return field
        if (field ~ /^"/) {
            field = substr(field, 2, length(field) - 2)
            gsub(/""/, "\"", field)
        }
        gsub(/[\\\047]/, "&&", field)
        gsub(/\n/, "\\n", field)
        gsub(/\r/, "\\r", field)
        return "e\047" field "\047"
    }
    {
        record = is_open ? record "\n" $0 : $0
        is_open = (is_open + gsub(/"/, "&")) % 2
        if (is_open || record == "") next
        row = ""
        for (at = 1; at <= length(ENVIRON["kinds"]); at++) {
            if (!match(record, /^("[^"]*")+/)) match(record, /^[^,]*/)
            end = RLENGTH
            row = row (at > 1 ? "," : "") literal(substr(record, 1, end), substr(ENVIRON["kinds"], at, 1))
            record = substr(record, end + 2)
        }
        printf "%s(%s)", (size ? "," : "INSERT INTO " ENVIRON["target"] " VALUES "), row
        size += length(row) + 3
        if (size > 500000) { print ";"; size = 0 }
    }
    END { if (size) print ";" }
' "$directory"/*.csv | "$program" sql "$security" --host=localhost --set=errexit >/dev/null
