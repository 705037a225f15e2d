# Corrects the copy of a table index's journal. It follows client.sh.
#
# When a vnode starts, it writes each page of the journal back to main.tdb. But taosd clears a reused free page before it
# journals that page (tdbPagerInitPage in source/libs/tdb/src/db/tdbPager.c). Such an entry destroys a link of the free
# list. The rows stay readable, but later tables get arbitrary page numbers.
# shellcheck shell=bash

# cleared_entries JOURNAL PAGE_SIZE prints the position and the page number of each entry with a cleared page.
# An entry is a page number of 4 bytes and the page. A cleared page is not a root, and has no cell. The number of cells
# follows the flags in a leaf (2), and the flags and a page number in an interior page (0) or an overflow page (4).
cleared_entries() {
  local position=0 bytes
  while read -ra bytes; do
    if [[ ${bytes[*]:4:7} = @('2 0 0 '*|[04]' '*' 0 0') ]]; then
      echo "$position $((bytes[0] | bytes[1] << 8 | bytes[2] << 16 | bytes[3] << 24))"
    fi
    position=$((position + 1))
  done < <(od -An -v -tu1 "-w$(($2 + 4))" "$1" | cut -c -44)
}

# keep_free_pages META PAGE_SIZE replaces each cleared page in the journals with the page in main.tdb.
keep_free_pages() {
  local journal position page
  for journal in "$1"/main.tdb-journal.*; do
    while read -r position page; do
      dd "if=$1/main.tdb" "of=$journal" "bs=$2" count=1 "skip=$((page - 1))" "seek=$((position * ($2 + 4) + 4))" \
        oflag=seek_bytes conv=notrunc status=none || return
    done < <(cleared_entries "$journal" "$2")
  done
}
