//! Parses `[[moved]]` entries, which rename resources.

use tsinfra_model::stack::addresses::{ResourceAddress, parse_module_address};
use tsinfra_model::stack::moves::{ModuleMove, ResourceMove};

use crate::diagnostics::quoted;
use crate::reader::Value;

const ADDRESS_HELP: &str = "use `cluster.NAME`, `cluster.NAME.pool.POOL`, `storage.TIER` or \
                            `module.NAME`, without brackets. Inside a module, an address starts \
                            with `module.NAME.`";

/// Reads all entries. An invalid entry becomes a placeholder, so that indexes still match the file.
pub(super) fn read(entries: &Value<'_>) -> (Vec<ResourceMove>, Vec<ModuleMove>) {
    let (mut resources, mut modules) = (Vec::new(), Vec::new());
    for (index, entry) in entries.list().iter().enumerate() {
        let table = entry.table_or_empty();
        let ends =
            ["from", "to"].map(|key| table.get(key).and_then(|value| Some((value.text()?, value))));
        match ends
            .each_ref()
            .map(|end| end.as_ref().and_then(|(text, _)| parse_module_address(text)))
        {
            [Some(from), Some(to)] => modules.push(ModuleMove { index, from, to }),
            _ => {
                let [from, to] = ends.map(|end| {
                    let address = end.and_then(|(text, value)| resource(&text, &value));
                    address.unwrap_or_else(|| ResourceAddress::tier(""))
                });
                resources.push(ResourceMove { from, to });
            }
        }
    }
    (resources, modules)
}

fn resource(text: &str, value: &Value<'_>) -> Option<ResourceAddress> {
    let address = text.parse::<ResourceAddress>();
    if parse_module_address(text).is_some() {
        let message = format!("{} is a module, but the other address is not", quoted(text));
        value.report_invalid(message, "a module", "use two modules in `from` and `to`");
    } else if let Err(reason) = &address {
        let message = format!("invalid address {}: {reason}", quoted(text));
        value.report_invalid(message, "invalid value", ADDRESS_HELP);
    }
    address.ok()
}
