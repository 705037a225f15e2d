# Builds a dnode's data directory from what cut.sh wrote, while start.sh waits on the empty volume. It follows client.sh and
# journal.sh.
#   receive BACKUP   move the downloaded unit aside, and print all units that have arrived
#   install DNODE COMPONENTS KEEPS_EXPIRED_ROWS (DNODE ADDRESS)...
#   start            restart the container, unless taosd is running
#   password         give root the pod's password
# taosd starts only with dnode/dnode.json, so that directory moves last. Every command can be repeated.
# shellcheck shell=bash

shopt -s nullglob extglob
data=..

guard() { :; }

receive() {
  local path
  if [ ! -s restored ]; then
    [ ! -e "$data/dnode" ] || fail 'the volume already has the data of a dnode'
    echo "$1" > restored || exit
  fi
  [ "$(< restored)" = "$1" ] || fail "the volume has a part of backup $(< restored)"
  mkdir -p received || exit
  for path in files/*; do
    sync -f "$path" && mv "$path" received/ || exit
  done
  for path in received/* "$data"/[dm]node "$data"/vnode/vnode+([0-9]); do
    path=${path##*/}
    echo "${path#vnode}"
  done
}

# set_number FILE NAME NUMBER keeps the quotes, if the old number has any.
set_number() {
  local pattern="^(.*\"$2\":[[:space:]]*\"?)-?[0-9]+(.*)$"
  [[ $(< "$1") =~ $pattern ]] || fail "$1 has no \`$2\`"
  echo "${BASH_REMATCH[1]}$3${BASH_REMATCH[2]}" > "$result" && sync "$result" && mv "$result" "$1" || exit
}

# set_own_index FILE NAME records the place of this dnode in the file's list of replicas.
set_own_index() {
  local rest index=0 pattern='"nodeId":[[:space:]]*"?([0-9]+)(.*)'
  rest=$(< "$1")
  while [[ $rest =~ $pattern ]]; do
    [ "${BASH_REMATCH[1]}" != "$dnode" ] || { set_number "$1" "$2" $index; return; }
    rest=${BASH_REMATCH[2]} index=$((index + 1))
  done
  fail "$1 lists no replica on dnode $dnode"
}

# install_vnode DIRECTORY
install_vnode() {
  local page tier page_size='"szPage":[[:space:]]*"?([0-9]+)'
  # Earlier releases have copied the journal unchanged.
  [[ $(< "$1/vnode.json") =~ $page_size ]] || fail "$1/vnode.json has no \`szPage\`"
  keep_free_pages "$1/meta" "${BASH_REMATCH[1]}" || exit
  # dd also cuts off what later commits have appended.
  for page in "$1"/tsdb/*.page+([0-9]); do
    dd "if=$page" "of=${page%.*}" "bs=$(stat -c %s "$page")" "seek=${page##*.page}" conv=fsync status=none && rm "$page" || exit
  done
  set_own_index "$1/vnode.json" syncCfg.myIndex
  set_own_index "$1/sync/raft_config.json" myIndex
  if [ "$keeps_expired_rows" = true ]; then
    # 100 years, in minutes.
    for tier in 0 1 2; do set_number "$1/vnode.json" keep$tier 52560000; done
  fi
  mv "$1" "$data/vnode/vnode${1##*/}" || exit
}

install() {
  local dnode=$1 components=$2 keeps_expired_rows=$3 path name entries='' pairs=''
  shift 3
  [ ! -e "$data/dnode" ] || return 0
  mkdir -p "$data/vnode" || exit
  for path in received/+([0-9]); do install_vnode "$path"; done
  for path in "$data"/vnode/*/tsinfra-entry; do entries+=,$(< "$path"); done
  echo "{\"vnodes\":[${entries#,}]}" > "$data/vnode/vnodes.json" || exit
  if [ -e received/mnode ]; then
    set_own_index received/mnode/sync/raft_config.json myIndex
    mv received/mnode "$data/" || exit
  fi
  # The state of streams stays out. It has the addresses of the original cluster, and ep.json does not change those.
  for name in $components; do
    [[ $name = [qs]node ]] || fail "the backup has the unknown component $name"
    mkdir -p "$data/$name" && echo '{"deployed":1}' > "$data/$name/$name.json" || exit
  done
  # taosd finds each old address by the dnode's ID (dmReadDnodePairs in dmEps.c).
  while [ $# != 0 ]; do
    pairs+=",{\"id\":$1,\"fqdn\":\"\",\"port\":0,\"new_fqdn\":\"$2\",\"new_port\":$TAOS_SERVER_PORT}"
    shift 2
  done
  echo "{\"dnodes\":[${pairs#,}]}" > received/dnode/ep.json || exit
  set_number received/dnode/dnode.json dnodeId "$dnode"
  sync -f "$data" && mv received/dnode "$data/" && sync -f "$data"
}

start() {
  local process
  rm -rf received "$data"/vnode/*/tsinfra-entry
  for process in /proc/+([0-9]); do
    [ "$(cat "$process/comm" 2> /dev/null)" != taosd ] || return 0
  done
  # The delay lets this command report its result.
  { sleep 1; kill -TERM 1; } < /dev/null &> /dev/null &
}

set_password() {
  local password=${TAOS_ROOT_PASSWORD:-taosdata} old server=(-h "$TAOS_FQDN" -P "$TAOS_SERVER_PORT")
  run taos "${server[@]}" -p"$password" -s 'SHOW CLUSTER'
  [[ $(< "$out") != *'Query OK'* ]] || return 0
  mapfile -t old < "$data/dnode/tsinfra-login" || exit
  run taos "${server[@]}" -u "${old[0]}" -a "${old[1]}" -s "ALTER USER root PASS '$password'"
  [[ $(< "$out") = *'Query OK'* ]] || TSINFRA_PASSWORD=$password fail "cannot set the password of root: $(last_errors)"
}

case $1 in
  receive) receive "$2";;
  install) install "${@:2}";;
  start) start;;
  password) set_password;;
esac
