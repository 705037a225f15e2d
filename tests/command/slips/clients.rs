//! Every exposed port is shown, and the summary after an apply gives a way to connect.

use serde_json::Value;

use super::{ENGINES, Project, iotdb, stack, tdengine};

/// Returns the sandbox's object of this kind and name.
fn object(project: &Project, kind: &str, name: &str) -> Value {
    fn find(value: &Value, kind: &str, name: &str) -> Option<Value> {
        match value {
            Value::Object(_) if value["kind"] == kind && value["metadata"]["name"] == name => {
                Some(value.clone())
            }
            Value::Object(fields) => fields.values().find_map(|it| find(it, kind, name)),
            Value::Array(items) => items.iter().find_map(|it| find(it, kind, name)),
            _ => None,
        }
    }
    let sandbox = serde_json::from_str(&project.read(".tsinfra/sandbox.json")).expect("JSON");
    find(&sandbox, kind, name).expect("the object exists")
}

fn service_ports(project: &Project, field: &str) -> Vec<u64> {
    let service = object(project, "Service", "db");
    let ports = service["spec"]["ports"].as_array().expect("ports");
    ports.iter().map(|port| port[field].as_u64().expect("a number")).collect()
}

#[test]
fn plan_and_summary_list_every_open_port() {
    let expected: [&[(u64, &str)]; 3] = [
        &[(6667, "native")],
        &[(6041, "rest"), (6030, "native")],
        &[(26257, "native"), (8080, "ui")],
    ];
    for (engine, ports) in ENGINES.into_iter().zip(expected) {
        for kind in ["node-port", "load-balancer"] {
            let project =
                Project::new(&format!("{}expose.kind = \"{kind}\"\n", stack(engine, "delete")));
            let output = project.run("apply --auto-approve", 0);
            let (plan, summary) = output.split_once("Apply complete!").expect("a summary");
            let node_ports = service_ports(&project, "nodePort");
            assert_eq!(node_ports.len(), ports.len());
            for ((port, protocol), node_port) in ports.iter().zip(node_ports) {
                assert!(plan.contains(&format!(" {port} ({protocol})")), "{plan}");
                assert!(
                    summary.contains(&format!("port {node_port} on any node ({protocol})")),
                    "{summary}"
                );
            }
            assert_eq!(summary.matches("connect with").count(), 2, "{summary}");
        }
    }
}

#[test]
fn ports_select_protocols_and_the_first_gets_the_node_port() {
    let expose = |ports: &str| {
        format!(
            "{}expose = {{ kind = \"node-port\", port = 30441, ports = {ports} }}\n",
            tdengine()
        )
    };
    let project = Project::new(&expose(r#"["native", "rest"]"#));
    let output = project.run("apply --auto-approve", 0);
    assert!(output.contains("30441 -> 6030 (native), auto-assigned -> 6041 (rest)"), "{output}");
    assert!(output.contains("taos -h db.plant.svc.cluster.local -P 6030"), "{output}");
    assert!(output.contains("http://NODE_ADDRESS:31820/rest/sql"), "{output}");
    assert!(output.contains("must use REST or WebSocket"), "{output}");
    let output = project.edit(&expose(r#"["rest"]"#)).run("apply --auto-approve", 0);
    assert!(output.contains("0 added, 1 changed"), "{output}");
    assert_eq!(
        (service_ports(&project, "port"), service_ports(&project, "nodePort")),
        (vec![6041], vec![30441])
    );
    project.assert_healthy();
}

#[test]
fn mqtt_is_switched_on_only_by_exposing_it() {
    let data_node = |project: &Project| {
        object(project, "Pod", "db-data-0")["spec"]["containers"][0].to_string()
    };
    let by_setting = iotdb() + "iotdb.settings.enable_mqtt_service = true\n";
    let project = Project::applied(&by_setting);
    project.assert_prints("plan", 0, "Add \"mqtt\" to `expose.ports`");
    assert!(!data_node(&project).contains("1883"));
    project.edit(
        &(by_setting + "expose = { kind = \"cluster-ip\", ports = [\"native\", \"mqtt\"] }\n"),
    );
    let output = project.run("apply --auto-approve", 0);
    assert!(
        !output.contains("expose.ports") && output.contains("enable_redirection=False"),
        "{output}"
    );
    assert_eq!(service_ports(&project, "port"), [6667, 1883]);
    let container = data_node(&project);
    assert!(container.contains(r#""containerPort":1883"#), "{container}");
    assert!(container.contains(r#"{"name":"mqtt_host","value":"0.0.0.0"}"#), "{container}");
    assert_eq!(container.matches("enable_mqtt_service").count(), 1, "{container}");
    assert!(!object(&project, "Pod", "db-config-0").to_string().contains("1883"));
    project.assert_healthy();
}

#[test]
fn connection_commands_use_tls() {
    let secured = iotdb() + "tls.generate = true\n";
    let project = Project::new(&secured);
    let output = project.run("apply --auto-approve", 0);
    for words in
        ["-usessl true -ts certs/truststore.p12", "--certs certs", "-keystore certs/truststore.p12"]
    {
        assert!(output.contains(words), "{words}: {output}");
    }
    project.edit(&(secured + "expose = { kind = \"cluster-ip\", ports = [\"rest\"] }\n"));
    project.assert_prints(
        "apply --auto-approve",
        0,
        "--cacert certs/ca.crt https://127.0.0.1:18080/",
    );
}

#[test]
fn invalid_ports_are_reported() {
    let expose = |ports: &str| format!("expose = {{ kind = \"node-port\", ports = {ports} }}\n");
    let moved_port = expose(r#"["mqtt"]"#) + "iotdb.settings.mqtt_port = 1884\n";
    for (text, words) in [
        (tdengine() + &expose(r#"["mqtt"]"#), "TDengine has no `mqtt` port"),
        (iotdb() + &expose(r#"["ui"]"#), "choose from `native`, `rest`, `mqtt`"),
        (iotdb() + &expose("[]"), "`ports` is empty"),
        (iotdb() + &expose(r#""rest""#), "enclose it in"),
        (iotdb() + &expose(r#"["rest", "REST"]"#), "listed twice"),
        (iotdb() + &expose(r#"["mqt"]"#), "did you mean `mqtt`?"),
        (iotdb() + &moved_port, "`mqtt_port` conflicts with exposing `mqtt`"),
    ] {
        let output = Project::new(&text).run("validate", 1);
        assert!(output.contains(words) && output.contains("1 error"), "{output}");
    }
}

#[test]
fn module_outputs_the_address_of_its_cluster() {
    let root = iotdb()
        + "expose = { kind = \"cluster-ip\", annotations.peer = \"${module.edge.outputs.address}\" }\n\
           [module.edge]\nsource = \"edge\"\n";
    let module = |output: &str| {
        format!(
            "[outputs]\naddress = \"${{{output}}}\"\n[cluster.main]\nengine = \"TDengine\"\nversion = \"3.3.7.5\"\n\
             expose = {{ kind = \"cluster-ip\", ports = [\"native\"] }}\n\
             pool.data = {{ role = \"mixed\", nodes = 1, storage = {{ tier = \"disk\", size = \"5Gi\" }} }}\n"
        )
    };
    let project = Project::new(&root);
    project.write("edge/module.toml", &module("cluster.main.address"));
    let output = project.run("apply --auto-approve", 0);
    let peer = &object(&project, "Service", "db")["metadata"]["annotations"]["peer"];
    assert_eq!(peer, "edge-main.plant.svc.cluster.local:6030");
    assert!(
        output.contains("edge-main.plant.svc.cluster.local:6030 (native)")
            && !output.contains("a module outputs")
    );
    let elsewhere = Project::new(&root);
    elsewhere.write("edge/module.toml", &module("cluster.main.address"));
    elsewhere.assert_prints(
        "plan --namespace other",
        0,
        "Service is edge-main.other.svc.cluster.local",
    );
    for (reference, words) in
        [("cluster.mian.host", "did you mean `main`?"), ("cluster.main.url", "use `address`")]
    {
        project.write("edge/module.toml", &module(reference)).assert_prints("validate", 1, words);
    }
}

#[test]
fn kaiwudb_telemetry_is_off_unless_the_stack_sets_it() {
    const OFF: &str = "SET CLUSTER SETTING diagnostics.reporting.enabled = false";
    let plain = stack(ENGINES[2], "delete");
    let project = Project::new(&format!(
        "{plain}kaiwudb.settings.\"diagnostics.reporting.enabled\" = true\n"
    ));
    assert!(!project.run("apply --auto-approve", 0).contains(OFF));
    let output = project.edit(&plain).run("apply --auto-approve", 0);
    assert!(output.contains(OFF) && output.contains("no restarts"), "{output}");
    project.assert_healthy();
    Project::new(&plain).assert_prints("plan --full", 0, OFF);
}
