# Runs taosd and taosAdapter as the first process of a dnode's container. It replaces the image's entrypoint.
#
# It needs bash, coreutils, getent, taosd, taosadapter and taos. Comment lines are removed before the script goes into the pod template.
# Kubernetes expands "$$" and "$(VARIABLE)" in a command, so the script must not contain either.
# shellcheck shell=bash

data=/var/lib/taos
self=$TAOS_FQDN:$TAOS_SERVER_PORT
password=${TAOS_ROOT_PASSWORD:-taosdata}
# Exists from before the bootstrap until root has its password, so that a crash in between does not leave the default one.
password_due=$data/tsinfra-password-due
server='' adapter='' logged='' is_refused=''

# Prints a message, unless it repeats the previous one.
log() {
  [ "$*" = "$logged" ] || echo "tsinfra: $*"
  logged=$*
}

# Unlike a plain sleep, this does not delay the TERM trap.
pause() {
  sleep "$1" &
  wait $!
}

# listens HOST:PORT
listens() {
  timeout 2 bash -c ": < /dev/tcp/${1%:*}/${1##*:}" 2> /dev/null
}

# sql HOST:PORT PASSWORD STATEMENT
sql() {
  timeout 5 taos -h "${1%:*}" -P "${1##*:}" -p"$2" -s "$3" 2>&1 < /dev/null
}

# rows HOST:PORT COLUMNS TABLE CONDITION prints the rows of a system table. The first column must be a number.
# Returns 1 if the query failed, and 2 if the login was refused. The exit code of taos does not distinguish these.
rows() {
  local output line
  output=$(sql "$1" "$password" "SELECT $2 FROM information_schema.$3 WHERE $4")
  case $output in
    *'Authentication failure'*) return 2;;
    *'Query OK'*) ;;
    *) return 1;;
  esac
  while read -r line; do
    if [[ $line =~ ^[0-9]+\ *\| ]]; then echo "$line"; fi
  done <<< "$output"
}

# seed_at ORDINAL prints the endpoint of a member of the seed node's pool.
seed_at() {
  local pod=${TAOS_FIRST_EP%%.*}
  echo "${pod%-*}-$1.${TAOS_FIRST_EP#*.}"
}

# running_seeds PORT prints the endpoints of the first three members of the seed node's pool that listen on the port.
# The mnodes are on these members.
running_seeds() {
  local ordinal seed
  for ordinal in 0 1 2; do
    seed=$(seed_at $ordinal)
    if [ "$seed" != "$self" ] && listens "${seed%:*}:$1"; then echo "$seed"; fi
  done
}

# register HOST:PORT succeeds once the cluster lists this endpoint as a dnode that holds nothing. An empty dnode that starts
# under the id of one that held data is "ready" without its vnodes, and can then be neither repaired nor dropped.
register() {
  local own="endpoint = '$self'" listed second mnode qnode snode unused
  listed=$(rows "$1" id ins_dnodes "$own") || return
  if [ -z "$listed" ]; then
    # Mnodes that are created out of the order of their dnode ids can hold elections forever, so member 1 registers first.
    if [ "$self" = "$(seed_at 2)" ] && [ $SECONDS -lt 600 ]; then
      second=$(rows "$1" id ins_dnodes "endpoint = '$(seed_at 1)'") || return
      [ -n "$second" ] || { log "waiting for $(seed_at 1) to register first"; return 1; }
    fi
    log "registering $self through $1"
    sql "$1" "$password" "CREATE DNODE '$self'" > /dev/null
  fi
  mnode=$(rows "$1" id ins_mnodes "$own") && qnode=$(rows "$1" id ins_qnodes "$own") && snode=$(rows "$1" id ins_snodes "$own") || return
  unused=$(rows "$1" id ins_dnodes "$own AND \`vnodes\` = 0 AND status = 'offline'") || return
  [ -n "$unused" ] && [ -z "$mnode$qnode$snode" ] && return
  [ -z "$listed" ] || log "the volume is empty, but the cluster still lists this dnode: run \"tsinfra replace STACK $POD_NAME\""
  return 1
}

# Waits until this member can join the cluster, and points taosd at the member that registered it.
join() {
  local seeds seed
  while :; do
    # A new seed node starts its taosAdapter only after it has set the password.
    seeds=$(running_seeds 6041)
    [ -n "$seeds" ] || log "the volume is empty: waiting for a running member${TSINFRA_CLUSTER_ID:+ of cluster $TSINFRA_CLUSTER_ID}"
    for seed in $seeds; do
      register "$seed"
      case $? in
        0) TAOS_FIRST_EP=$seed; return;;
        2) log "$seed refuses the password of root: check the credentials Secret"; exit 1;;
      esac
    done
    pause 1
  done
}

# CoreDNS can deny the name of a new pod for 30 s, and an mnode that is elected while a dnode's name does not resolve hangs.
# tsinfra stops the next member only when this one runs, so this wait keeps its elections out of that time.
wait_for_dns_caches() {
  local now age
  printf -v now '%(%s)T' -1
  age=$((now - pod_started))
  [ $age -lt 35 ] || return 0
  log 'waiting for DNS caches to expire'
  pause $((age > 0 ? 35 - age : 35))
}

# An mnode that is elected while the name of any dnode does not resolve hangs. After a stop of the whole cluster, this mnode
# may be elected at once, and other pods may still be waiting for their volumes. A lost member's name never returns.
wait_for_dnode_names() {
  local mnode text host entry='"fqdn":"([^"]+)"(.*)'
  text=$(< "$data/dnode/dnode.json")
  text=${text//[[:space:]]/}
  [[ $text = *"\"$TAOS_FQDN\",\"port\":$TAOS_SERVER_PORT,\"isMnode\":1"* ]] || return 0
  read_mnodes
  for mnode in "${mnodes[@]}"; do
    if listens "$mnode"; then return; fi
  done
  while [[ $text =~ $entry ]]; do
    host=${BASH_REMATCH[1]} text=${BASH_REMATCH[2]}
    # 2 is "not found". Any other failure, such as a missing getent, does not delay the start.
    while getent hosts "$host" > /dev/null; [ $? = 2 ] && [ $SECONDS -lt 300 ]; do
      log "waiting for the name of $host to resolve"
      pause 1
    done
  done
}

# accepts NAME=VALUE... succeeds if taosd reads all of these variables. taosd silently drops whatever follows an invalid
# value, so the last variable shows the result.
accepts() (
  options=()
  for variable; do options+=(-e "$variable"); done
  unset "${!TAOS_@}"
  [[ $(taosd -C -o /dev/null -e TAOS_DATA_DIR=/tmp "${options[@]}" -e TAOS_FQDN=127.0.0.9 2>&1) =~ \ fqdn\ +127\.0\.0\.9 ]]
)

# Without the variables that follow an invalid one, an empty taosd would bootstrap its own cluster with the default password.
check_settings() {
  local name variables=() rejected=''
  for name in "${!TAOS_@}"; do
    [ "$name" = TAOS_ROOT_PASSWORD ] || variables+=("$name=${!name}")
  done
  # If even an empty list fails, this release does not support the check.
  if accepts "${variables[@]}" || ! accepts; then return; fi
  for name in "${variables[@]}"; do
    accepts "$name" || rejected+=" ${name%%=*}"
  done
  log "taosd rejects the value of${rejected:- a variable}: correct the setting in the stack"
  exit 1
}

# Exits if the volume belongs to a different cluster than the stack's state names. The ID is 0 until a new dnode has joined.
check_cluster_id() {
  local pattern='"clusterId":[[:space:]]*"?(-?[1-9][0-9]*)'
  [ -n "$TSINFRA_CLUSTER_ID" ] && [ -e "$data/dnode/dnode.json" ] && [[ $(< "$data/dnode/dnode.json") =~ $pattern ]] || return 0
  [ "${BASH_REMATCH[1]}" != "$TSINFRA_CLUSTER_ID" ] || return 0
  log "this volume belongs to cluster ${BASH_REMATCH[1]}, not to cluster $TSINFRA_CLUSTER_ID: restore the member's own volume"
  exit 1
}

# Sets "pod_started" to the start time of the pod's first container. /dev/shm lasts as long as the pod.
read_pod_start() {
  local file=/dev/shm/tsinfra-started
  read -r pod_started < $file && return
  printf -v pod_started '%(%s)T' -1
  echo "$pod_started" > $file
} 2> /dev/null

# Sets the password of root in a new cluster. If TDengine rejects the password, the pod must not become Ready.
set_password() {
  local output line
  while kill -0 "$server" 2> /dev/null; do
    output=$(sql "$self" taosdata "ALTER USER root PASS '$password'")
    rows "$self" id ins_cluster 'id <> 0' > /dev/null
    case $? in
      0) rm "$password_due"; return;;
      2) [[ $output = *'DB error'* || $output = *'Authentication failure'* ]] && break;;
    esac
    pause 1
  done
  # If taosd has exited, its log has the cause.
  kill -0 "$server" 2> /dev/null || exit 1
  while read -r line; do
    [[ $line != *'DB error'* ]] || log "${line//"$password"/****}"
  done <<< "$output"
  log 'cannot set the password of root: correct the credentials Secret'
  kill -TERM "$server"
  wait "$server"
  exit 1
}

# Sets "mnodes" to the endpoints of the other mnodes, from the dnode's own list (dmEncodeEps in TDengine's dmEps.c).
# Fails if no election can depend on this pod: the dnode has no mnode, or has the only one.
read_mnodes() {
  local text has_mnode='' entry='"fqdn":"([^"]+)","port":([0-9]+),"isMnode":1(.*)'
  mnodes=()
  [ -e "$data/dnode/dnode.json" ] || return
  text=$(< "$data/dnode/dnode.json")
  text=${text//[[:space:]]/}
  # In an unknown format, assume an mnode.
  [[ $text = *'"fqdn":'* ]] || return 0
  while [[ $text =~ $entry ]]; do
    text=${BASH_REMATCH[3]}
    if [ "${BASH_REMATCH[1]}" = "$TAOS_FQDN" ]; then has_mnode=yes; else mnodes+=("${BASH_REMATCH[1]}:${BASH_REMATCH[2]}"); fi
  done
  [ -n "$has_mnode" ] && [ ${#mnodes[@]} -gt 0 ]
}

# Sets "leader" to the id and election time of the leader if that is another mnode, and "limit" to the longest useful wait.
read_leader() {
  local mnode running=()
  leader='' limit=12
  [ -z "$is_refused" ] || { limit=30; return; }
  for mnode in "${mnodes[@]}"; do
    if listens "$mnode"; then running+=("$mnode"); fi
  done
  # Without a quorum there is no election to wait for.
  [ $((2 * ${#running[@]})) -le $((${#mnodes[@]} + 1)) ] || limit=90
  for mnode in "${running[@]}"; do
    leader=$(rows "$mnode" 'id, role_time' ins_mnodes "role = 'leader' AND endpoint <> '$self'")
    case $? in
      0) return;;
      # The password changed after this pod started. Repeated logins could lock the account.
      2) limit=30 is_refused=yes; return;;
    esac
  done
}

# wait_for_stable_leader LEADER keeps the pod, and with it the pod's DNS name, while an election can happen. An mnode that
# is elected while the name of another mnode does not resolve hangs. In a new cluster the first winner can lose the lead
# again within one election timeout (3 to 6 s), so a new leader must last for 10 s. LEADER was the leader before the stop.
wait_for_stable_leader() {
  local begun=$SECONDS since=$SECONDS previous=''
  while :; do
    read_leader
    # A failed query changes nothing: the election time shows whether the same leader has lasted.
    if [ -n "$leader" ] && [ "$leader" != "$previous" ]; then previous=$leader since=$SECONDS; fi
    if [ -n "$leader" ] && { [ "$leader" = "$1" ] || [ $((SECONDS - since)) -ge 10 ]; }; then
      log 'another mnode is the stable leader'
      return
    fi
    if [ $((SECONDS - begun)) -ge "$limit" ]; then
      log 'found no stable leader: stopping anyway'
      return
    fi
    sleep 1
  done
}

# Kubernetes limits this function to the pod's grace period. taosAdapter serves its open connections until the end.
stop() {
  local has_peers=''
  trap '' TERM INT
  if [ -n "$server" ]; then
    if read_mnodes; then has_peers=yes; read_leader; fi
    log 'stopping taosd'
    kill -TERM "$server"
    wait "$server"
    [ -z "$has_peers" ] || wait_for_stable_leader "$leader"
  fi
  [ -z "$adapter" ] || kill -TERM "$adapter"
  exit 0
}

main() {
  trap stop TERM INT
  read_pod_start
  # taosd reads its time zone from these files, and all dnodes must have the same one.
  { ln -sf "/usr/share/zoneinfo/$TZ" /etc/localtime; echo "$TZ" > /etc/timezone; } 2> /dev/null

  # containerd 2 grants only 1,024 open files, and taosd exits if a commit cannot open one.
  ulimit -Sn hard
  check_settings
  check_cluster_id

  # An empty taosd whose first endpoint is its own bootstraps a cluster. TSINFRA_CLUSTER_ID is set once the cluster exists.
  if [ ! -e "$data/dnode/dnode.json" ]; then
    if [ "$self" = "$TAOS_FIRST_EP" ] && [ -z "$TSINFRA_CLUSTER_ID$(running_seeds "$TAOS_SERVER_PORT")" ]; then
      log 'bootstrapping a new cluster'
      [ "$password" = taosdata ] || { : > "$password_due"; sync "$data"; }
    else
      [ -z "$TSINFRA_CLUSTER_ID" ] || wait_for_dns_caches
      join
    fi
  elif [[ $(< "$data/dnode/dnode.json") = *'"fqdn"'*'"fqdn"'* ]]; then
    wait_for_dns_caches
    wait_for_dnode_names
  fi
  # These options apply even if taosd drops a part of its environment.
  taosd -e "TAOS_FQDN=$TAOS_FQDN" -e "TAOS_FIRST_EP=$TAOS_FIRST_EP" &
  server=$!

  # 2 is "service ok" and 3 is "service degraded". Neither needs an mnode leader.
  while kill -0 "$server" 2> /dev/null && [[ ! $(timeout 5 taos --check 2>&1) =~ [23]:\ service ]]; do pause 0.5; done
  [ ! -e "$password_due" ] || set_password

  while kill -0 "$server" 2> /dev/null; do
    if [ -z "$adapter" ] || ! kill -0 "$adapter" 2> /dev/null; then
      [ -z "$adapter" ] || echo 'tsinfra: taosadapter exited: restarting it'
      # The pod becomes Ready only with its taosAdapter.
      check_cluster_id
      # Through its own dnode the adapter does not depend on the seed node.
      TAOS_FIRST_EP=$self taosadapter &
      adapter=$!
    fi
    pause 1
  done
  wait "$server"
  code=$?
  log "taosd exited with code $code"
  exit $code
}

main
