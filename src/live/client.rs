//! The API server client: kubeconfigs, credentials, TLS, retries and the request log.

pub(crate) mod retries;
pub(crate) mod outage;
pub(crate) mod builder;
pub(crate) mod connect;
pub(crate) mod redact;
pub(crate) mod credentials;
pub(crate) mod errors;
pub(crate) mod kubeconfig;
pub(crate) mod proxy;
pub(crate) mod request;
#[cfg(test)]
pub(crate) mod scripted;
pub(crate) mod trace;
pub(super) mod trust;
pub(crate) mod warning;
