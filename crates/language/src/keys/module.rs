//! The keys of `[inputs]`, `[module.NAME]` and `[outputs]`.

use super::key::{Key, ValueType, words};

pub(crate) const INPUTS: Key = Key::new(
    "inputs",
    ValueType::Named("INPUT", || INPUT.into()),
    "Declares an input variable. A stack gets the value from `--set`, an `--inputs` file or an \
     environment variable. A module gets the value from the stack or module that calls it.",
);

pub(crate) const MODULE: Key = Key::new(
    "module",
    ValueType::Named("NAME", || CALL.into()),
    "Calls a module: a reusable part of a stack that has its own directory and takes inputs.",
);

pub(super) const OUTPUTS: Key = Key::new(
    "outputs",
    ValueType::Pairs,
    "Declares the output values of a module. The caller reads the outputs as \
     `${module.NAME.outputs.KEY}`. An output can contain the address of one of the module's \
     clusters, as `${cluster.NAME.address}`.",
);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum InputType {
    Text,
    Integer,
    Bool,
    Quantity,
    Duration,
    List,
    Table,
}

pub(crate) const INPUT_TYPES: [(&str, InputType); 7] = [
    ("string", InputType::Text),
    ("integer", InputType::Integer),
    ("bool", InputType::Bool),
    ("quantity", InputType::Quantity),
    ("duration", InputType::Duration),
    ("list", InputType::List),
    ("table", InputType::Table),
];

const INPUT: [Key; 7] = [
    Key::new(
        "type",
        ValueType::Keyword(|| words(&INPUT_TYPES)),
        "The type of the input. A `quantity` is a value such as `200Gi`, and a `duration` is a \
         value such as `15m`.",
    )
    .required()
    .example("\"integer\"")
    .error_example("\"string\""),
    Key::new(
        "default",
        ValueType::Any,
        "The value to use if the input is not set. An input without a default is required. With \
         `{}`, an input of any type can stay unset, which omits the cluster key that uses it.",
    )
    .example("3"),
    Key::new(
        "min",
        ValueType::Any,
        "The minimum value of an `integer`, `quantity` or `duration` input.",
    )
    .example("3"),
    Key::new(
        "max",
        ValueType::Any,
        "The maximum value of an `integer`, `quantity` or `duration` input.",
    )
    .example("9"),
    Key::new(
        "pattern",
        ValueType::Text,
        "A regular expression that the entire value of a `string` input must match.",
    )
    .example("\"[a-z-]+\""),
    Key::new(
        "allowed",
        ValueType::List(&ValueType::Any),
        "The values that a `string` input accepts.",
    )
    .example("[\"small\", \"large\"]"),
    Key::new(
        "help",
        ValueType::Text,
        "A description of the input. tsinfra shows the description if the value is missing or \
         invalid.",
    )
    .example("\"the number of DataNodes\""),
];

const CALL: [Key; 3] = [
    Key::new(
        "source",
        ValueType::Text,
        "The location of the module: a directory that contains a `module.toml` (relative to this \
         file), `oci://REGISTRY/NAME:TAG`, or `git::URL//DIRECTORY?ref=TAG`.",
    )
    .required()
    .example("\"../modules/iotdb-ha\"")
    .if_missing(
        "`source = \"../modules/iotdb-ha\"`, the directory that contains the module's \
         `module.toml`",
    ),
    Key::new("inputs", ValueType::Pairs, "The values of the module's inputs.")
        .example("{ nodes = 5, tier = \"${storage.ssd}\" }"),
    Key::new(
        "for_each",
        ValueType::Any,
        "Creates one instance of the module for each item of a list, or for each key of a table.",
    )
    .example("[\"north\", \"south\"]"),
];
