//! The error responses of a simulated cluster, with the recorded codes and messages.

use crate::statement::Answer;

/// An error code as the REST API reports it: the low 16 bits of the server's code.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum TdengineError {
    NotSupported = 256,
    InvalidSetting = 281,
    DnodeExists = 816,
    NoDnode = 817,
    NoVgroup = 818,
    IsLeader = 819,
    OutOfDnodes = 820,
    NoUser = 849,
    DatabaseExists = 897,
    InvalidOptions = 898,
    NoDatabase = 904,
    MnodeExists = 928,
    NoMnode = 929,
    QnodeExists = 930,
    NoComputeRole = 931,
    /// This error and the next come from the source code of 3.3.6.6.
    SnodeExists = 932,
    NoSnode = 933,
    LastMnode = 936,
    TooManyMnodes = 937,
    InvalidEndpoint = 947,
    OfflineDnode = 950,
    InvalidReplica = 951,
    DnodeDropping = 953,
    VnodesExhausted = 954,
    NoTransaction = 977,
    NotKillable = 978,
    Conflict = 979,
    DnodeOffline = 1032,
    OnlyWhenOffline = 1046,
    DataLost = 1333,
    /// A vnode is offline. The error's code and message come from TDengine's source code, not from
    /// a recorded response.
    VnodeOffline = 1345,
    PasswordTooShort = 9745,
    InvalidPort = 9746,
}

impl TdengineError {
    fn message(self) -> &'static str {
        match self {
            Self::NotSupported => "Operation not supported",
            Self::InvalidSetting => "Invalid config option",
            Self::DnodeExists => "Dnode already exists",
            Self::NoDnode => "Dnode does not exist",
            Self::NoVgroup => "Vgroup does not exist or not in db",
            Self::IsLeader => "Cannot drop mnode which is leader",
            Self::OutOfDnodes => "Out of dnodes",
            Self::NoUser => "Invalid user",
            Self::DatabaseExists => "Database already exists",
            Self::InvalidOptions => "Invalid database options",
            Self::NoDatabase => "Database not exist",
            Self::MnodeExists => "Mnode already exists",
            Self::NoMnode => "Mnode not there",
            Self::QnodeExists => "Qnode already exists",
            Self::NoComputeRole => "Qnode not there",
            Self::SnodeExists => "Snode can only be created 1",
            Self::NoSnode => "Snode not there",
            Self::LastMnode => "The replica of mnode cannot less than 1",
            Self::TooManyMnodes => "The replica of mnode cannot exceed 3",
            Self::InvalidEndpoint => "Invalid dnode end point",
            Self::OfflineDnode => "Offline dnode exists",
            Self::InvalidReplica => "Invalid vgroup replica",
            Self::DnodeDropping => "Dnode in dropping status",
            Self::VnodesExhausted => "Vnodes exhausted",
            Self::NoTransaction => "Transaction not exists",
            Self::NotKillable => "The transaction is not able to be killed",
            Self::Conflict => "Conflict transaction not completed",
            Self::DnodeOffline => "Dnode is offline",
            Self::OnlyWhenOffline => "Please use this command when the dnode is offline",
            Self::DataLost => {
                "Single replica vnode data will lost permanently after this operation, if you make \
                 sure this, please use drop dnode <id> unsafe to execute"
            }
            Self::VnodeOffline => "Vnode is offline",
            Self::PasswordTooShort => "Password too short or empty",
            Self::InvalidPort => {
                "Port should be an integer that is less than 65535 and greater than 0"
            }
        }
    }
}

impl From<TdengineError> for Answer {
    fn from(error: TdengineError) -> Self {
        refused(error as i64, error.message())
    }
}

fn refused(code: i64, message: impl Into<String>) -> Answer {
    Answer::Refused { code, message: message.into() }
}

/// Returns a syntax error at `rest`. Valid statements that are not simulated also get this error.
pub(super) fn syntax_error(rest: &str) -> Answer {
    if rest.is_empty() {
        return refused(9729, "Incomplete SQL statement");
    }
    refused(9728, format!("syntax error near \"{}\"", rest.to_lowercase()))
}

pub(super) fn out_of_range(replicas: i64) -> Answer {
    refused(9753, format!("Invalid option replications: {replicas}, valid range: [1, 3]"))
}
