# Copies a consistent state of a running dnode's files to the staging directory. It follows client.sh and journal.sh.
#   digest                     print a digest of the schemas and of the vnodes' placement, or `busy` during a transaction
#   metadata                   copy the mnode, which must be the leader, and print like `digest`
#   damaged                    print each vnode whose table index is a huge sparse file
#   positions VGROUP...        print the last log index of each vnode
#   list (VGROUP INDEX)...     print the data files of each vnode, once they have the entry after that index
#   vnodes (VGROUP INDEX)...   copy each vnode from that moment on, and print the copy like `list`
# shellcheck shell=bash

shopt -s nullglob dotglob extglob
data=..
# A commit of a full write buffer can wait for a merge of files.
patience=${TSINFRA_CUT_SECONDS:-600}

guard() { :; }

unknown() {
  fail "tsinfra cannot copy TDengine's files, because ${1//"$data"\//}. Set \`method = \"slices\"\` for this backup"
}

# expect DIRECTORY PATTERN fails if the directory has an entry of any other name.
expect() {
  local path
  for path in "$1"/*; do
    [[ ${path##*/} = @($2) ]] || unknown "it does not know $path"
  done
}

# field JSON NAME sets "value" to a number, which TDengine writes with or without quotes.
field() {
  local pattern="\"$2\":[[:space:]]*\"?(-?[0-9]+)"
  [[ $1 =~ $pattern ]] || unknown "it found no \`$2\` in them"
  value=${BASH_REMATCH[1]}
}

# Prints the size and the time of the last change of each file in these directories.
stamp() {
  ls -lRi --time-style=full-iso "$@" 2>&1
}

digest() {
  local query number=0 statements=''
  rm -rf "$result" && mkdir "$result" || exit
  for query in 'id FROM performance_schema.perf_trans' \
    "endpoint FROM information_schema.ins_mnodes WHERE role = 'leader'" \
    'id, endpoint FROM information_schema.ins_dnodes' \
    'id FROM information_schema.ins_mnodes' \
    'vgroup_id, v1_dnode, v2_dnode, v3_dnode, v4_dnode FROM information_schema.ins_vgroups' \
    'name, create_time, `keep`, `buffer`, `wal_level`, `cachemodel` FROM information_schema.ins_databases' \
    'db_name, stable_name, create_time, last_update, `columns`, `tags` FROM information_schema.ins_stables' \
    'id FROM performance_schema.perf_trans'; do
    statements+="SELECT $query >> $result/$((number++));"
  done
  sql "$statements"
  [[ $(< "$err") != *'DB error'* ]] || fail "taos failed: $(last_errors)"
  # taos writes no file for an empty result.
  if [ -e "$result/0" ] || [ -e "$result/7" ] || [[ $(< "$result/1") != *"\"$TAOS_FQDN:"* ]]; then
    echo busy
  else
    sort "$result"/* | md5sum
  fi
}

# Fails unless taosd can read the copied checkpoint. A running mnode never reads its own, so nothing else shows the damage.
# `taosd -s` writes to the directory that it opens, and its exit code is the size of sdb.json.
check_checkpoint() (
  local scratch=$PWD/checkpoint
  rm -rf "$scratch" && mkdir -p "$scratch/mnode/data" && cp files/mnode/data/sdb.data "$scratch/mnode/data/" || exit
  trap 'rm -rf "$scratch"' EXIT
  cd "$scratch" || exit
  unset "${!TAOS_@}"
  timeout -s KILL 300 taosd -s -o stdout -e "TAOS_DATA_DIR=$scratch" -e TAOS_FQDN=127.0.0.1 > log 2>&1
  [ ! -s sdb.json ] || exit 0
  grep -aq 'failed to read sdb file' log || fail "taosd could not check the mnode's checkpoint: $(tail -n 1 log)"
  fail "the mnode's checkpoint is unreadable, so neither this backup nor this mnode could start again: \
$(grep -am 1 'MND ERROR' log | sed 's/.*MND ERROR //'). Do not kill the process. Run \`tsinfra restart\`, which makes each mnode \
write a new checkpoint, and then repeat the backup"
)

cut_metadata() {
  local before state
  expect "$data/mnode" 'data|mnode.json*|sync|tmp|wal'
  expect "$data/dnode" 'config|dnode.info*|dnode.json*|ep.json*|tsinfra-*'
  rm -rf files/[dm]node && mkdir -p files/dnode || exit
  before=$(stamp "$data/mnode")
  state=$(digest) || exit
  cp -R "$data/mnode" files/ 2> "$err"
  local code=$?
  [ "$before" = "$(stamp "$data/mnode")" ] || { echo busy; return; }
  [ $code = 0 ] || fail "$(last_errors)"
  check_checkpoint || exit
  # dnode/config has the addresses of this cluster. A dnode writes it again from its environment and from the mnode.
  cp "$data"/dnode/dnode.@(json|info) files/dnode/ || exit
  # The mnode's files have the same hash. A restore logs in with it, to set the new cluster's password.
  printf '%s\n%.32s\n' "$TSINFRA_USER" "$(printf %s "$TSINFRA_PASSWORD" | md5sum)" > files/dnode/tsinfra-login || exit
  echo "$state"
}

# position VGROUP
position() {
  local vnode=$data/vnode/vnode$1 indexes first bytes last=-1
  indexes=("$vnode"/wal/*.idx)
  # A file is named after its first entry, and has 16 bytes for each entry.
  if [ ${#indexes[@]} != 0 ]; then
    first=${indexes[-1]##*/}
    bytes=$(stat -c %s "${indexes[-1]}") || exit
    last=$((10#${first%.idx} + bytes / 16 - 1))
  fi
  field "$(< "$vnode/vnode.json")" 'commit version'
  echo "$1 $((last > value ? last : value))"
}

# check_layout VNODE CONFIG
check_layout() {
  local option
  expect "$1" 'meta|sync|tq|tsdb|wal|vnode.json|vnode_tmp.json'
  expect "$1/meta" 'invert|main.tdb|main.tdb-journal.*'
  expect "$1/tq" 'stream|subscribe|offset-ver0'
  expect "$1/tsdb" 'cache.rdb|current?(.?).json|v+([0-9])f+([-0-9])ver+([0-9]).@(head|data|sma|tomb|stt)'
  for option in isRsma tsdb.encryptAlgorithm tdbEncryptAlgorithm; do
    field "$2" $option
    [ "$value" = 0 ] || unknown "$1 sets \`$option\`"
  done
}

# copy_last_page FILE SIZE PAGE_SIZE. A later commit appends to the linked file, and rewrites this page while restic may read it.
copy_last_page() {
  # Each page ends with a checksum of 4 bytes, which SIZE does not count.
  local number=$((($2 - 1) / ($3 - 4)))
  local read=(dd "if=$1" "bs=$3" "skip=$number" count=1 status=none) copy=$1.page$number
  "${read[@]}" > "$copy" && [ -s "$copy" ] && [ "$(cksum < "$copy")" = "$("${read[@]}" | cksum)" ]
}

# link_files VGROUP PAGE_SIZE links the files that current.json lists. Fails if a merge has deleted one.
link_files() {
  local from=$data/vnode/vnode$1/tsdb to=files/$1/tsdb list object kind='' name names=() appended=()
  local file='^"did.level":0,"did.id":0,"lcn":(0|-1),"fid":(-?[0-9]+),"cid":([0-9]+),"size":([0-9]+)' key='"([a-z ]+)":\[?$'
  cp "$from/current.json" "$to/" && list=$(< "$to/current.json") || return
  [[ $list = '{"fmtv":1,"fset":['*']}' ]] || unknown "$from/current.json has a different format"
  # Each line starts an object, and ends with the key of the next one.
  while IFS= read -r object; do
    if [[ $object = *'"cid"'* ]]; then
      [[ $kind = @(head|data|sma|tomb|files) && $object =~ $file ]] || unknown "$from has a file of a different kind or storage tier"
      name=v$1f${BASH_REMATCH[2]}ver${BASH_REMATCH[3]}.${kind/files/stt}
      names+=("$from/$name")
      [[ $kind != @(data|sma) ]] || appended+=("$name:${BASH_REMATCH[4]}")
    fi
    if [[ $object =~ $key ]]; then kind=${BASH_REMATCH[1]}; fi
  done < <(tr '{' '\n' <<< "$list")
  for ((at = 0; at < ${#names[@]}; at += 1000)); do
    ln "${names[@]:at:1000}" "$to/" || return
  done
  for name in "${appended[@]}"; do
    copy_last_page "$to/${name%:*}" "${name#*:}" "$2" || return
  done
}

# is_committing VNODE. A commit replaces vnode.json, then replaces the list of files, and then deletes its journal.
is_committing() {
  local journals=("$1"/meta/main.tdb-journal.*)
  [ -e "$1/vnode_tmp.json" ] || [ -e "$1/tsdb/current.c.json" ] || [ ${#journals[@]} -gt 1 ]
}

# copy_journal VNODE COPY PAGE_SIZE. A vnode with a full write buffer writes uncommitted pages to main.tdb. The journal
# has their committed contents, which the vnode restores when it starts.
copy_journal() {
  local journal bytes
  for journal in "$1"/meta/main.tdb-journal.*; do
    bytes=$(stat -c %s "$journal") || return
    # Each entry has a page and its number, and the last entry may be incomplete.
    bytes=$((bytes - bytes % ($3 + 4)))
    [ $bytes = 0 ] || head -c $bytes "$journal" > "$2/meta/${journal##*/}" || return
  done
}

# has_sparse_index VNODE. A damaged free list gives new pages arbitrary numbers.
has_sparse_index() {
  local size blocks
  read -r size blocks < <(stat -c '%s %b' "$1/meta/main.tdb") || exit
  # No compression of a file system comes near this ratio.
  [ "$size" -ge $((1 << 30)) ] && [ "$size" -ge $((blocks * 512 * 100)) ]
}

# check_index VNODE COPY PAGE_SIZE fails if the copy may lack the committed contents of a reused free page.
check_index() {
  local journal database='"dbname":[[:space:]]*"[0-9]+\.([^"]+)"'
  # A commit first writes the next vnode.json. Only an older main.tdb is certain to have no uncommitted page.
  [ "$1/meta/main.tdb" -nt "$1/vnode.json" ] || return 0
  for journal in "$2"/meta/main.tdb-journal.*; do
    [ -n "$(cleared_entries "$journal" "$3")" ] || continue
    [[ $config =~ $database ]] || unknown "it found no \`dbname\` in them"
    # The caller collects the reason in $out.
    out=$out.flush sql "FLUSH DATABASE \`${BASH_REMATCH[1]}\`"
    echo 'clients keep creating tables'
    return 1
  done
}

# has_committed VGROUP INDEX sets "config" to vnode.json, and fails until the files have the entry after INDEX.
has_committed() {
  local vnode=$data/vnode/vnode$1
  config=$(< "$vnode/vnode.json") || fail "vgroup $1 has left this dnode"
  check_layout "$vnode" "$config"
  field "$config" 'commit version'
  [ "$value" -gt "$2" ] || { echo "its files end at log index $value, which is not beyond $2"; return 1; }
  ! is_committing "$vnode" || { echo 'it is committing'; return 1; }
}

# print_files VGROUP VNODE prints a line for each file: the vgroup, the first second of the file's set, the first
# second after it, and the file's identity. Each commit or merge gives the files that it writes a new `cid`.
print_files() {
  local list object seconds file='"fid":(-?[0-9]+),"cid":([0-9]+),"size":([0-9]+)(,"minVer":[0-9]+,"maxVer":([0-9]+))?'
  field "$(< "$2/vnode.json")" daysPerFile
  # Despite its name, this field has minutes.
  seconds=$((value * 60))
  list=$(< "$2/tsdb/current.json") || exit
  while IFS= read -r object; do
    [[ $object = *'"cid"'* ]] || continue
    [[ $object =~ $file ]] || unknown "$2 has a file of a different kind"
    echo "$1 $((BASH_REMATCH[1] * seconds)) $(((BASH_REMATCH[1] + 1) * seconds)) ${BASH_REMATCH[2]}.${BASH_REMATCH[3]}.${BASH_REMATCH[5]}"
  done < <(tr '{' '\n' <<< "$list")
}

# try_vnode VGROUP INDEX fails if a commit was due or has interfered.
try_vnode() {
  local vnode=$data/vnode/vnode$1 to=files/$1 before entry="\"vgId\":$1,[^}]*" list
  # The log and the cache are not needed after a commit.
  local copied=("$vnode"/{vnode.json,sync,meta/main.tdb} "$vnode"/meta/@(invert) "$vnode"/tq/@(subscribe))
  before=$(stamp "${copied[@]}")
  has_committed "$@" || return
  ! has_sparse_index "$vnode" || fail "the table index of vnode$1 is damaged: it is a huge sparse file. Set \
\`method = \"slices\"\`, take a backup, and restore that backup into a new cluster"
  rm -rf "$to" && mkdir -p "$to"/{meta,tq,tsdb} || exit
  for path in "${copied[@]}"; do
    cp -R "$path" "$to/${path#"$vnode"/}" || return
  done
  field "$config" szPage
  copy_journal "$vnode" "$to" "$value" || return
  check_index "$vnode" "$to" "$value" && keep_free_pages "$to/meta" "$value" || return
  field "$config" tsdbPageSize
  link_files "$1" "$value" || return
  [ ! -e "$vnode/vnode_tmp.json" ] && [ "$before" = "$(stamp "${copied[@]}")" ] || { echo 'it keeps committing'; return 1; }
  list=$(tr -d ' \t\n' < "$data/vnode/vnodes.json")
  [[ $list =~ $entry && ${BASH_REMATCH[0]} = *'"dropped":0'*'"diskPrimary":0' ]] || unknown "vnodes.json has no plain entry for vgroup $1"
  echo "{${BASH_REMATCH[0]}}" > "$to/tsinfra-entry"
}

# repeat FUNCTION VGROUP INDEX
repeat() {
  local deadline=$((SECONDS + patience))
  until "$@" > "$out"; do
    [ $SECONDS -lt $deadline ] || fail "cannot copy vgroup $2 within $patience seconds: $(< "$out")"
    sleep 0.1
  done
}

command=$1
shift
# The vendor's entrypoint leaves its markers and the directory of taosExplorer.
expect "$data" '.docker-entrypoint-*|.running|.udf*|.taosudf*|backup|dnode|explorer|lost+found|mnode|qnode|snode|vnode|tsinfra-*'
case $command in
  digest) digest;;
  metadata) cut_metadata;;
  damaged) for vnode in "$data"/vnode/vnode+([0-9]); do ! has_sparse_index "$vnode" || echo "${vnode##*/}"; done;;
  positions) for vgroup; do position "$vgroup"; done;;
  list) while [ $# != 0 ]; do repeat has_committed "$1" "$2"; print_files "$1" "$data/vnode/vnode$1"; shift 2; done;;
  vnodes) while [ $# != 0 ]; do repeat try_vnode "$1" "$2"; print_files "$1" "files/$1"; shift 2; done;;
esac
