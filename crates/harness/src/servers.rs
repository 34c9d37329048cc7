//! Servers that some scenarios need. They are not part of an installation.

use std::net::Ipv4Addr;
use std::path::Path;

use nix::sys::signal::Signal;

/// Starts servers. `None`: the server is not installed.
pub trait Servers: std::fmt::Debug + Sync {
    fn has_kubernetes(&self) -> bool;
    fn has_store(&self) -> bool;
    /// The containers see the files at `mounts`.
    fn start_kubernetes(&self, mounts: &[String]) -> Option<Box<dyn KubernetesServer>>;
    /// The server listens at `host`, and writes the certificate of its authority to the folder `shared`.
    fn start_store(&self, host: Ipv4Addr, shared: &Path) -> Option<Box<dyn StoreServer>>;
}

/// A Kubernetes cluster. Dropping it ends it.
pub trait KubernetesServer: Send + Sync {
    /// Returns the address at which Pods reach this machine.
    fn host(&self) -> Ipv4Addr;
    /// Returns the `[[pool]]` for a coordinator.
    fn pool(&self, mounts: &[String]) -> String;
    fn signal(&self, program: &str, signal: Signal);
    fn kubectl(&self, arguments: &[&str]);
    /// Returns a line with the name of each Pod.
    fn pods(&self) -> String;
}

/// An S3 server. Dropping it ends it.
pub trait StoreServer: Send + Sync {
    /// Returns the keys of `[store]` for a coordinator.
    fn settings(&self) -> String;
    fn kill(&mut self);
    fn restart(&mut self);
}
