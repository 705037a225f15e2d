//! What a server's answers are read into, without a server: the door for whoever tests the reading.

use db_engine::cluster::EngineKind;
use serde_json::Value;

use crate::live::errors::{self, Asked, Trouble};
use crate::live::listing::{Listed, live_object};
use crate::live::ownership::{Keep, settled};
use crate::live::{database, reasons, warning, write};
use crate::object::{Kind, ObjectKey};
use crate::observed::{EventNote, LiveObject};

/// An object under its name, from what a GET answers.
pub fn object(kind: Kind, value: Value) -> (ObjectKey, LiveObject) {
    live_object(kind, value)
}

/// The same from the text of one item of a list or a watch, which is read another way; `None`: it is no object.
pub fn item(kind: Kind, text: &[u8]) -> Option<(ObjectKey, LiveObject)> {
    let items = vec![serde_json::from_slice(text).ok()?];
    Listed { items, version: String::new() }.into_live(kind).pop()
}

/// The newest warnings, from the items of a list of events.
pub fn events(items: Vec<Value>) -> Vec<EventNote> {
    reasons::newest(items)
}

/// A refusal in words, with what to ask an administrator for.
pub fn refusal(code: u16, body: &Value) -> String {
    let ask = Asked { verb: "get", resource: "pods", group: "", namespace: Some("tsdb") };
    Trouble::Failed(errors::refusal(code, body)).explain(&ask)
}

/// What a `Warning` header says.
pub fn warnings(header: &[u8]) -> Vec<String> {
    warning::texts(header)
}

/// The fields that a refusal says belong to others: manager and path.
pub fn conflicts(code: u16, body: &Value) -> Option<Vec<(String, String)>> {
    write::conflicts(&errors::refusal(code, body))
}

/// A field's path as this program writes it, from one as the server does.
pub fn path(text: &str) -> String {
    write::our_path(text)
}

/// `managedFields` after our creation has become our apply; `None`: nothing is to be done.
pub fn ownership(managed: &Value, manifest: &Value) -> Option<Value> {
    settled(managed, Keep::Manifest(manifest))
}

/// Why a Secret gives no login; `None`: it does.
pub fn no_login(secret: &Value, engine: EngineKind) -> Option<String> {
    database::login::read_logins(secret, engine).err()
}
