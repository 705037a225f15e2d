//! Tests for an engine that serves SQL and gRPC on one port. Each connection is opened on demand.

use std::cell::{Cell, RefCell};
use std::sync::LazyLock;
use std::time::Duration;

use db_engine::cluster::EngineKind;
use db_engine::drivers::driver;
use db_engine::engine::{
    EngineInfo, GrpcCall, HasEngineInfo, MalformedOutput, Protocol, Request, Unsupported,
};
use db_engine::statement::{Answer, ResultTable, Statement};
use tokio::io::DuplexStream;
use tokio::time::timeout;

use super::execute::{open_probed_session, send_on_session};
use super::login::LoginCandidates;
use super::request_log::MemberLog;
use super::scripted::{
    GrpcReply, columns, command_complete, error_response, grpc_member, login_ok, message, row,
    sql_member,
};
use super::session::Session;
use super::transport::MemberChannel;
use crate::live::client::trace::{LogLevel, Trace};

/// An engine that sends statements with a lowercase first letter over gRPC, and all others as SQL.
struct SqlAndGrpc;

impl HasEngineInfo for SqlAndGrpc {
    fn info(&self) -> &EngineInfo {
        static INFO: LazyLock<EngineInfo> = LazyLock::new(|| EngineInfo {
            majority_probe: Statement::read("status"),
            liveness_probe: Statement::read("status"),
            ..driver(EngineKind::Iotdb).info().clone()
        });
        &INFO
    }
}

impl Protocol for SqlAndGrpc {
    fn request(&self, statement: &Statement) -> Request {
        if !statement.text.starts_with(char::is_lowercase) {
            return Request::Sql(statement.text.clone());
        }
        let message = statement.text.clone().into_bytes();
        Request::Grpc(GrpcCall { path: "/Admin/Call", message, parse_response })
    }

    fn needs_majority(&self, statement: &Statement) -> bool {
        statement.text != "init"
    }

    fn is_login_denied(&self, _code: i64) -> bool {
        false
    }

    fn check_password(&self, _password: &str) -> Result<(), Unsupported> {
        Ok(())
    }

    fn is_uninitialized_error(&self, result: &str) -> bool {
        result.contains("waiting for init")
    }
}

fn parse_response(code: i64, status_text: &str, message: &[u8]) -> Result<Answer, MalformedOutput> {
    Ok(match (code, message) {
        (0, b"") => Answer::Accepted,
        (0, id) => {
            let id = String::from_utf8_lossy(id).into_owned().into();
            Answer::ResultTable(ResultTable {
                columns: vec!["id".to_owned()],
                rows: vec![vec![id]],
            })
        }
        _ => Answer::Refused { code, message: status_text.to_owned() },
    })
}

fn bootstrapped(_path: &str, message: &[u8]) -> GrpcReply {
    Some((0, "", if message == b"status" { b"1".to_vec() } else { Vec::new() }))
}

fn not_bootstrapped(_path: &str, message: &[u8]) -> GrpcReply {
    Some(match message {
        b"init" => (0, "", Vec::new()),
        _ => (14, "node waiting for init", Vec::new()),
    })
}

#[tokio::test]
async fn each_protocol_reuses_its_connection() {
    let (calls, paths) = grpc_member(bootstrapped);
    let rows = || [columns(&["n"]), command_complete("SELECT 0")].concat();
    let (sql, received) = sql_member([login_ok(), command_complete("SET"), rows(), rows()]);
    let logins = LoginCandidates::new("root", "swordfish");
    let mut session = Session::new(MemberChannel::from_streams([calls, sql]), &SqlAndGrpc, &logins);
    session.log_in().await.expect("the login succeeds");
    let statements = ["SELECT 1", "status", "SELECT 2"].map(Statement::read);
    assert_eq!(session.query(&statements).await.expect("responses").len(), 3);
    drop(session);
    assert_eq!(paths.await.expect("the member received the request"), ["/Admin/Call"; 2]);
    assert_eq!(
        received.await.expect("the member received the request")[2..],
        ["SELECT 1\0", "SELECT 2\0"]
    );
}

#[tokio::test]
async fn login_probe_is_not_repeated() {
    let (calls, paths) = grpc_member(bootstrapped);
    let logins = LoginCandidates::new("root", "");
    let mut session = Session::new(MemberChannel::from_streams([calls]), &SqlAndGrpc, &logins);
    let statements = ["status", "version"].map(Statement::read);
    let probe = session.log_in().await.expect("the login succeeds");
    let answers = session.query_after_probe(probe, &statements).await.expect("responses");
    assert!(matches!(answers[..], [Answer::ResultTable(_), Answer::Accepted]), "{answers:?}");
    drop(session);
    assert_eq!(paths.await.expect("the member received the request").len(), 2);
}

/// No SQL is sent before the cluster is bootstrapped, because the statement would block.
#[tokio::test]
async fn queries_stop_before_bootstrap() {
    let (silent, _theirs) = tokio::io::duplex(64);
    let logins = LoginCandidates::new("root", "");
    let channel = MemberChannel::from_streams([grpc_member(not_bootstrapped).0, silent]);
    let mut session = Session::new(channel, &SqlAndGrpc, &logins);
    session.log_in().await.expect("the login succeeds");
    let statements = ["status", "SELECT 1"].map(Statement::read);
    let answers = timeout(Duration::from_secs(5), session.query(&statements)).await;
    let answers = answers.expect("the query does not block").expect("a response");
    let [Answer::Refused { code: 14, .. }] = answers[..] else { panic!("{answers:?}") };
}

/// Sends a modifying statement to a fake database over `streams`. Returns the result, and true if
/// the statement was sent.
async fn run_change(text: &str, streams: Vec<DuplexStream>) -> (Result<Answer, String>, bool) {
    let (logins, sent) = (LoginCandidates::new("root", ""), Cell::new(false));
    let change = Statement::change(text);
    let result = async {
        let (opened, limit) =
            (async { Ok(MemberChannel::from_streams(streams)) }, Duration::from_secs(5));
        let session = open_probed_session(opened, &SqlAndGrpc, &logins, &change, limit).await?;
        send_on_session(session, &logins, &change, &sent, || false).await
    };
    (result.await.map_err(|error| error.to_string()), sent.get())
}

#[tokio::test]
async fn only_bootstrap_is_sent_without_quorum() {
    let bootstrap = run_change("init", vec![grpc_member(not_bootstrapped).0]).await;
    assert_eq!(bootstrap, (Ok(Answer::Accepted), true));
    let (result, is_sent) = run_change("leave 4", vec![grpc_member(not_bootstrapped).0]).await;
    let refused = "`status` failed with code 14: node waiting for init, so the change was not sent";
    assert_eq!((result, is_sent), (Err(refused.to_owned()), false));
}

/// If its connection cannot be opened, a modifying statement counts as not sent, and has definitely
/// not taken effect.
#[tokio::test]
async fn failed_connection_is_not_sent() {
    let scatter = "ALTER TABLE t SCATTER";
    let (sql, _received) =
        sql_member([login_ok(), command_complete("SET"), command_complete("SCATTER 1")]);
    let accepted = run_change(scatter, vec![grpc_member(bootstrapped).0, sql]).await;
    assert_eq!(accepted, (Ok(Answer::Accepted), true));
    let (result, is_sent) = run_change(scatter, vec![grpc_member(bootstrapped).0]).await;
    assert!(result.is_err() && !is_sent, "{result:?}");
    let (draining, _received) =
        sql_member([error_response("57P01", "server is not accepting clients")]);
    let (result, is_sent) = run_change(scatter, vec![grpc_member(bootstrapped).0, draining]).await;
    assert!(result.is_err() && !is_sent, "{result:?}");
}

thread_local! {
    static LOG: RefCell<String> = const { RefCell::new(String::new()) };
}

#[tokio::test]
async fn log_omits_secrets() {
    let leaking_error = [error_response("28000", "no swordfish"), message(b'Z', b"I")].concat();
    let rows =
        [columns(&["n", "token"]), row(&[Some("1"), Some("abc")]), command_complete("SELECT 1")];
    let (sql, _received) =
        sql_member([login_ok(), command_complete("SET"), rows.concat(), leaking_error]);
    let mut channel = MemberChannel::from_streams([grpc_member(not_bootstrapped).0, sql]);
    let write = |text: &str| LOG.with_borrow_mut(|log| *log += &text[text.find(' ').unwrap()..]);
    let trace = Trace { detail: LogLevel::Bodies, write };
    channel.log = MemberLog { trace, address: "http://demo-0:26257".to_owned() };
    let logins = LoginCandidates::new("root", "swordfish");
    let mut session = Session::new(channel, &SqlAndGrpc, &logins);
    for text in ["status", "init", "SELECT 1", "SELECT 2"] {
        session.send(&Statement::read(text)).await.expect("a response");
    }
    assert!(session.send(&Statement::read("SELECT 3")).await.is_err());
    let log = LOG.take();
    let times = log.split(" in ").map(|part| part.split_once(" ms").map_or(part, |(_, rest)| rest));
    let expected = " gRPC demo-0:26257/Admin/Call `status` rejected with code 14\n  < \
                    {\"message\":\"node waiting for init\"} gRPC demo-0:26257/Admin/Call `init` \
                    accepted SQL demo-0:26257 `SELECT 1` 1 row\n  < \
                    [{\"n\":\"1\",\"token\":\"****\"}] SQL demo-0:26257 `SELECT 2` rejected with \
                    code 28000\n  < {\"message\":\"no ****\"} SQL demo-0:26257 `SELECT 3` no \
                    response: connection closed";
    assert_eq!(times.collect::<String>(), expected);
}
