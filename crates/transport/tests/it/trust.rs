//! Certificates that are accepted or refused.

use std::io;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use meson_transport::{CallError, Urgency};

use crate::support::*;

/// Checks that calls fail unsent.
async fn cannot_reach(from: &Node, to: u64) {
    let deadline = Duration::from_millis(100);
    let error = failed_call(from, to, Urgency::Call, ECHO, deadline).await;
    assert!(matches!(error, CallError::Unreachable { .. }), "{error}");
}

fn refused(node: &Node) -> u64 {
    node.mesh.counters().refused_connections
}

#[tokio::test]
async fn nodes_of_different_authorities_refuse_each_other() {
    let (ours, theirs) = (TestCa::new("test"), TestCa::new("test"));
    let (one, two) = (node(ours.identity(1)), node(theirs.identity(2)));
    connect_all(&[&one, &two]);
    until("both refuse the certificate", || {
        [&one, &two]
            .iter()
            .all(|node| last_error(node).contains("certificate") && refused(node) > 0)
    })
    .await;
    cannot_reach(&one, 2).await;
    cannot_reach(&two, 1).await;
    for node in [&one, &two] {
        assert_eq!(node.mesh.peers()[0].incoming, 0);
    }
}

#[tokio::test]
async fn a_node_of_an_untrusted_authority_is_refused() {
    let (ours, theirs) = (TestCa::new("test"), TestCa::new("test"));
    let one = node(ours.identity(1));
    let two = node(theirs.identity_trusting(2, &ours));
    connect_all(&[&one, &two]);
    until("node 2 has the reason", || {
        last_error(&two).contains("does not accept our certificate") && refused(&one) > 0
    })
    .await;
    cannot_reach(&two, 1).await;
    assert_eq!(one.mesh.peers()[0].incoming, 0);
}

#[tokio::test]
async fn an_expired_certificate_is_refused() {
    let ca = TestCa::new("test");
    let one = node_with(ca.identity(1), any_port(), |options| {
        options.wall_clock = WallClock::showing(2 * DAY);
    });
    let two = node(ca.identity_for(2, DAY));
    connect_all(&[&one, &two]);
    until("node 1 finds it expired", || {
        last_error(&one).contains("expired") && refused(&one) > 0
    })
    .await;
    until("node 2 has the reason", || {
        last_error(&two).contains("does not accept our certificate")
    })
    .await;
    cannot_reach(&one, 2).await;
    cannot_reach(&two, 1).await;
}

#[tokio::test]
async fn a_certificate_of_a_nonmember_is_refused() {
    let ca = TestCa::new("test");
    let (one, two, three) = (
        node(ca.identity(1)),
        node(ca.identity(2)),
        node(ca.identity(3)),
    );
    connect_all(&[&one, &two]);
    three.mesh.set_members(member(1, one.address()));
    until("node 3 has the reason", || {
        last_error(&three).contains("node 3 of \"test\" is not another member")
    })
    .await;
    cannot_reach(&three, 1).await;
    assert_eq!(ask(&two, 1, WHO).await.unwrap(), "2");
}

#[tokio::test]
async fn a_node_of_another_cluster_is_refused() {
    let (ours, theirs) = (TestCa::new("test"), TestCa::new("prod"));
    let one = node(ours.identity_trusting(1, &theirs));
    let two = node(theirs.identity_trusting(2, &ours));
    connect_all(&[&one, &two]);
    // Both trust both authorities, but the cluster's name in the certificate differs.
    until("both refuse", || {
        [&one, &two]
            .iter()
            .all(|node| last_error(node).contains("certificate"))
    })
    .await;
    cannot_reach(&one, 2).await;
    cannot_reach(&two, 1).await;
}

#[tokio::test]
async fn a_wrong_member_at_an_address_is_refused() {
    let ca = TestCa::new("test");
    let (one, three) = (node(ca.identity(1)), node(ca.identity(3)));
    three.mesh.set_members(member(1, one.address()));
    one.mesh.set_members(member(2, three.address()));
    until("the name differs", || {
        last_error(&one).contains("node-2.test.meson")
    })
    .await;
    cannot_reach(&one, 2).await;
    assert_eq!(three.mesh.peers()[0].incoming, 0);
}

#[tokio::test]
async fn a_new_certificate_is_used_without_a_restart() {
    let ca = TestCa::new("test");
    let clock = WallClock::showing(Duration::ZERO);
    let one = node_with(ca.identity(1), any_port(), |options| {
        options.wall_clock = clock.clone();
    });
    let two = node(ca.identity_for(2, DAY));
    connect_all(&[&one, &two]);
    ask(&one, 2, ECHO).await.unwrap();
    ask(&two, 1, ECHO).await.unwrap();

    two.mesh.replace_identity(ca.identity(2)).unwrap();
    clock.set(2 * DAY);
    // The open connection stays. New connections need the new certificate, because the old one has
    // expired.
    ask(&one, 2, ECHO).await.unwrap();
    one.mesh.set_members(member(9, two.address()));
    connect_all(&[&one, &two]);
    assert_eq!(ask(&one, 2, WHO).await.unwrap(), "1");
    assert_eq!(ask(&two, 1, WHO).await.unwrap(), "2");
}

#[tokio::test]
async fn a_replacement_certificate_of_another_node_is_refused() {
    let (ca, one, _two) = pair();
    for identity in [ca.identity(2), TestCa::new("prod").identity(1)] {
        let error = one.mesh.replace_identity(identity).unwrap_err().to_string();
        assert!(
            error.contains("number and cluster of a node must not change"),
            "{error}"
        );
    }
}

/// The log of this thread.
#[derive(Clone, Default)]
struct Log(Arc<Mutex<Vec<u8>>>);

impl io::Write for Log {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.lock().unwrap().extend_from_slice(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Log {
    fn lines(&self, containing: &str) -> Vec<String> {
        String::from_utf8_lossy(&self.0.lock().unwrap())
            .lines()
            .filter(|line| line.contains(containing))
            .map(str::to_owned)
            .collect()
    }
}

#[tokio::test]
async fn a_refused_certificate_is_logged_once_with_its_address() {
    let log = Log::default();
    let writer = log.clone();
    let subscriber = tracing_subscriber::fmt()
        .with_ansi(false)
        .with_writer(move || writer.clone())
        .finish();
    let _guard = tracing::subscriber::set_default(subscriber);
    let (ours, theirs) = (TestCa::new("test"), TestCa::new("test"));
    let one = node(ours.identity(1));
    let two = node(theirs.identity_trusting(2, &ours));
    two.mesh.set_members(member(1, one.address()));
    until("node 2 has tried several times", || refused(&one) >= 3).await;
    let lines = log.lines("refused a connection");
    assert_eq!(lines.len(), 1, "{lines:?}");
    assert!(lines[0].contains("WARN"), "{lines:?}");
    assert!(lines[0].contains(&two.address().to_string()), "{lines:?}");
    assert!(lines[0].contains("certificate"), "{lines:?}");
}
