//! Reads and changes the members in the settings. All other text stays as the operator has written it.

use std::collections::BTreeSet;
use std::net::IpAddr;

use meson_core::ids::is_name;
use meson_protocol::api::{Group, ShapeMember};
use serde::de::DeserializeOwned;
use toml_edit::{ArrayOfTables, DocumentMut, Item, Table, value};

/// The port of the HTTP API. The coordinators use the next one.
pub(super) const PORT: u16 = 7070;

/// A machine in `--hosts`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Listed {
    /// Empty: it has none.
    pub(super) region: String,
    pub(super) host: String,
}

/// Splits `REGION=VALUE`. A URL may have a `=` too.
pub(super) fn with_region(text: &str) -> (&str, &str) {
    text.split_once('=')
        .filter(|(region, _)| is_name(region))
        .unwrap_or(("", text))
}

fn checked(host: &str) -> Result<String, String> {
    let is_label = |it: &str| {
        !it.is_empty()
            && !it.starts_with('-')
            && it
                .bytes()
                .all(|it| it.is_ascii_alphanumeric() || it == b'-')
    };
    match host.parse::<IpAddr>().is_ok() || (host.len() <= 200 && host.split('.').all(is_label)) {
        true => Ok(host.to_ascii_lowercase()),
        false => Err(format!(
            "invalid host {host:?}; write a name or an IP address, without a user and a port"
        )),
    }
}

pub(super) fn parse(arguments: &[String]) -> Result<Vec<Listed>, String> {
    let mut all = Vec::<Listed>::new();
    for (region, hosts) in arguments.iter().map(|it| with_region(it)) {
        for host in hosts.split(',') {
            let host = checked(host.trim())?;
            if all.iter().any(|it| it.host == host) {
                return Err(format!(
                    "{host} is listed twice; each coordinator needs its own machine"
                ));
            }
            all.push(Listed {
                region: region.to_owned(),
                host,
            });
        }
    }
    Ok(all)
}

/// Returns the host in `addr`.
pub(super) fn host_of(member: &ShapeMember) -> &str {
    let host = member.addr.rsplit_once(':').map_or("", |it| it.0);
    host.trim_matches(['[', ']'])
}

fn port_of(address: &str) -> Option<u16> {
    address
        .trim_end_matches('/')
        .rsplit_once(':')?
        .1
        .parse()
        .ok()
}

/// Gives a member a host. It gets the scheme and the ports of the member `like`.
fn set_host(member: &mut Table, host: &str, like: Option<&ShapeMember>) {
    let host = if host.contains(':') {
        format!("[{host}]")
    } else {
        host.to_owned()
    };
    let scheme = like
        .and_then(|it| it.http.split_once("://"))
        .map_or("https", |it| it.0);
    let http = like.and_then(|it| port_of(&it.http)).unwrap_or(PORT);
    let quic = like.and_then(|it| port_of(&it.addr)).unwrap_or(PORT + 1);
    member["addr"] = value(format!("{host}:{quic}"));
    member["http"] = value(format!("{scheme}://{host}:{http}"));
}

/// The file `cluster.toml`.
pub(super) struct Settings(pub(super) DocumentMut);

impl std::fmt::Display for Settings {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.0.fmt(f)
    }
}

impl Settings {
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        text.parse()
            .map(Self)
            .map_err(|error: toml_edit::TomlError| {
                // The whole error would quote the line, which may have a key of the store.
                let line = error
                    .span()
                    .map_or(0, |it| text[..it.start].matches('\n').count())
                    + 1;
                format!(
                    "line {line} of cluster.toml: {}; correct it",
                    error.message()
                )
            })
    }

    pub(super) fn table(&self) -> toml::Table {
        self.to_string().parse().unwrap_or_default()
    }

    pub(super) fn cluster(&self) -> Result<String, String> {
        let name = self
            .0
            .get("node")
            .and_then(|it| it.get("cluster")?.as_str());
        Ok(name
            .ok_or("cluster.toml has no `cluster` in [node]; add it")?
            .to_owned())
    }

    pub(super) fn members(&self) -> Result<Vec<ShapeMember>, String> {
        self.listed("member")
    }

    fn listed<T: DeserializeOwned>(&self, key: &str) -> Result<Vec<T>, String> {
        let listed = self
            .table()
            .get("cluster")
            .and_then(|it| it.get(key).cloned());
        let all = listed.map_or(Ok(Vec::new()), toml::Value::try_into);
        all.map_err(|error| {
            format!(
                "[[cluster.{key}]] in cluster.toml: {}; correct it",
                error.message()
            )
        })
    }

    fn tables(&mut self) -> Result<&mut ArrayOfTables, String> {
        let members =
            self.0["cluster"]["member"].or_insert(Item::ArrayOfTables(ArrayOfTables::new()));
        members
            .as_array_of_tables_mut()
            .ok_or_else(|| "write each member in cluster.toml as [[cluster.member]]".to_owned())
    }

    /// Carries out each `OLD=NEW`. One that is done already has no effect.
    pub(super) fn replace(&mut self, pairs: &[String]) -> Result<(), String> {
        for pair in pairs {
            let (old, new) = pair
                .split_once('=')
                .ok_or(format!("invalid --replace {pair:?}; write OLD=NEW"))?;
            let (members, new) = (self.members()?, checked(new)?);
            let index = |host: &str| {
                members
                    .iter()
                    .position(|it| host_of(it).eq_ignore_ascii_case(host))
            };
            match (index(old), index(&new)) {
                (Some(old), Some(same)) if old != same => {
                    return Err(format!(
                        "{new} is a coordinator already; name a new machine"
                    ));
                }
                (_, Some(_)) => {}
                (Some(old), None) => {
                    let tables = self.tables()?;
                    tables
                        .get_mut(old)
                        .into_iter()
                        .for_each(|it| set_host(it, &new, members.get(old)));
                }
                (None, None) => {
                    let hosts = Vec::from_iter(members.iter().map(host_of)).join(", ");
                    return Err(format!("{old} is not a coordinator; the hosts are {hosts}"));
                }
            }
        }
        Ok(())
    }

    /// Deletes the members with these numbers, and returns them. If their machines are listed, they get new numbers.
    pub(super) fn retire(&mut self, numbers: &BTreeSet<u64>) -> Result<Vec<ShapeMember>, String> {
        let mut members = self.members()?;
        let mut is_retired = members.iter().map(|it| numbers.contains(&it.id));
        self.tables()?.retain(|_| is_retired.next() != Some(true));
        members.retain(|it| numbers.contains(&it.id));
        Ok(members)
    }

    /// Gives each member a number above `highest`, also where it is a witness.
    pub(super) fn renumber(&mut self, highest: u64) -> Result<(), String> {
        let old = Vec::from_iter(self.members()?.iter().map(|it| it.id));
        let first = old.iter().copied().fold(highest, u64::max) + 1;
        let new = |id: Option<i64>| {
            let mut numbers = old.iter().zip(first..);
            let found = numbers.find(|it| i64::try_from(*it.0).ok() == id)?;
            i64::try_from(found.1).ok()
        };
        for member in self.tables()?.iter_mut() {
            let id = member.get("id").and_then(Item::as_integer);
            member["id"] = value(new(id).ok_or("a member in cluster.toml has no valid `id`")?);
        }
        self.map_witnesses(|it| new(Some(it)));
        Ok(())
    }

    pub(super) fn groups_mut(&mut self) -> impl Iterator<Item = &mut Table> {
        let groups = self.0["cluster"].as_table_like_mut();
        let groups = groups.and_then(|it| it.get_mut("group")?.as_array_of_tables_mut());
        groups.into_iter().flat_map(ArrayOfTables::iter_mut)
    }

    /// Gives each witness a `new` number. `None`: it is deleted.
    fn map_witnesses(&mut self, new: impl Fn(i64) -> Option<i64>) {
        for witnesses in self.groups_mut().filter_map(|it| it.get_mut("witnesses")) {
            let all = witnesses.as_array().into_iter().flatten();
            let old = Vec::from_iter(all.filter_map(toml_edit::Value::as_integer));
            let mapped = Vec::from_iter(old.iter().filter_map(|it| new(*it)));
            if mapped != old {
                *witnesses = value(toml_edit::Array::from_iter(mapped));
            }
        }
    }

    /// Lets a rebuilt machine be a witness where its `retired` member was one.
    pub(super) fn pass_on_witnesses(&mut self, retired: &[ShapeMember]) -> Result<(), String> {
        let members = self.members()?;
        self.map_witnesses(|id| {
            let Some(old) = retired.iter().find(|it| i64::try_from(it.id) == Ok(id)) else {
                return Some(id);
            };
            let heir = members.iter().find(|it| host_of(it) == host_of(old))?;
            i64::try_from(heir.id).ok()
        });
        Ok(())
    }

    pub(super) fn groups(&self) -> Result<Vec<Group>, String> {
        self.listed("group")
    }

    /// Adds the machines that are no members yet. Their numbers are above `highest` too.
    pub(super) fn add(&mut self, listed: &[Listed], highest: u64) -> Result<(), String> {
        let members = self.members()?;
        let is_same =
            |member: &ShapeMember, it: &Listed| host_of(member).eq_ignore_ascii_case(&it.host);
        let omitted = members
            .iter()
            .find(|member| !listed.iter().any(|it| is_same(member, it)));
        if let Some(omitted) = omitted.filter(|_| !listed.is_empty()) {
            let (host, node) = (host_of(omitted), omitted.id);
            return Err(format!(
                "--hosts leaves out {host}; to add a machine, list all of them; to replace it, use --replace {host}=NEW; to remove it, run `mesonctl cluster remove {node}`, and delete its member in cluster.toml"
            ));
        }
        let mut number = members.iter().map(|it| it.id).fold(highest, u64::max);
        let has_regions = members.iter().any(|it| it.region != "local")
            || (members.is_empty() && listed.iter().any(|it| !it.region.is_empty()));
        for machine @ Listed { region, host } in listed {
            match members.iter().find(|it| is_same(it, machine)) {
                Some(member) if region.is_empty() || member.region == *region => continue,
                Some(member) => {
                    return Err(format!(
                        "{host} is in the region {}; to change that, see docs/operations/shape.md",
                        member.region
                    ));
                }
                None if has_regions && region.is_empty() => {
                    return Err(format!("{host} has no region; write --hosts REGION={host}"));
                }
                None => number += 1,
            }
            let mut table = Table::new();
            table["id"] = value(i64::try_from(number).unwrap_or(i64::MAX));
            set_host(&mut table, host, members.first());
            if !region.is_empty() {
                table["region"] = value(region);
            }
            self.tables()?.push(table);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FILE: &str = "[cluster] # mine\n[[cluster.member]]\nid = 1\naddr = 'a:81'\nhttp = 'https://a:80'\n[store]\nurl = 'x'\n";

    fn edited(hosts: &str, replace: &str) -> Result<Settings, String> {
        let words = |text: &str| Vec::from_iter(text.split_whitespace().map(str::to_owned));
        let mut settings = Settings::parse(FILE)?;
        for _ in 0..2 {
            settings.replace(&words(replace))?;
            settings.add(&parse(&words(hosts))?, 6)?;
        }
        Ok(settings)
    }

    #[test]
    fn members_change_once_and_the_rest_stays() {
        assert_eq!(edited("A", "").unwrap().to_string(), FILE);
        let settings = edited("fd00::1,b", "a=fd00::1").unwrap();
        let members = settings.members().unwrap();
        let members = Vec::from_iter(members.iter().map(|it| (it.id, &*it.addr, &*it.http)));
        assert_eq!(
            members,
            [
                (1, "[fd00::1]:81", "https://[fd00::1]:80"),
                (7, "b:81", "https://b:80")
            ]
        );
        assert!(settings.to_string().starts_with("[cluster] # mine"));
        assert_eq!(settings.table()["store"]["url"].as_str(), Some("x"));
    }

    #[test]
    fn new_numbers_reach_the_witnesses() {
        let groups = "[[cluster.group]]\nwitnesses = [1]\n[[cluster.group]]\nshards = 1\n";
        let mut settings = Settings::parse(&format!("{FILE}{groups}")).unwrap();
        settings.renumber(6).unwrap();
        let expected = format!("{FILE}{groups}").replace("id = 1", "id = 7");
        assert_eq!(settings.to_string(), expected.replace("[1]", "[7]"));
    }

    #[test]
    fn unclear_lists_are_refused() {
        for (hosts, replace, expected) in [
            ("b", "", "leaves out a"),
            ("a,a", "", "listed twice"),
            ("a,root@b", "", "invalid host"),
            ("a,../b", "", "invalid host"),
            ("a,", "", "invalid host"),
            ("eu=a", "", "is in the region local"),
            ("", "b=c", "the hosts are a"),
            ("", "a", "OLD=NEW"),
        ] {
            let problem = edited(hosts, replace).err().unwrap();
            assert!(problem.contains(expected), "{problem}");
        }
    }
}
