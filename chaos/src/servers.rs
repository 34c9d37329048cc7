//! Gives the harness the servers that `cargo xtask` installs.

use std::net::Ipv4Addr;
use std::path::Path;

use meson_harness::servers::{KubernetesServer, Servers, StoreServer};
use meson_tests::{kubernetes::Kubernetes, s3::S3};
use nix::sys::signal::Signal;

#[derive(Debug)]
pub struct Installed;

struct Running<T>(T);

impl Servers for Installed {
    fn has_kubernetes(&self) -> bool {
        Kubernetes::programs().is_some()
    }

    fn has_store(&self) -> bool {
        std::env::var_os("MESON_SEAWEEDFS").is_some()
    }

    fn start_kubernetes(&self, mounts: &[String]) -> Option<Box<dyn KubernetesServer>> {
        Some(Box::new(Running(Kubernetes::start_with(mounts)?)))
    }

    fn start_store(&self, host: Ipv4Addr, shared: &Path) -> Option<Box<dyn StoreServer>> {
        Some(Box::new(Running(S3::start_at(host, shared)?)))
    }
}

impl KubernetesServer for Running<Kubernetes> {
    fn host(&self) -> Ipv4Addr {
        self.0.host_address()
    }

    fn pool(&self, mounts: &[String]) -> String {
        self.0.pool("default", "default", "admin") + &Kubernetes::path(mounts)
    }

    fn signal(&self, program: &str, signal: Signal) {
        self.0.signal(program, signal);
    }

    fn kubectl(&self, arguments: &[&str]) {
        self.0.kubectl(arguments);
    }

    fn pods(&self) -> String {
        String::from_utf8_lossy(&self.0.try_kubectl(&["get", "pods", "-o", "name"]).stdout)
            .into_owned()
    }
}

impl StoreServer for Running<S3> {
    fn settings(&self) -> String {
        self.0.https_store()
    }

    fn kill(&mut self) {
        self.0.kill();
    }

    fn restart(&mut self) {
        self.0.restart();
    }
}
