//! The password of `root` in a simulated IoTDB cluster. The REST service's login cache is not
//! simulated.

use serde::{Deserialize, Serialize};

use super::IotdbSim;
use super::errors::refused;
use crate::iotdb::rest::password;
use crate::statement::Answer;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum RootPassword {
    /// Whichever password the stack declares: the cluster was copied from a real one, or stored by
    /// an older tsinfra.
    #[default]
    Declared,
    VendorDefault,
    Set(String),
}

impl IotdbSim {
    /// Runs `ALTER USER root SET PASSWORD 'TEXT'`.
    pub(super) fn set_password(&mut self, statement: &str) -> Answer {
        let quoted = statement.split_once('\'').and_then(|(_, rest)| rest.strip_suffix('\''));
        let new = quoted.unwrap_or_default().replace("''", "'");
        if password::check(&new).is_err() {
            return refused(303, format!("password {new} is illegal"));
        }
        self.password = RootPassword::Set(new);
        Answer::Accepted
    }
}
