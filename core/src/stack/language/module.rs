//! `[inputs]`, `[module.NAME]` and `[outputs]`: parts that are written once and used several times.

use super::{Key, Shape};

/// What a stack or module takes.
pub(super) const INPUTS: Key = Key::new(
    "inputs",
    Shape::Named("INPUT", || INPUT.into()),
    "Values that are given from outside: by `--set`, by files or variables, or by the stack that uses a module.",
);

/// The modules that are used.
pub(super) const MODULE: Key = Key::new(
    "module",
    Shape::Named("NAME", || CALL.into()),
    "A part that stands in a folder of its own, with inputs.",
);

/// What a module hands back.
pub(super) const OUTPUTS: Key =
    Key::new("outputs", Shape::Pairs, "Values that others take as `${module.NAME.outputs.KEY}`.");

/// One input.
pub(in crate::stack) const INPUT: [Key; 7] = [
    Key::new(
        "type",
        Shape::Word(|| vec!["string", "integer", "bool", "quantity", "duration", "list", "table"]),
        "What a value has to be: a `quantity` is written `200Gi`, a `duration` `15m`.",
    )
    .required()
    .example("\"integer\""),
    Key::new("default", Shape::Any, "The value where none is given. Without it one has to be.")
        .example("3"),
    Key::new("min", Shape::Any, "The least of a number, a quantity or a duration.").example("3"),
    Key::new("max", Shape::Any, "The most of it.").example("9"),
    Key::new(
        "pattern",
        Shape::Text,
        "A regular expression that the whole of a string has to match.",
    )
    .example("\"[a-z-]+\""),
    Key::new("allowed", Shape::List(&Shape::Any), "The strings there may be.")
        .example("[\"small\", \"large\"]"),
    Key::new("help", Shape::Text, "What is said to those who give a wrong value, or none.")
        .example("\"how many DataNodes\""),
];

/// One use of a module.
pub(in crate::stack) const CALL: [Key; 3] = [
    Key::new("source", Shape::Text, "The folder with its `module.toml`, from where this file is; or `oci://REGISTRY/NAME:TAG`, or `git::URL//FOLDER?ref=TAG`.")
        .required()
        .example("\"../modules/iotdb-ha\""),
    Key::new("inputs", Shape::Pairs, "Values for its inputs.")
        .example("{ nodes = 5, tier = \"${storage.ssd}\" }"),
    Key::new(
        "for_each",
        Shape::Any,
        "Uses the module for each of a list, or for each key of a table.",
    )
    .example("[\"north\", \"south\"]"),
];
