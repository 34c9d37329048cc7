//! `mesond check` and `mesonctl chaos` name weak layouts, and do not blame their correct twins.

use std::fmt::Write;

use meson_tests::amount;

use super::chaos::installed;
use super::mistakes::test;
use super::site::Site;

#[derive(Clone, Copy)]
struct Layout {
    /// The region of each node.
    nodes: &'static [&'static str],
    /// The home and the witnesses of each regional group.
    groups: &'static [(&'static str, &'static str)],
    stores: &'static [&'static str],
    pools: &'static [&'static str],
}

const SOUND: Layout = Layout {
    nodes: &["eu", "us", "ap"],
    groups: &[],
    stores: &["eu", "us"],
    pools: &["eu", "us"],
};
const WITH_WITNESS: Layout = Layout {
    nodes: &["eu", "eu", "us", "us", "ap"],
    groups: &[("eu", "[5]"), ("us", "[5]")],
    ..SOUND
};

/// Each weak layout with its warning.
const WEAK: [(Layout, &str); 5] = [
    (
        Layout {
            groups: &[("eu", "[5]")],
            ..WITH_WITNESS
        },
        "no step starts; logs, and files without a copy, in store eu cannot be read; give each pool a `region`",
    ),
    (
        Layout {
            nodes: &["eu", "eu", "us"],
            ..SOUND
        },
        "without region eu: the whole cluster stops",
    ),
    (
        Layout {
            groups: &[("eu", "[]"), ("us", "[5]")],
            ..WITH_WITNESS
        },
        "without any one of node 1, 2: regional runs of eu wait",
    ),
    (
        Layout {
            stores: &["eu"],
            ..SOUND
        },
        "steps with files in pool us wait",
    ),
    (
        Layout {
            pools: &["eu"],
            ..SOUND
        },
        "without region eu: no step starts",
    ),
];

impl Layout {
    fn file(self) -> String {
        let mut text =
            "[node]\ncluster = 'example'\ndata = 'data/{node}'\nsecret = 'certs/secret'\n[http]\n\
            [cluster]\ncertificates = 'certs/coordinators'\n\
            [cluster.timing]\nheartbeat_ms = 300\nelection_min_ms = 1500\nelection_max_ms = 3000\n\
            [[cluster.group]]\nreplication = 'global'\nshards = 2\n\
            [failover]\nafter_ms = 4000\n[store]\nurl = 'file:///nonexistent/eu'\n"
                .to_owned();
        for (home, witnesses) in self.groups {
            writeln!(text, "[[cluster.group]]\nhome = '{home}'\nreplication = 'regional'\nshards = 1\nwitnesses = {witnesses}").unwrap();
        }
        for (id, region) in (1..).zip(self.nodes) {
            writeln!(text, "[[cluster.member]]\nid = {id}\naddr = '127.0.0.1:{id}'\nhttp = 'http://127.0.0.1:{id}'\nregion = '{region}'").unwrap();
        }
        for region in self.stores {
            writeln!(
                text,
                "[store.{region}]\nurl = 'file:///nonexistent/{region}'"
            )
            .unwrap();
        }
        for region in self.pools {
            let name = region.replace("eu", "default");
            writeln!(text, "[[pool]]\nname = '{name}'\nregion = '{region}'\nuser = 'nobody'\nmasters = ['http://127.0.0.1:1']\nexecutor = {{ command = 'meson-executor' }}").unwrap();
        }
        text
    }
}

#[test]
fn weak_layouts_are_named() {
    let site = installed("three-nodes.toml");
    site.run("mkdir project");
    let weak = WEAK.map(|(layout, warning)| (layout, Some(warning)));
    let all = weak
        .into_iter()
        .chain([(SOUND, None), (WITH_WITNESS, None)]);
    for (seed, (layout, warning)) in (1..).zip(all) {
        let file = layout
            .file()
            .replace("/nonexistent", site.laptop().folder.to_str().unwrap());
        site.write("layout.toml", &file);
        let printed = site.run("mesond check --config layout.toml --node 1 || true");
        let warnings = Vec::from_iter(printed.lines().filter(|it| it.contains("warning  layout")));
        assert!(printed.contains("what stops"), "{printed}");
        assert_eq!(warnings.len(), usize::from(warning.is_some()), "{printed}");
        assert!(
            warning.is_none_or(|it| warnings[0].contains(it)),
            "{printed}"
        );
        // Each trial takes a minute or two.
        if seed == 1 || amount(false, true) {
            let (code, report) = test(
                &site,
                &format!("--config ../layout.toml --scenario layout --seed {seed}"),
            );
            assert_eq!(code, if warning.is_some() { 4 } else { 0 }, "{report:#}");
            let parts = report["layout"].as_array().unwrap().iter();
            let mut confirmed = parts.filter(|it| it["confirmed"] == true);
            assert_eq!(
                confirmed.any(|it| it["remedy"].is_string()),
                warning.is_some(),
                "{report:#}"
            );
        }
    }
}

/// Runs the scenario `layout`. Returns the exit code, and the kind of each confirmed part, with `!` if the cluster stops without it.
fn confirmed(site: &Site) -> (u8, String) {
    site.run("mkdir project");
    let (code, report) = test(site, "--config ../cluster.toml --scenario layout");
    assert!(code == 0 || code == 4, "{report:#}");
    let parts = report["layout"].as_array().unwrap().iter();
    let kinds = parts.filter(|it| it["confirmed"] == true).map(|it| {
        let mark = if it["stops_cluster"] == true { "!" } else { "" };
        format!("{}{mark}", it["kind"].as_str().unwrap())
    });
    (code, Vec::from_iter(kinds).join(" "))
}

#[test]
fn each_part_of_one_node_is_taken_away() {
    let (code, kinds) = confirmed(&installed("one-node.toml"));
    assert_eq!((code, kinds.as_str()), (0, "node! region! store pool"));
}

#[test]
fn zone_with_two_of_three_nodes_is_named() {
    let mut site = installed("three-nodes.toml");
    let check = "mesond check --config cluster.toml --node 1 || true";
    assert!(!site.run(check).contains("warning  layout"));
    site.replace("zone = \"b\"", "zone = \"a\"");
    site.prints(
        check,
        "warning  layout: without zone local/a: the whole cluster stops",
    );
    let (code, kinds) = confirmed(&site);
    let expected = "node zone! zone region! store pool";
    assert_eq!((code, kinds.as_str()), (4, expected));
}
