//! The keys of `[cluster.NAME.user.USER]`.

use super::key::{Key, ValueType};

pub(super) const USERS: Key = Key::new(
    "user",
    ValueType::Named("USER", || USER.into()),
    "Declares a database user for an application. tsinfra creates the user, and revokes every \
     privilege that the stack does not declare. Removing the table drops the user, and requires \
     `--consent`. tsinfra never changes an undeclared user.",
);

const USER: [Key; 3] = [
    Key::new(
        "credentials",
        ValueType::Table(|| CREDENTIALS.into()),
        "Names the Secret with the user's credentials. To rotate them, change the Secret and \
         apply. No member restarts.",
    )
    .required()
    .example("{ secret = \"ingest-login\", generate = true }"),
    Key::new(
        "read",
        ValueType::List(&ValueType::Text),
        "The databases that the user can query. TDengine accepts this key only with the enterprise \
         edition.",
    )
    .default("none")
    .example("[\"archive\"]"),
    Key::new(
        "write",
        ValueType::List(&ValueType::Text),
        "The databases in which the user can query, insert and delete rows, and create tables. \
         TDengine accepts this key only with the enterprise edition.",
    )
    .default("none")
    .example("[\"meters\"]"),
];

const CREDENTIALS: [Key; 3] = [
    Key::new("secret", ValueType::Text, "The name of a Secret with the key `password`.")
        .required()
        .example("\"ingest-login\"")
        .if_missing(
            "`secret = \"NAME\"`, the name of a Secret with the key `password`. Never put the \
             password in the stack itself",
        ),
    Key::new(
        "generate",
        ValueType::Bool,
        "If `true`, tsinfra creates the Secret with the keys `user`, `password`, `host` and \
         `port`, unless the Secret exists. tsinfra deletes the Secret with the user, or with the \
         cluster's data.",
    )
    .default("`false`")
    .example("true"),
    super::patch::SECRET,
];
