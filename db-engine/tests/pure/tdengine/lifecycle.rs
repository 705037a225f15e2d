//! The scripts of a dnode's container, run by bash. Shell functions replace TDengine's programs and the network.

use std::path::PathBuf;
use std::process::Command;

use db_engine::simulated::environment;
use db_engine::tdengine::lifecycle;

/// Records each call in `calls`. `answer STATEMENT` is the server, and `tick` runs at each pause of the main loop.
/// The script's clock advances only by sleeps, one second each.
const FAKES: &str = r#"
unset SECONDS; SECONDS=0
note() { echo "$*" >> "$dir/calls"; }
count() { grep -c -- "$1" "$dir/calls"; }
table() { echo "taos> query"; echo ' id |'; for it; do echo "   $it |"; done; echo 'Query OK'; }
timeout() { shift; "$@"; }
sleep() { SECONDS=$((SECONDS + 1)); command sleep 0.01; }
pause() { [ ${#1} != 2 ] || { note dns-wait; return; }; note pause; sleep; tick; [ "$(count pause)" -lt 40 ] || exit 99; }
listens() { [[ " $peers " = *" ${1%%.*} "* ]]; }
getent() { :; }
daemon() { note "$1 ${TAOS_FIRST_EP%%.*}"; echo $BASHPID > "$dir/$1"; exec sleep 20 > /dev/null 2>&1; }
taosd() {
  [ "$1" = -C ] || { ulimit -Sn > "$dir/open-files"; daemon taosd; }
  [[ $* = *=7d* ]] || echo 'env_cmd      fqdn                             127.0.0.9'
}
taosadapter() { daemon taosadapter; }
taos() {
  if [ "$1" = --check ]; then [ -s "$dir/taosd" ] && echo '2: service ok'; return; fi
  note "$5 $7"; answer "$7" "$5"
}
answer() { table; }
tick() { [ ! -s "$dir/taosadapter" ] || kill -TERM $$; }
"#;

/// A container whose volume is a temporary directory.
struct Container {
    dir: PathBuf,
    pod: &'static str,
}

/// The exit code, the output, and the recorded calls.
struct Run {
    code: Option<i32>,
    output: String,
    calls: String,
}

impl Run {
    fn count(&self, call: &str) -> usize {
        self.calls.matches(call).count()
    }
}

impl Container {
    fn new(test: &str, pod: &'static str) -> Self {
        let dir = std::env::temp_dir().join(format!("tsinfra-{test}-{}", std::process::id()));
        std::fs::create_dir_all(dir.join("dnode")).unwrap();
        Self { dir, pod }
    }

    /// Writes the dnode's list of dnodes, with the mnodes on the given ordinals.
    fn with_mnodes(self, ordinals: &[u32]) -> Self {
        let entry = |ordinal: u32| {
            let is_mnode = u8::from(ordinals.contains(&ordinal));
            format!(
                "{{\n\t\"fqdn\":\t\"td-{ordinal}.test\",\n\t\"port\":\t6030,\n\t\"isMnode\":\t{is_mnode}\n}}"
            )
        };
        let text = format!("{{\"dnodes\":\t[{}]}}", [0, 1, 2, 3].map(entry).join(", "));
        std::fs::write(self.dir.join("dnode/dnode.json"), text).unwrap();
        self
    }

    /// Runs the start script. `scenario` sets variables and replaces functions.
    fn start(&self, scenario: &str) -> Run {
        let dir = self.dir.to_str().unwrap();
        for file in ["calls", "taosd", "taosadapter"] {
            std::fs::write(self.dir.join(file), "").unwrap();
        }
        let script = lifecycle::start_command(false)[2].replace("/var/lib/taos", dir);
        let script = script.replace("/etc/", &format!("{dir}/")).replace("/dev/shm", dir);
        let script = format!("{}{FAKES}{scenario}\nmain", script.strip_suffix("main\n").unwrap());
        let finished = Command::new("bash")
            .args(["-c", &script])
            .envs([("dir", dir), ("POD_NAME", self.pod), ("TAOS_SERVER_PORT", "6030")])
            .env("TAOS_FQDN", format!("{}.test", self.pod))
            .env("TAOS_FIRST_EP", "td-0.test:6030")
            .output()
            .unwrap();
        let calls = std::fs::read_to_string(self.dir.join("calls")).unwrap();
        Run {
            code: finished.status.code(),
            output: String::from_utf8(finished.stdout).unwrap(),
            calls,
        }
    }
}

impl Drop for Container {
    fn drop(&mut self) {
        drop(std::fs::remove_dir_all(&self.dir));
    }
}

#[test]
fn kubernetes_expands_nothing_in_the_scripts() {
    let names = ["POD_NAME", "TZ", "TAOS_FQDN"].map(|name| (name.to_owned(), "x".to_owned()));
    for command in [
        lifecycle::start_command(true),
        lifecycle::readiness_command(),
        lifecycle::liveness_command(),
    ] {
        let script = ("script".to_owned(), command[2].clone());
        assert_eq!(environment(names.iter().cloned().chain([script]))["script"], command[2]);
    }
}

#[test]
fn an_empty_seed_node_bootstraps_only_a_new_cluster() {
    let seed = Container::new("bootstrap", "td-0");
    let new = seed.start("");
    assert_eq!((new.code, new.count("taosd td-0")), (Some(0), 1), "{}", new.calls);
    // All other members can be down, as after a power failure.
    let alone = seed.start("TSINFRA_CLUSTER_ID=7");
    assert_eq!((alone.code, alone.count("taosd td")), (Some(99), 0), "{}", alone.calls);
    assert!(alone.output.contains("waiting for a running member of cluster 7"), "{}", alone.output);
    // The state can be lost.
    let unrecorded = seed.start("peers=td-2; answer() { echo 'DB error'; }");
    assert_eq!(unrecorded.count("taosd td"), 0, "{}", unrecorded.calls);
}

#[test]
fn an_emptied_member_joins_only_after_its_predecessor_is_dropped() {
    let scenario = r#"TSINFRA_CLUSTER_ID=7 peers=td-1
    answer() {
      if [ "$(count pause)" -lt 5 ]; then case $1 in *offline*|*qnodes*|*snodes*) table;; *) table 1;; esac
      elif [ "$(count 'CREATE DNODE')" -lt 2 ]; then table
      else case $1 in *ins_dnodes*) table 5;; *) table;; esac; fi
    }"#;
    let run = Container::new("emptied", "td-0").start(scenario);
    assert!(run.output.contains("tsinfra replace STACK td-0"), "{}", run.output);
    let (before, _) = run.calls.split_once("taosd td-1").unwrap_or_else(|| panic!("{}", run.calls));
    // The first registration failed, as it does while another transaction runs.
    assert_eq!(before.matches("CREATE DNODE 'td-0.test:6030'").count(), 2, "{before}");
    assert_eq!(run.count("taosadapter td-0"), 1, "{}", run.calls);
}

#[test]
fn a_member_without_vnodes_does_not_take_over_an_mnode_or_an_snode() {
    for kind in ["mnode", "snode"] {
        let rows = format!("*ins_dnodes*|*ins_{kind}s*) table 2;; *) table;;");
        let scenario = format!("peers=td-0; answer() {{ case $1 in {rows} esac; }}");
        assert_eq!(Container::new(kind, "td-1").start(&scenario).count("taosd td"), 0);
    }
}

#[test]
fn refused_login_stops_only_a_new_member() {
    let scenario = "peers=td-0; answer() { echo 'Authentication failure'; }";
    let member = Container::new("login", "td-3");
    assert_eq!(member.start(scenario).code, Some(1));
    let run = member.with_mnodes(&[0]).start(scenario);
    assert_eq!((run.code, run.count("taosadapter")), (Some(0), 1), "{}", run.calls);
}

#[test]
fn a_new_pod_of_an_existing_cluster_waits_once_for_dns_caches() {
    let pod = Container::new("dns-restarted", "td-3").with_mnodes(&[0, 1, 2]);
    assert!(pod.start("").calls.starts_with("dns-wait"));
    std::fs::write(pod.dir.join("tsinfra-started"), "1\n").unwrap();
    assert_eq!(pod.start("").count("dns-wait"), 0);

    let joined = Container::new("dns-joined", "td-3").start("TSINFRA_CLUSTER_ID=7 peers=td-0");
    assert!(joined.calls.starts_with("dns-wait") && joined.count("CREATE DNODE") > 0);

    let alone = Container::new("dns-alone", "td-0");
    assert_eq!(alone.start("").count("dns-wait"), 0);
    std::fs::write(alone.dir.join("dnode/dnode.json"), r#"{"dnodes":[{"fqdn":"td-0.test"}]}"#)
        .unwrap();
    assert_eq!(alone.start("").count("dns-wait"), 0);
}

#[test]
fn invalid_setting_stops_the_container_before_taosd() {
    let scenario = "export TAOS_LOG_KEEP_DAYS=7d TAOS_DEBUG_FLAG=131";
    let run = Container::new("invalid", "td-0").start(scenario);
    assert_eq!((run.code, run.count("taosd")), (Some(1), 0), "{}", run.calls);
    assert!(run.output.contains("the value of TAOS_LOG_KEEP_DAYS: "), "{}", run.output);
}

#[test]
fn member_of_another_cluster_gets_no_adapter() {
    let file = r#"echo '{"clusterId":	"8"}' > "$dir/dnode/dnode.json""#;
    let stored = Container::new("foreign-stored", "td-0");
    assert_eq!(stored.start(&format!("TSINFRA_CLUSTER_ID=8; {file}")).code, Some(0));
    let run = stored.start("TSINFRA_CLUSTER_ID=7");
    assert_eq!((run.code, run.count("taos")), (Some(1), 0), "{}", run.calls);
    assert!(run.output.contains("belongs to cluster 8, not to cluster 7"), "{}", run.output);

    // A new member learns the ID only after taosd has started.
    let scenario = format!(
        r#"TSINFRA_CLUSTER_ID=7 peers=td-0
        taosd() {{ [ "$1" != -C ] || return; {file}; daemon taosd; }}
        answer() {{ case $1 in *ins_dnodes*) [ "$(count CREATE)" = 0 ] && table || table 4;; *) table;; esac; }}
        trap 'kill "$server"' EXIT"#
    );
    let run = Container::new("foreign-new", "td-3").start(&scenario);
    assert_eq!(
        (run.code, run.count("taosd td"), run.count("taosadapter")),
        (Some(1), 1, 0),
        "{}",
        run.calls
    );
}

#[test]
fn taosd_gets_the_hard_limit_of_open_files() {
    let container = Container::new("open-files", "td-0");
    container.start("ulimit -n 900; ulimit -Sn 256");
    assert_eq!(std::fs::read_to_string(container.dir.join("open-files")).unwrap(), "900\n");
}

#[test]
fn first_mnode_waits_for_the_names_of_all_dnodes() {
    let missing = r#"getent() {
      if [ $2 = td-3.test ] && [ "$(count pause)" -lt 4 ]; then note unresolved; return 2; fi
    }"#;
    let pauses = |test, pod, peers| {
        let scenario = format!("peers={peers}; {missing}");
        let run = Container::new(test, pod).with_mnodes(&[0, 1, 2]).start(&scenario);
        assert_eq!(run.count("taosd td"), 1, "{}", run.calls);
        run.calls.split_once("taosd td").unwrap().0.matches("unresolved").count()
    };
    assert_eq!(pauses("names-first", "td-0", ""), 4);
    // A rolling restart must not wait for a member that is down.
    assert_eq!(pauses("names-second", "td-0", "td-1"), 0);
    assert_eq!(pauses("names-no-mnode", "td-3", ""), 0);
}

#[test]
fn new_member_waits_for_seed_password() {
    let run = Container::new("early", "td-1").start("listens() { [ $1 = td-0.test:6030 ]; }");
    assert_eq!((run.code, run.count("SELECT")), (Some(99), 0), "{}", run.calls);
}

#[test]
fn the_third_member_registers_after_the_second() {
    let scenario = r#"peers=td-0
    answer() { case $1 in *td-1*) [ "$(count pause)" -lt 3 ] && table || table 2;; *) table;; esac; }"#;
    let run = Container::new("order", "td-2").start(scenario);
    let (before, _) = run.calls.split_once("CREATE DNODE").unwrap();
    assert_eq!(before.matches("pause").count(), 3, "{before}");
}

#[test]
fn a_new_cluster_serves_only_with_its_password() {
    let seed = Container::new("password", "td-0");
    let weak = r#"password=secret
    answer() { case $1 in ALTER*) echo "DB error: near secret";; *) echo 'Authentication failure';; esac; }"#;
    let run = seed.start(weak);
    assert_eq!((run.code, run.count("taosadapter")), (Some(1), 0), "{}", run.calls);
    assert!(run.output.contains("DB error: near ****"), "{}", run.output);
    // The volume has data by now.
    let seed = seed.with_mnodes(&[0]);
    let run = seed.start("password=Str0ng_pw1");
    let set = "-ptaosdata ALTER USER root PASS 'Str0ng_pw1'";
    assert_eq!((run.code, run.count(set)), (Some(0), 1), "{}", run.calls);
    assert_eq!(seed.start("password=Str0ng_pw1").count("ALTER"), 0);
}

#[test]
fn adapter_restarts_and_container_exits_with_taosd() {
    let scenario = r#"tick() {
      [ -s "$dir/taosadapter" ] || return
      if [ "$(count taosadapter)" -lt 3 ]; then kill "$adapter"; else kill -KILL "$server"; fi 2> /dev/null
    }
    trap 'kill "$adapter"' EXIT"#;
    let run = Container::new("adapter", "td-3").with_mnodes(&[0]).start(scenario);
    assert!(run.count("taosadapter") >= 3, "{}", run.calls);
    assert_eq!((run.code, run.count("taosd ")), (Some(137), 1));
}

/// The number of leader queries during a stop. The first is before taosd stops; then there is one each second.
fn queries(mnodes: &[u32], running: &str, leaders: &str) -> usize {
    let scenario =
        format!("peers='{running}'; answer() {{ case $(count ins_mnodes) in {leaders} esac; }}");
    let name = format!("stop-{}-{}", mnodes.len(), scenario.len());
    let run = Container::new(&name, "td-0").with_mnodes(mnodes).start(&scenario);
    assert_eq!(run.code, Some(0), "{}", run.calls);
    run.count("ins_mnodes")
}

#[test]
fn stopping_leader_waits_through_second_election() {
    let elections = "[1-3]) table;; [4-8]) table 2;; *) table 3;;";
    let queries = queries(&[0, 1, 2], "td-1 td-2", elections);
    // Dnode 3 leads from the 9th query on.
    assert_eq!(queries, 19);
}

#[test]
fn stop_delay_is_bounded() {
    let all = [0, 1, 2];
    assert_eq!(queries(&all, "td-1 td-2", "*) table 2;;"), 2, "a follower");
    assert_eq!(queries(&[0], "td-1", "*) table 2;;"), 0, "the only mnode");
    assert_eq!(queries(&[1, 2, 3], "td-1 td-2", "*) table 2;;"), 0, "no mnode");
    assert_eq!(queries(&all, "td-1 td-2", "*) echo 'Authentication failure';;"), 1);
    assert_eq!(queries(&all, "td-1", "*) table;;"), 14, "no quorum");
    assert_eq!(queries(&all, "td-1 td-2", "*) table;;"), 92, "no leader");
}

#[test]
fn restart_stops_taosd_before_pid_1() {
    let container = Container::new("restart", "td-0");
    let script = lifecycle::restart_command()[2].replace("/proc/", "\"$dir\"/proc/");
    let script = script.replace("kill -TERM 1\n", "running taosd > \"$dir/left\"\n");
    let taosd = r#"(exec -a taosd sleep 20) & mkdir "$dir/proc"; ln -s /proc/$! "$dir/proc/$!"
    until grep -qa ^taosd /proc/$!/cmdline; do :; done; taosd=$!"#;
    let script = format!("{taosd}\n{script}wait $taosd; code=$?; wait; exit $code");
    let finished = Command::new("bash").args(["-c", &script]).env("dir", &container.dir).status();
    assert_eq!(finished.unwrap().code(), Some(143));
    assert_eq!(std::fs::read_to_string(container.dir.join("left")).unwrap(), "");
}

#[test]
fn a_member_is_ready_only_with_taosd_and_its_adapter() {
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    let is_ready = |output: &str| {
        let script = lifecycle::readiness_command()[2].replace("/6041", &format!("/{port}"));
        probe_passes(&script, output)
    };
    assert_eq!(CHECK_OUTPUTS.map(is_ready), [false, false, true, true, false, false]);
    drop(listener);
    assert!(!is_ready("2: service ok"));
}

#[test]
fn a_member_is_alive_while_taosd_starts_or_runs() {
    let is_alive = |output: &str| probe_passes(&lifecycle::liveness_command()[2], output);
    assert_eq!(CHECK_OUTPUTS.map(is_alive), [false, true, true, true, false, false]);
}

const CHECK_OUTPUTS: [&str; 6] = [
    "0: unavailable",
    "1: network ok",
    "2: service ok",
    "3: service degraded",
    "4: exiting",
    "12/30 04:01:12: failed to load the configuration",
];

/// Runs a probe against a `taos --check` that prints `output` and exits with code 0.
fn probe_passes(script: &str, output: &str) -> bool {
    let script = format!("taos() {{ [ $1 = --check ] && printf '{output}\\r\\n'; }}; {script}");
    Command::new("bash").args(["-c", &script]).output().unwrap().status.success()
}
