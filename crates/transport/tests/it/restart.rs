//! Restarts after a kill. Peers must reach the new process without waiting for the idle timeout,
//! which is an hour here.

use std::net::SocketAddr;
use std::time::Duration;

use meson_transport::{CallError, Identity, Members, MeshOptions, PeerId};
use tokio::runtime::Runtime;

use crate::support::*;

/// A node with a runtime of its own, so that it can be killed.
struct Process {
    runtime: Runtime,
    node: Node,
}

impl Process {
    fn start(
        identity: Identity,
        listen: SocketAddr,
        adjust: impl FnOnce(&mut MeshOptions),
    ) -> Self {
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .enable_all()
            .build()
            .unwrap();
        let node = {
            let _inside = runtime.enter();
            node_with(identity, listen, |options| {
                long_idle_timeout(options);
                adjust(options);
            })
        };
        Self { runtime, node }
    }

    /// Ends the node without closing its connections, and waits until its port is free.
    async fn kill(self) {
        let address = self.node.address();
        let Self { runtime, node } = self;
        drop(node);
        runtime.shutdown_background();
        until("the port is free", || {
            std::net::UdpSocket::bind(address).is_ok()
        })
        .await;
    }
}

/// Sets an idle timeout that no test reaches.
fn long_idle_timeout(options: &mut MeshOptions) {
    options.timing.idle_timeout = Duration::from_secs(3600);
}

/// Calls node 2 until it answers. Calls to its old process may be interrupted.
async fn answers_again(one: &Node) {
    loop {
        match ask(one, 2, WHO).await {
            Ok(answer) => return assert_eq!(answer, "1"),
            Err(CallError::Interrupted { .. }) => {}
            Err(other) => panic!("{other}"),
        }
    }
}

fn node_without_timeout(identity: Identity) -> Node {
    node_with(identity, any_port(), long_idle_timeout)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn the_handshake_reveals_a_restart_with_a_new_key() {
    let ca = TestCa::new("test");
    let one = node_without_timeout(ca.identity(1));
    let first = Process::start(ca.identity(2), any_port(), |_| {});
    let address = first.node.address();
    connect_all(&[&one, &first.node]);
    ask(&one, 2, ECHO).await.unwrap();
    let hanging = hanging_call(&one, 2);
    first.node.handler.began.notified().await;
    first.kill().await;

    let second = Process::start(ca.identity(2), address, |options| {
        options.members = member(1, one.address());
    });
    answers_again(&one).await;
    let error = hanging.await.unwrap().unwrap_err();
    assert!(matches!(error, CallError::Interrupted { .. }), "{error}");
    second.kill().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_stateless_reset_reveals_a_restart_with_the_same_key() {
    let ca = TestCa::new("test");
    let one = node_without_timeout(ca.identity(1));
    let identity = ca.identity(2);
    // Node 2 has a wrong address of node 1, so only node 1 can connect.
    let silent = std::net::UdpSocket::bind(any_port()).unwrap();
    let wrong_address = |options: &mut MeshOptions| {
        let nowhere = silent.local_addr().unwrap();
        options.members = member(1, nowhere);
    };
    let first = Process::start(identity.clone(), any_port(), wrong_address);
    let address = first.node.address();
    one.mesh.set_members(member(2, address));
    ask(&one, 2, ECHO).await.unwrap();
    first.kill().await;

    let second = Process::start(identity, address, wrong_address);
    answers_again(&one).await;
    assert!(
        last_error(&one).contains("reset by peer"),
        "{}",
        last_error(&one)
    );
    second.kill().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_late_peer_is_reached_when_it_connects() {
    let ca = TestCa::new("test");
    let one = node_with(ca.identity(1), any_port(), |options| {
        // If the peer did not connect, the next attempt would follow after an hour.
        options.timing.backoff_min = Duration::from_secs(3600);
        options.timing.backoff_max = Duration::from_secs(3600);
    });
    let placeholder = std::net::UdpSocket::bind(any_port()).unwrap();
    let address = placeholder.local_addr().unwrap();
    one.mesh.set_members(member(2, address));
    until("the first attempt has failed", || {
        last_error(&one).contains("no answer")
    })
    .await;
    drop(placeholder);
    let two = node_with(ca.identity(2), address, |options| {
        options.members = Members::from([(PeerId::new(1), one.address().to_string())]);
    });
    assert_eq!(ask(&one, 2, WHO).await.unwrap(), "1");
    drop(two);
}

/// Sets a short idle timeout.
fn short_idle_timeout(options: &mut MeshOptions) {
    options.timing.keep_alive = Duration::from_millis(200);
    // Long enough for a slow test machine.
    options.timing.idle_timeout = Duration::from_secs(3);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn an_idle_connection_stays_open_until_the_peer_dies() {
    let ca = TestCa::new("test");
    let one = node_with(ca.identity(1), any_port(), short_idle_timeout);
    let two = Process::start(ca.identity(2), any_port(), short_idle_timeout);
    connect_all(&[&one, &two.node]);
    until(
        "the connection was idle for longer than the timeout",
        || one.mesh.peers()[0].connected_for > Some(Duration::from_secs(4)),
    )
    .await;
    assert_eq!(one.mesh.peers()[0].last_error, None);

    let call = hanging_call(&one, 2);
    two.node.handler.began.notified().await;
    two.kill().await;
    let error = call.await.unwrap().unwrap_err();
    assert!(matches!(error, CallError::Interrupted { .. }), "{error}");
    assert_eq!(one.mesh.peers()[0].connected_for, None);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn two_processes_with_the_same_node_number_are_counted() {
    let ca = TestCa::new("test");
    let one = node(ca.identity(1));
    let identity = ca.identity(2);
    let connects = |options: &mut MeshOptions| options.members = member(1, one.address());
    let first = node_with(identity.clone(), any_port(), connects);
    one.mesh.set_members(member(2, first.address()));
    ask(&first, 1, ECHO).await.unwrap();
    assert_eq!(one.mesh.counters().duplicate_nodes, 0);
    // Each process closes the other's connections by connecting, and both connect again.
    let second = node_with(identity, any_port(), connects);
    until("they are counted", || {
        one.mesh.counters().duplicate_nodes > 0
    })
    .await;
    until("the one at another address is refused", || {
        let error = second.mesh.peers().remove(0).last_error;
        error.is_some_and(|it| it.contains("another process runs as node 2"))
    })
    .await;
}
