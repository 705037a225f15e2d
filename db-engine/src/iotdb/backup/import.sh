# Prepares one batch of the files of a region for LOAD, and checks the result. Runs in the staging directory of a DataNode.
#   arrange UNIT   move the files of files/UNIT into the directory that LOAD reads
#   tables NAME... delete the files that have no rows of these tables, and print the other tables in the remaining files;
#                  link the files with a dropped column into a second directory, and then print `columns`
#   find UNIT (table | path) SERIES START END
#                  print the files that have rows of the series' table or device in this time range; needs only each .resource
#   singly         if LOAD has left a file, bring all files back, and print their numbers in order
#   check          delete what is left, and succeed if LOAD has consumed all files
set -euo pipefail
shopt -s nullglob
load=${TSINFRA_LOAD_DIR:-/iotdb/ext/tsinfra}/restore

case $1 in
arrange)
    rm -rf "$load" "$load-columns" "$load-all"
    mkdir -p "$load" "$load-columns" "$load-all"
    # LOAD orders files by name, and the value loaded last wins. So unsequence files are numbered after sequence files, and each
    # kind by its version.
    number=1000000000
    for kind in sequence unsequence; do
        # A batch may have files of only one kind.
        mkdir -p "files/$2/$kind"
        list=$(find "files/$2/$kind" -name '*.tsfile' | sed 's|.*/[0-9]*-\([0-9]*\)-[^/]*$|\1 &|' | sort -n)
        while read -r _ file; do
            [[ -n $file ]] || continue
            number=$((number + 1))
            for extension in '' .resource .mods .mods2; do
                [[ ! -e $file$extension ]] || mv "$file$extension" "$load/$number-$number-0-0.tsfile$extension"
            done
            drop_unused_schemas "$load/$number-$number-0-0.tsfile"
            ln "$load/$number-"* "$load-all/"
        done <<<"$list"
    done
    ;;
tables)
    declare -A is_defined
    for table in "${@:2}"; do is_defined[$table]=1; done
    for file in "$load"/*.tsfile; do
        defined=() others=()
        for table in $(file_tables "$file"); do
            if [[ -n ${is_defined[$table]-} ]]; then defined+=("$table"); else others+=("$table"); fi
        done
        if ((${#defined[@]} + ${#others[@]})) && all_deleted "$file" "${defined[@]}"; then
            rm "$file" "$file".* "$load-all/${file##*/}"*
        else
            printf '%s\n' "${others[@]}"
            if has_dropped_column "$file"; then ln "$file" "$file".* "$load-columns/" && echo columns; fi
        fi
    done | sort -u
    ;;
find)
    export series=$4 start=$5 end=$6
    has_rows='index(ENVIRON["series"], '$3' ",46,") == 1 && first <= +ENVIRON["end"] && last >= +ENVIRON["start"]'
    while read -r file; do
        [[ -z $file || -z $(read_devices "${file%.resource}" "if ($has_rows) found[1] = 1") ]] || basename "$file" .resource
    done <<<"$(find "files/$2" -name '*.tsfile.resource' | sort)"
    ;;
singly)
    left=("$load"/*.tsfile)
    ((${#left[@]})) || exit 0
    # LOAD may have consumed newer files than one that it rejected. All files load again, so that the newest value still wins.
    rm -r "$load"
    mv "$load-all" "$load"
    for file in "$load"/*.tsfile; do
        name=${file##*/}
        echo "file ${name%%-*}"
    done
    ;;
check)
    left=("$load"/*.tsfile)
    rm -rf "$load" "$load-columns" "$load-all"
    ((${#left[@]} == 0)) || { echo "LOAD skipped ${#left[@]} files; the DataNode's log has the cause" >&2; exit 1; }
    ;;
esac
