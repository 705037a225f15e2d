//! Parses the statements that change a simulated cluster.

use super::cluster::{KEEP_DAYS, WalOptions};
use super::dnodes::PORT;
use super::errors::{TdengineError, out_of_range, syntax_error};
use crate::engine::database_option::OptionValues;
use crate::statement::Answer;
use crate::tdengine::options::OPTIONS;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum TdengineChange {
    CreateDnode(String),
    DropDnode(i64, DropMode),
    CreateMnode(i64),
    DropMnode(i64),
    CreateQnode(i64),
    DropQnode(i64),
    CreateSnode(i64),
    DropSnode(i64),
    /// Moves a vgroup to exactly these dnodes.
    Redistribute(i64, Vec<i64>),
    Balance,
    /// Splits a vgroup in two (enterprise edition only).
    Split(i64),
    CreateDatabase {
        name: String,
        /// Whether the statement has `IF NOT EXISTS`.
        is_conditional: bool,
        vgroups: u32,
        replicas: u32,
        keep_days: u32,
        wal: WalOptions,
        options: OptionValues,
    },
    DropDatabase {
        name: String,
        /// Whether the statement has `IF EXISTS`.
        is_conditional: bool,
    },
    /// Sets the replica count of a database.
    AlterDatabase(String, u32),
    /// Sets the retention of a database, in days.
    Retention(String, u32),
    /// Deletes the expired files of a database.
    Trim(String),
    /// Sets the write-ahead log options of a database.
    Wal(String, WalOptions),
    /// Sets an option of a database to a value.
    Option(String, (String, String)),
    Setting(String, String),
    KillTransaction(i64),
    /// Sets a user's password.
    Password(String, String),
    /// A statement that the community edition accepts but ignores.
    Ignored,
    /// A statement that the community edition refuses.
    Unsupported,
}

/// The mode of `DROP DNODE`, which determines what happens to the dnode's data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum DropMode {
    /// The data is moved from the dnode, which must be running.
    Drain,
    /// The dnode's data is restored from the replicas on other dnodes.
    Force,
    /// The dnode's data is restored from other replicas. A vgroup that has no other replica loses
    /// its data.
    Unsafe,
}

/// Parses a statement that requests a change.
///
/// # Errors
/// The server's error response for a syntax error or an out-of-range value.
pub(super) fn parse(text: &str) -> Result<TdengineChange, Answer> {
    let mut tokens = Tokens { rest: text.trim() };
    let change = change(&mut tokens)?;
    if tokens.rest.is_empty() { Ok(change) } else { Err(syntax_error(tokens.rest)) }
}

fn change(tokens: &mut Tokens) -> Result<TdengineChange, Answer> {
    const FIRST_KEYWORDS: [&str; 11] = [
        "CREATE",
        "DROP",
        "ALTER",
        "REDISTRIBUTE",
        "BALANCE",
        "SPLIT",
        "RESTORE",
        "COMPACT",
        "SSMIGRATE",
        "KILL",
        "TRIM",
    ];
    match tokens.one_of(&FIRST_KEYWORDS)? {
        "CREATE" => parse_create(tokens),
        "DROP" => parse_drop(tokens),
        "ALTER" if tokens.accept("USER") => {
            let user = tokens.name()?;
            if tokens.accept("ENABLE") {
                return tokens.expect(&["1"]).map(|()| TdengineChange::Ignored);
            }
            tokens.expect(&["PASS"])?;
            let quoted = tokens.take()?;
            let password = quoted.strip_prefix('\'').and_then(|rest| rest.strip_suffix('\''));
            let password = password.ok_or_else(|| syntax_error(quoted))?;
            Ok(TdengineChange::Password(user, password.to_owned()))
        }
        "ALTER" if tokens.accept("ALL") => {
            tokens.expect(&["DNODES"])?;
            let name = tokens.take()?.trim_matches('\'').to_owned();
            Ok(TdengineChange::Setting(name, tokens.take()?.trim_matches('\'').to_owned()))
        }
        "ALTER" => {
            tokens.expect(&["DATABASE"])?;
            let name = tokens.name()?;
            if let Some(option) = tokens.option(true)? {
                return Ok(TdengineChange::Option(name, option));
            }
            match tokens.one_of(&["REPLICA", "KEEP", "WAL_LEVEL"])? {
                "WAL_LEVEL" => Ok(TdengineChange::Wal(name, tokens.wal()?)),
                "KEEP" => Ok(TdengineChange::Retention(name, tokens.days()?)),
                _ => Ok(TdengineChange::AlterDatabase(name, tokens.replicas()?)),
            }
        }
        "REDISTRIBUTE" => {
            tokens.expect(&["VGROUP"])?;
            let vgroup = tokens.number()?;
            tokens.expect(&["DNODE"])?;
            let mut dnodes = vec![tokens.number()?];
            while dnodes.len() < 3 && tokens.accept("DNODE") {
                dnodes.push(tokens.number()?);
            }
            Ok(TdengineChange::Redistribute(vgroup, dnodes))
        }
        "BALANCE" => {
            tokens.expect(&["VGROUP"])?;
            if !tokens.accept("LEADER") {
                return Ok(TdengineChange::Balance);
            }
            if tokens.accept("ON") || tokens.accept("DATABASE") {
                tokens.take()?;
            }
            Ok(TdengineChange::Ignored)
        }
        "SPLIT" => {
            tokens.expect(&["VGROUP"])?;
            let vgroup = tokens.number()?;
            tokens.accept("FORCE");
            Ok(TdengineChange::Split(vgroup))
        }
        "RESTORE" => {
            if tokens.one_of(&["DNODE", "MNODE", "VNODE", "QNODE"])? != "DNODE" {
                tokens.expect(&["ON", "DNODE"])?;
            }
            tokens.number()?;
            Ok(TdengineChange::Ignored)
        }
        "TRIM" => {
            tokens.expect(&["DATABASE"])?;
            Ok(TdengineChange::Trim(tokens.name()?))
        }
        "KILL" => {
            tokens.expect(&["TRANSACTION"])?;
            Ok(TdengineChange::KillTransaction(tokens.number()?))
        }
        _ => {
            tokens.expect(&["DATABASE"])?;
            tokens.name()?;
            Ok(TdengineChange::Unsupported)
        }
    }
}

fn parse_create(tokens: &mut Tokens) -> Result<TdengineChange, Answer> {
    match tokens.one_of(&["DNODE", "MNODE", "QNODE", "SNODE", "DATABASE"])? {
        "DNODE" => Ok(TdengineChange::CreateDnode(tokens.endpoint()?)),
        "DATABASE" => {
            let is_conditional = tokens.accept("IF");
            if is_conditional {
                tokens.expect(&["NOT", "EXISTS"])?;
            }
            let name = tokens.name()?;
            let (mut vgroups, mut replicas, mut keep_days) = (2, 1, KEEP_DAYS);
            let (mut wal, mut options) = (WalOptions::default(), OptionValues::new());
            loop {
                if tokens.accept("VGROUPS") {
                    vgroups = tokens.number()?.try_into().unwrap_or(0);
                } else if tokens.accept("REPLICA") {
                    replicas = tokens.replicas()?;
                } else if tokens.accept("KEEP") {
                    keep_days = tokens.days()?;
                } else if tokens.accept("WAL_LEVEL") {
                    wal = tokens.wal()?;
                } else if let Some((option, value)) = tokens.option(false)? {
                    options.insert(option, value);
                } else if tokens.accept("DNODES") {
                    tokens.take()?;
                    return Ok(TdengineChange::Unsupported);
                } else {
                    return Ok(TdengineChange::CreateDatabase {
                        name,
                        is_conditional,
                        vgroups,
                        replicas,
                        keep_days,
                        wal,
                        options,
                    });
                }
            }
        }
        kind => {
            tokens.expect(&["ON", "DNODE"])?;
            let id = tokens.number()?;
            Ok(match kind {
                "MNODE" => TdengineChange::CreateMnode(id),
                "SNODE" => TdengineChange::CreateSnode(id),
                _ => TdengineChange::CreateQnode(id),
            })
        }
    }
}

fn parse_drop(tokens: &mut Tokens) -> Result<TdengineChange, Answer> {
    match tokens.one_of(&["DNODE", "MNODE", "QNODE", "SNODE", "DATABASE"])? {
        "DNODE" => {
            // An endpoint also parses, but never matches a dnode (recorded).
            let id = tokens.take()?.parse().unwrap_or(-1);
            let mode = if tokens.accept("FORCE") {
                DropMode::Force
            } else if tokens.accept("UNSAFE") {
                DropMode::Unsafe
            } else {
                DropMode::Drain
            };
            Ok(TdengineChange::DropDnode(id, mode))
        }
        "DATABASE" => {
            let is_conditional = tokens.accept("IF");
            if is_conditional {
                tokens.expect(&["EXISTS"])?;
            }
            Ok(TdengineChange::DropDatabase { name: tokens.name()?, is_conditional })
        }
        kind => {
            tokens.expect(&["ON", "DNODE"])?;
            let id = tokens.number()?;
            Ok(match kind {
                "MNODE" => TdengineChange::DropMnode(id),
                "SNODE" => TdengineChange::DropSnode(id),
                _ => TdengineChange::DropQnode(id),
            })
        }
    }
}

struct Tokens<'a> {
    rest: &'a str,
}

impl<'a> Tokens<'a> {
    /// Returns the next token and the remaining text. A quoted token may contain spaces.
    fn split(&self) -> (&'a str, &'a str) {
        let quote = self.rest.chars().next().filter(|first| ['"', '\'', '`'].contains(first));
        let inner = quote.and_then(|quote| self.rest.get(1..)?.find(quote));
        let end = match inner {
            Some(end) => end + 2,
            None => self.rest.find(char::is_whitespace).unwrap_or(self.rest.len()),
        };
        let (word, rest) = self.rest.split_at(end);
        (word, rest.trim_start())
    }

    fn take(&mut self) -> Result<&'a str, Answer> {
        let (word, rest) = self.split();
        if word.is_empty() {
            return Err(syntax_error(""));
        }
        self.rest = rest;
        Ok(word)
    }

    fn accept(&mut self, wanted: &str) -> bool {
        let (word, rest) = self.split();
        let is_next = word.eq_ignore_ascii_case(wanted);
        if is_next {
            self.rest = rest;
        }
        is_next
    }

    fn expect(&mut self, wanted: &[&str]) -> Result<(), Answer> {
        let all = wanted.iter().all(|word| self.accept(word));
        if all { Ok(()) } else { Err(syntax_error(self.rest)) }
    }

    fn one_of<'w>(&mut self, wanted: &[&'w str]) -> Result<&'w str, Answer> {
        let found = wanted.iter().find(|word| self.accept(word));
        found.copied().ok_or_else(|| syntax_error(self.rest))
    }

    fn number(&mut self) -> Result<i64, Answer> {
        let here = self.rest;
        self.take()?.parse().map_err(|_| syntax_error(here))
    }

    fn name(&mut self) -> Result<String, Answer> {
        Ok(self.take()?.trim_matches('`').to_lowercase())
    }

    /// Parses a duration in days, such as `3650d`.
    fn days(&mut self) -> Result<u32, Answer> {
        let here = self.rest;
        let days = self.take()?.strip_suffix(['d', 'D']).and_then(|days| days.parse().ok());
        days.ok_or_else(|| syntax_error(here))
    }

    /// Parses a database option and its value, if one is next. The grammar of `ALTER DATABASE` has
    /// only the alterable options.
    fn option(&mut self, is_alter: bool) -> Result<Option<(String, String)>, Answer> {
        let mut allowed = OPTIONS.iter().filter(|option| option.is_alterable || !is_alter);
        let Some(option) = allowed.find(|option| self.accept(option.name)) else { return Ok(None) };
        let value = option.kind.parse(self.take()?.trim_matches('\''));
        Ok(Some((option.name.to_owned(), value.map_err(|_| TdengineError::InvalidOptions)?)))
    }

    /// Parses the options after `WAL_LEVEL`.
    fn wal(&mut self) -> Result<WalOptions, Answer> {
        let level = self.number()?;
        self.expect(&["WAL_FSYNC_PERIOD"])?;
        Ok(WalOptions { level, fsync_period_ms: self.number()? })
    }

    fn replicas(&mut self) -> Result<u32, Answer> {
        let wanted = self.number()?;
        match u32::try_from(wanted) {
            Ok(replicas @ (1 | 3)) => Ok(replicas),
            // Two replicas parse, but need an arbitrator, which the community edition lacks.
            Ok(2) => Ok(2),
            _ => Err(out_of_range(wanted)),
        }
    }

    /// Parses an endpoint into `host:port`. The port may be omitted, or follow in a `PORT` clause.
    fn endpoint(&mut self) -> Result<String, Answer> {
        let here = self.rest;
        let word = self.take()?;
        let inner = word.trim_matches(['"', '\'']);
        if inner.len() == word.len() {
            // An unquoted name ends before its first hyphen or dot (recorded).
            let end = here.find(|letter: char| !letter.is_alphanumeric() && letter != '_');
            return Err(syntax_error(here.get(end.unwrap_or(here.len())..).unwrap_or_default()));
        }
        let port = if self.accept("PORT") { Some(self.take()?) } else { None };
        let (host, port) = match (inner.rsplit_once(':'), port) {
            (_, Some(port)) => (inner, port),
            (Some((host, port)), None) => (host, port),
            (None, None) => (inner, PORT),
        };
        if host.is_empty() {
            return Err(TdengineError::InvalidEndpoint.into());
        }
        match port.parse::<u16>() {
            Ok(1..) => Ok(format!("{host}:{port}")),
            _ => Err(TdengineError::InvalidPort.into()),
        }
    }
}
