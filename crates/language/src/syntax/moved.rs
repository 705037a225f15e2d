//! Parses `[[moved]]` entries, which rename resources.

use tsinfra_model::stack::addresses::{ResourceAddress, parse_module_address};
use tsinfra_model::stack::moves::{ModuleMove, ResourceMove};

use crate::diagnostics::quoted;
use crate::findings::ErrorLog;
use crate::keys;
use crate::reader::{TomlTable, Value};

const ADDRESS_HELP: &str = "use `cluster.NAME`, `cluster.NAME.pool.POOL`, `storage.TIER` or `module.NAME`, without brackets. Inside a \
     module, an address starts with `module.NAME.`";

/// Reads all entries. An invalid entry becomes a placeholder, so that indexes still match the file.
pub(super) fn read(
    entries: &Value<'_>,
    findings: &mut ErrorLog,
) -> (Vec<ResourceMove>, Vec<ModuleMove>) {
    let (mut resources, mut modules) = (Vec::new(), Vec::new());
    for (index, entry) in entries.list(findings).iter().enumerate() {
        let table = TomlTable::from_value(entry, &keys::MOVE, findings);
        let mut read = |key, example: &str| {
            let value = table.as_ref()?.require(key, example, findings)?;
            let text = value.text(findings)?;
            Some((parse_module_address(&text), text, value))
        };
        match [read("from", "`from = \"cluster.OLD\"`"), read("to", "`to = \"cluster.NEW\"`")] {
            [Some((Some(from), ..)), Some((Some(to), ..))] => {
                modules.push(ModuleMove { index, from, to })
            }
            both => {
                let [from, to] = both.map(|it| {
                    let address = it.and_then(|(_, text, value)| resource(&text, &value, findings));
                    address.unwrap_or_else(|| ResourceAddress::tier(""))
                });
                resources.push(ResourceMove { from, to });
            }
        }
    }
    (resources, modules)
}

fn resource(text: &str, value: &Value<'_>, findings: &mut ErrorLog) -> Option<ResourceAddress> {
    let address = text.parse::<ResourceAddress>();
    if parse_module_address(text).is_some() {
        let message = format!("{} is a module, but the other address is not", quoted(text));
        value.report_invalid(message, "a module", "use two modules in `from` and `to`", findings);
    } else if let Err(reason) = &address {
        let message = format!("invalid address {}: {reason}", quoted(text));
        value.report_invalid(message, "invalid value", ADDRESS_HELP, findings);
    }
    address.ok()
}
