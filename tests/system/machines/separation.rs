//! What machines share, and what a power cut does.

use std::os::unix::process::ExitStatusExt;

use meson_launcher::left;
use meson_launcher::machines::{Machine, Setup};
use nix::sys::signal::Signal;

use super::{Room, run, serve, succeeds, until};

/// Accepts connections at port 80, and keeps them.
const SERVER: &str = r#"perl -MIO::Socket -e '
    $server = IO::Socket::INET->new(LocalPort => 80, Listen => 9, ReuseAddr => 1);
    push @all, $client while $client = $server->accept'"#;

#[test]
fn machines_share_only_their_mounts() {
    let Some(room) = Room::new() else { return };
    let shared = room.network.volume("shared").unwrap();
    let [mut one, two] = ["one", "two"].map(|it| room.machine(it, &[&shared]));
    let setup = Setup {
        variables: [("COLOR".to_owned(), "red".to_owned())].into(),
        ..Setup::default()
    };
    let other = Machine::start(&room.network, "other", setup).unwrap();

    for folder in [
        "~", "/tmp", "/var/tmp", "/var/lib", "/etc", "/run", "/dev/shm",
    ] {
        run(&one, &format!("echo 1 >{folder}/only-on-one"));
        assert!(!succeeds(&two, &format!("test -e {folder}/only-on-one")));
    }
    assert!(one.file("only-on-one").is_file() && one.file("/etc/only-on-one").is_file());
    for system in ["/usr", "/etc/passwd", "$(which mesond)"] {
        assert!(!succeeds(&one, &format!("test -w {system}")), "{system}");
    }
    let file = shared.join("file").display().to_string();
    run(&one, &format!("echo both >{file}"));
    assert_eq!(run(&two, &format!("cat {file}")), "both");
    assert!(!succeeds(&other, &format!("test -e {file}")));
    let source = env!("CARGO_MANIFEST_DIR");
    assert!(!succeeds(&one, &format!("test -e {source}")));

    let names = "env | cut -d= -f1 | sort | xargs";
    assert_eq!(run(&one, names), "HOME PATH PWD SHLVL _");
    assert_eq!(run(&other, "echo $COLOR $(uname -n)"), "red other");
    let identity = "uname -n; getent hosts $(uname -n); cat /proc/sys/kernel/random/boot_id";
    let [first, second] = [&one, &two].map(|it| run(it, identity));
    assert!(first.lines().zip(second.lines()).all(|(a, b)| a != b));

    serve(&mut one, "server", SERVER);
    until(&two, ": </dev/tcp/one/80");
    assert!(!succeeds(&two, ": </dev/tcp/localhost/80"));
    let has_server = "grep -qx perl /proc/*/comm";
    assert!(succeeds(&one, has_server) && !succeeds(&two, has_server));
    let ended = one.process("server").unwrap().end(Signal::SIGTERM).unwrap();
    assert_eq!(ended.signal(), Some(Signal::SIGTERM as i32));
}

#[test]
fn power_cut_ends_all_processes_and_closes_no_socket() {
    let Some(room) = Room::new() else { return };
    let [mut server, mut client] = ["server", "client"].map(|it| room.machine(it, &[]));
    let connections = "ss -Htn state established | wc -l";
    let connect = |server: &mut Machine, client: &mut Machine| {
        serve(server, "server", SERVER);
        until(server, "ss -Hltn | grep -q :80");
        serve(client, "client", "cat </dev/tcp/server/80");
        until(server, &format!("test $({connections}) = 1"));
    };
    let knock = "timeout 1 bash -c ': </dev/tcp/server/80' 2>&1 || echo failed";
    // For comparison: after a kill, the kernel closes the socket and refuses new ones.
    connect(&mut server, &mut client);
    server
        .process("server")
        .unwrap()
        .end(Signal::SIGKILL)
        .unwrap();
    until(&client, &format!("test $({connections}) = 0"));
    until(&client, &format!("({knock}) | grep -q refused"));
    connect(&mut server, &mut client);

    let mark = format!("86{}", std::process::id());
    run(&server, &format!("setsid sleep {mark} >/dev/null 2>&1 &"));
    until(&server, "grep -qx sleep /proc/*/comm");
    let is_orphan = |pid| left::command_line(pid) == Some(format!("sleep {mark} "));
    assert!(left::all().any(is_orphan));
    server.cut_power().unwrap();
    assert!(!left::all().any(is_orphan));
    let answer = run(&client, knock);
    assert!(
        answer.ends_with("failed") && !answer.contains("refused"),
        "{answer}"
    );
    assert_eq!(run(&client, connections), "1");
    assert!(!client.process("client").unwrap().has_ended());
}

#[test]
fn machine_returns_empty_or_with_another_setup() {
    let Some(room) = Room::new() else { return };
    let shared = room.network.volume("shared").unwrap();
    let (mut server, client) = (
        room.machine("server", &[&shared]),
        room.machine("client", &[]),
    );
    let (file, boot) = (shared.join("file"), "cat /proc/sys/kernel/random/boot_id");
    let has_mount = format!("test -e {}", file.display());
    run(&server, &format!("touch own /run/own {}", file.display()));
    let (first_boot, first_address) = (run(&server, boot), server.setup.address.unwrap());

    server.cut_power().unwrap();
    server.power_on().unwrap();
    run(
        &server,
        &format!("test -e own; test ! -e /run/own; {has_mount}"),
    );
    assert_ne!(run(&server, boot), first_boot);
    serve(&mut server, "server", SERVER);
    until(&client, &format!(": </dev/tcp/{first_address}/80"));

    server.wipe().unwrap();
    server.setup = Setup::default();
    server.power_on().unwrap();
    assert!(!succeeds(&server, "test -e own") && !succeeds(&server, &has_mount));
    assert!(file.is_file());
    serve(&mut server, "server", SERVER);
    until(&client, ": </dev/tcp/server/80");
    let old = format!("timeout 1 bash -c ': </dev/tcp/{first_address}/80'");
    assert!(!succeeds(&client, &old));
}
