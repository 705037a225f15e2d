//! Serves the requests of backups and restores: long queries, statements for one member, and scripts in pods.

use std::collections::VecDeque;
use std::time::Duration;

use db_engine::backup::{Answers, Backups, Instruction, QueryResult, Unanswered};
use db_engine::drivers::driver;
use db_engine::engine::{CommandOutput, Request};
use db_engine::statement::{Answer, Mode, Statement};
use tokio::time::{sleep, timeout};

use crate::backup::request::{DataOperation, DataRequest, DataResponse, MemberHandle};
use crate::backup::worker::{
    WorkerCommand, {self},
};
use crate::k8s::object::ObjectKey;
use crate::live::client::request::ApiClient;
use crate::live::database::login::{LoginCandidates, logins};
use crate::live::database::query_error::{
    MEMBER_TIMEOUT, MEMBERS_MAX, QueryError, summarize_errors, timeout_error,
};
use crate::live::database::session::Session;
use crate::live::database::transport::{Transport, transports};
use crate::live::exec::detached::{
    DetachedCommand, {self},
};
use crate::live::exec::run_argv;
use crate::live::write::password;
use crate::observed::DatabaseScope;

/// The timeout of one query or change. A fingerprint query reads a whole table.
const STATEMENT_TIMEOUT: Duration = Duration::from_secs(3600);

/// The timeout of one export or import statement.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(24 * 3600);

/// How often a statement is sent while the database reports that it is busy, and the pause in between.
const ATTEMPTS_MAX: u32 = 10;
const BUSY_PAUSE: Duration = Duration::from_secs(3);

/// Shorter than a third of the lock's duration, because the lock is renewed between heartbeats.
const HEARTBEAT_TIMEOUT: Duration = Duration::from_secs(10);

/// Reads a script and its arguments from the input, because an exec request carries its arguments in a URL of limited length.
const LAUNCHER: &str = r#"mapfile -t -d '' words; set -- "${words[@]:1}"; eval "${words[0]}""#;

pub(crate) async fn access(
    api: &ApiClient,
    request: &DataRequest<'_>,
) -> Result<DataResponse, String> {
    Ok(match *request {
        DataRequest::Query(scope, statement) => {
            let members = transports(api, scope).await.map_err(|error| error.to_string())?;
            let logins = logins(api, scope).await?;
            DataResponse::Query(
                send(&mut connect((api, scope), &members, &logins).await?, statement).await?,
            )
        }
        DataRequest::Command(scope, pod, statement) => {
            DataResponse::Query(run_command(api, scope, pod, statement).await?)
        }
        DataRequest::Definitions(scope) => DataResponse::Definitions(
            read(api, scope, |engine, answers| engine.definitions(answers)).await?,
        ),
        DataRequest::TimeBounds(scope, database) => DataResponse::TimeBounds(
            read(api, scope, |engine, answers| engine.time_bounds(database, answers)).await?,
        ),
        DataRequest::Fingerprint(scope, database, range) => DataResponse::Fingerprint(
            read(api, scope, |engine, answers| engine.fingerprint(database, range, answers))
                .await?,
        ),
        DataRequest::Operate(scope, member, operation) => {
            operate(api, scope, member, operation).await.map(|()| DataResponse::Operate)?
        }
        DataRequest::Worker(pod, command) => {
            DataResponse::Worker(run_worker(api, pod, command).await?)
        }
    })
}

fn engine(scope: &DatabaseScope) -> Result<&'static dyn Backups, String> {
    driver(scope.engine)
        .info()
        .backups
        .ok_or_else(|| format!("tsinfra cannot back up {}", scope.engine.title()))
}

/// Runs a statement that is a command in a pod. It needs no login, and does not use the stack's `connect.url`.
async fn run_command(
    api: &ApiClient,
    scope: &DatabaseScope,
    pod: &str,
    statement: &Statement,
) -> Result<Answer, String> {
    let Request::Exec(command) = driver(scope.engine).request(statement) else {
        return Err(format!("`{}` is not a command", statement.text));
    };
    let members = transports(api, &DatabaseScope { url: None, ..scope.clone() })
        .await
        .map_err(|error| error.to_string())?;
    let Some(Transport::Pod { container, .. }) = members.iter().find(|member| member.name() == pod)
    else {
        return Err("the member is not ready".to_owned());
    };
    let container = container.as_deref().unwrap_or(command.container);
    (command.parse_response)(
        &run_argv(api, (&scope.namespace, pod), (container, &command.argv), "").await?,
    )
}

/// Logs in to the first of these members that responds.
async fn connect<'a>(
    (api, scope): (&'a ApiClient, &'a DatabaseScope),
    members: &'a [Transport],
    logins: &'a LoginCandidates<'a>,
) -> Result<Session<'a>, String> {
    let mut failures = Vec::new();
    for transport in members.iter().take(MEMBERS_MAX) {
        let open = async {
            let mut session =
                Session::new(transport.open(api, scope).await?, driver(scope.engine), logins);
            session.log_in().await.map(|_| session)
        };
        match timeout(MEMBER_TIMEOUT, open)
            .await
            .map_err(|_| timeout_error(MEMBER_TIMEOUT))
            .flatten()
        {
            Ok(session) => return Ok(session),
            Err(QueryError::AllMembers(why)) => return Err(why.message),
            Err(QueryError::Member(why)) => {
                failures.push((transport.name().to_owned(), why.message))
            }
        }
    }
    Err(if failures.is_empty() {
        "the member is not ready".to_owned()
    } else {
        summarize_errors(&failures)
    })
}

async fn send(session: &mut Session<'_>, statement: &Statement) -> Result<Answer, String> {
    let limit =
        if statement.mode == Mode::LongRunning { TRANSFER_TIMEOUT } else { STATEMENT_TIMEOUT };
    let (text, mut attempts) = (statement.redacted(), 1);
    loop {
        let answer = timeout(limit, session.send_redacted(statement, &text)).await;
        match answer.map_err(|_| format!("`{text}`: no response within {}s", limit.as_secs()))?? {
            Answer::Refused { code, message }
                if attempts < ATTEMPTS_MAX && session.engine.is_transient_error(code, &message) =>
            {
                attempts += 1
            }
            answer => return Ok(answer),
        }
        sleep(BUSY_PAUSE).await;
    }
}

/// Runs the queries that `evaluate` requests, until it has a result.
async fn read<T>(
    api: &ApiClient,
    scope: &DatabaseScope,
    evaluate: impl Fn(&dyn Backups, &Answers) -> QueryResult<T>,
) -> Result<T, String> {
    let (engine, mut answers) = (engine(scope)?, Answers::default());
    let mut next = evaluate(engine, &answers);
    if let Ok(result) = next {
        return Ok(result);
    }
    let (members, logins) = (
        transports(api, scope).await.map_err(|error| error.to_string())?,
        logins(api, scope).await?,
    );
    let mut session = connect((api, scope), &members, &logins).await?;
    loop {
        // Each round adds a response, and a read needs finitely many.
        for query in match next {
            Ok(result) => return Ok(result),
            Err(Unanswered::Failed(why)) => return Err(why),
            Err(Unanswered::Queries(queries)) => queries,
        } {
            let answer = send(&mut session, &query).await?;
            answers.0.insert(query, answer);
        }
        next = evaluate(engine, &answers);
    }
}

async fn operate(
    api: &ApiClient,
    scope: &DatabaseScope,
    member: &MemberHandle,
    operation: DataOperation<'_>,
) -> Result<(), String> {
    let (engine, logins) = (engine(scope)?, logins(api, scope).await?);
    let mut members = transports(api, scope).await.map_err(|error| error.to_string())?;
    members.retain(|transport| transport.name() == member.pod.name);
    let mut session = None;
    let mut pending =
        VecDeque::from(operation.instructions(engine, member.id, &password::generate()?));
    while let Some(instruction) = pending.pop_front() {
        match instruction {
            Instruction::Sql(statement) => {
                let session = match &mut session {
                    Some(session) => session,
                    none => none.insert(connect((api, scope), &members, &logins).await?),
                };
                if let rejection @ Answer::Refused { .. } = send(session, &statement).await? {
                    statement.check_accepted(rejection)?;
                }
            }
            Instruction::Script { text, arguments } => {
                // The database may close a connection that is idle during the script.
                session = None;
                let (_, login) = logins.in_order().first().copied().ok_or("no login")?;
                let argv = ["bash", "-c", LAUNCHER, "tsinfra"].map(str::to_owned).into();
                let words = [text].into_iter().chain(arguments.iter().map(String::as_str));
                let input: String = words.flat_map(|word| [word, "\0"]).collect();
                let (pod, container, directory) =
                    (&member.pod, member.container.as_str(), engine.staging_directory());
                let script = DetachedCommand {
                    pod,
                    container,
                    directory,
                    argv,
                    login: (&login.user, &login.password),
                    input: &input,
                };
                let output = script.run(api).await?;
                if output.exit_code != 0 {
                    let text =
                        if output.stderr.trim().is_empty() { output.stdout } else { output.stderr };
                    return Err(logins.redact_error(worker::cause(&text)));
                }
                if let DataOperation::Import(_, target) = operation {
                    let next = engine.after_import_script(target, &member.version, &output.stdout);
                    pending = next.into_iter().map(Instruction::Sql).chain(pending).collect();
                }
            }
        }
    }
    Ok(())
}

async fn run_worker(
    api: &ApiClient,
    pod: &ObjectKey,
    command: &WorkerCommand,
) -> Result<CommandOutput, String> {
    let ((arguments, input), container) = (command.arguments(), worker::CONTAINER);
    let argv: Vec<String> = ["sh", "-c", worker::SCRIPT, container]
        .map(str::to_owned)
        .into_iter()
        .chain(arguments)
        .collect();
    match command {
        WorkerCommand::Heartbeat => {
            detached::request(api, (pod, container), &argv, "", HEARTBEAT_TIMEOUT).await
        }
        _ => {
            DetachedCommand { pod, container, directory: "/tmp", argv, login: ("", ""), input }
                .run(api)
                .await
        }
    }
}
