//! One suite for each kind of store. Two machines use the store, and each must see what the other one has done.
//!
//! | behavior | of | runs on |
//! |---|---|---|
//! | Times have whole seconds. | Amazon, Azure | SeaweedFS, Azurite |
//! | Listings have milliseconds, but headers have none. | MinIO, Ceph, Google | MinIO |
//! | A conditional write fails with 409 beside another request. A write that fails with 500 may have happened. | Amazon | [`proxy::amazon`] |
//! | An object takes one write a second. A missing one cannot be deleted. | Google | [`proxy::google`] |
//! | A client remembers names, also missing ones. A deleted file stays under another name while it is open. A deleted folder gives errors. | NFS | Linux |
//!
//! * [`checks`]: the suite. [`kills`]: the collector ends after each of its requests.
//! * Each store also gets the [referee for deletion](crate::races).

mod checks;
mod kills;
mod proxy;

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;

use meson_artifacts::{BlobStore, StoreConfig, Stores};
use meson_tests::azurite::Azurite;
use meson_tests::minio::Minio;
use meson_tests::nfs;
use meson_tests::s3::S3;

use crate::races::race;

/// One place for stores, as each of two machines names it.
struct Place([StoreConfig; 2]);

impl Place {
    fn folders(folders: [PathBuf; 2]) -> Self {
        Self(folders.map(|it| StoreConfig::new(format!("file://{}", it.display()))))
    }

    fn bucket(url: &str, options: &[(&str, String)]) -> Self {
        let mut config = StoreConfig::new(url);
        for (name, value) in options {
            config = config.option(*name, value);
        }
        Self([config.clone(), config])
    }

    fn minio(address: SocketAddr) -> Self {
        Self::bucket("s3://meson", &Minio::options(address))
    }

    async fn google(server: &Minio) -> Self {
        let address = proxy::google(server.address).await;
        let options = [
            ("base_url", format!("http://{address}")),
            ("bearer_token", "made-up".to_owned()),
            ("allow_http", "true".to_owned()),
        ];
        Self::bucket("gs://meson/google", &options)
    }

    async fn amazon(server: &Minio) -> Self {
        let address = proxy::amazon(server.address).await;
        Self::bucket("s3://meson/amazon", &Minio::options(address))
    }

    fn config(&self, machine: usize, name: &str) -> StoreConfig {
        let mut config = self.0[machine].clone();
        config.url += &format!("/{name}");
        config
    }

    /// Opens the store with this name on both machines.
    fn open(&self, name: &str) -> [BlobStore; 2] {
        [0, 1].map(|machine| BlobStore::open(&self.config(machine, name)).unwrap())
    }

    async fn race(&self) {
        let open = |machine| {
            let regional = ["eu", "us"].map(|it| (it.to_owned(), self.config(machine, it)));
            Stores::open(&regional[0].1.clone(), &BTreeMap::from(regional), "eu").unwrap()
        };
        race([0, 1].map(open), 80, 4).await;
    }
}

#[tokio::test]
async fn folder_conforms() {
    let folder = tempfile::tempdir().unwrap();
    checks::all(&Place::folders([(); 2].map(|()| folder.path().into()))).await;
}

#[tokio::test]
async fn nfs_conforms() {
    let Some(mounts) = nfs::mounts() else { return };
    checks::all(&Place::folders(mounts)).await;
}

#[tokio::test]
async fn buckets_with_milliseconds_conform() {
    let Some(server) = Minio::start() else { return };
    let minio = Place::minio(server.address);
    let (amazon, google) = (Place::amazon(&server).await, Place::google(&server).await);
    futures::future::join_all([&minio, &amazon, &google].map(checks::all)).await;
}

#[tokio::test]
async fn buckets_with_seconds_conform() {
    let (Some(s3), Some(azure)) = (S3::start(), Azurite::start(Ipv4Addr::LOCALHOST)) else {
        return;
    };
    let s3 = Place::bucket("s3://meson", &s3.options());
    let azure = Place::bucket("az://meson", &azure.options());
    futures::future::join_all([&s3, &azure].map(checks::all)).await;
}

#[tokio::test]
async fn no_file_is_lost_on_minio() {
    let Some(server) = Minio::start() else { return };
    Place::minio(server.address).race().await;
}

#[tokio::test]
async fn no_file_is_lost_on_nfs() {
    let Some(mounts) = nfs::mounts() else { return };
    Place::folders(mounts).race().await;
}

#[tokio::test]
async fn no_file_is_lost_on_other_buckets() {
    let azure = Azurite::start(Ipv4Addr::LOCALHOST);
    let (Some(minio), Some(s3), Some(azure)) = (Minio::start(), S3::start(), azure) else {
        return;
    };
    for place in [
        Place::bucket("s3://meson", &s3.options()),
        Place::bucket("az://meson", &azure.options()),
        Place::amazon(&minio).await,
        Place::google(&minio).await,
    ] {
        place.race().await;
    }
}
