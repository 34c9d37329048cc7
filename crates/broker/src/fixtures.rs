//! Values that the tests of several modules use.

use meson_core::ids::TaskId;
use meson_core::matching::Shape;
use meson_core::resources::{MilliCpus, Resources};
use meson_core::units::Bytes;

pub(crate) fn resources(cpus: u64, mib: u64) -> Resources {
    Resources {
        cpus: MilliCpus(cpus * 1000),
        mem: Bytes::from_mib(mib),
        ..Resources::ZERO
    }
}

pub(crate) fn task(n: u32) -> TaskId {
    format!("run-1.step.{n}.1").parse().unwrap()
}

pub(crate) fn shape(cpus: u64) -> Shape {
    Shape {
        resources: resources(cpus, 64),
        ..Shape::default()
    }
}
