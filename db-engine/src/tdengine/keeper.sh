# Runs taosKeeper beside taosd. These lines precede the call of "main" in start.sh, and follow its rules.
# shellcheck shell=bash

# Succeeds if the tables exist that the alerts and the dashboard need.
has_report_tables() {
  local tables
  tables=$(rows "$self" 'COUNT(*)' ins_stables "db_name = 'log' AND stable_name IN ('taosd_cluster_info', 'taosd_dnodes_info')")
  [[ $tables = 2\ * ]]
}

run_keeper() {
  local keeper is_first_start
  export TAOS_KEEPER_TDENGINE_HOST=127.0.0.1 TAOS_KEEPER_TDENGINE_PASSWORD=$password
  # The alerts need this prefix, which only the vendor's configuration file sets.
  export TAOS_KEEPER_METRICS_PREFIX=taos
  export TAOS_KEEPER_LOG_ROTATION_SIZE=16MB TAOS_KEEPER_LOG_ROTATION_COUNT=2
  while :; do
    # taosKeeper would create its database with one replica, so it waits for the database that tsinfra creates.
    if listens 127.0.0.1:6041 && [ -n "$(rows "$self" '`vgroups`' ins_databases "name = 'log' AND status = 'ready'")" ]; then
      is_first_start=yes
      ! has_report_tables || is_first_start=''
      taoskeeper &
      keeper=$!
      # taosKeeper exports only the tables that exist 35 s after its start, and the first reports can arrive later.
      if [ -n "$is_first_start" ]; then
        while kill -0 "$keeper" 2> /dev/null && ! has_report_tables; do sleep 5; done
        kill -TERM "$keeper" 2> /dev/null
      fi
      wait "$keeper"
      echo "tsinfra: taoskeeper exited with code $?: restarting it"
    fi
    sleep 5
  done
}

run_keeper &
