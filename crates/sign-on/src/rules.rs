//! Derives permissions from claims.

use std::collections::BTreeMap;

use meson_core::owner::Owner;
use meson_core::units::Duration;
use meson_protocol::api::{Identity, Role};
use meson_protocol::token::NamedToken;

use crate::claims::Claims;

/// Gives permissions to all persons or jobs with certain claims.
#[derive(Debug, Clone)]
pub struct Rule {
    /// Each of these claims must match its pattern, in which `*` stands for any text. If a claim is a list, one
    /// item must match.
    pub claims: BTreeMap<String, String>,
    pub role: Role,
    pub owners: Vec<Owner>,
}

/// The sum of all matching rules.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Permissions {
    /// The highest role.
    pub role: Role,
    /// The owners of the rules with this role, in the order of the rules.
    pub owners: Vec<Owner>,
    /// The owners of the other rules. A viewer of one owner must not become its author through another rule.
    pub reads: Vec<Owner>,
}

/// A person or job that a provider has identified.
#[derive(Debug)]
pub struct Admission {
    pub identity: Identity,
    /// `None`: no rule matches.
    pub permissions: Option<Permissions>,
    /// A claim of the rules for which the provider has sent only a reference.
    pub omitted: Option<String>,
    /// The token to store. It is derived from the ID token, so a repeated request creates no second one.
    pub token: NamedToken,
    pub lifetime: Duration,
}

impl Rule {
    fn applies_to(&self, claims: &Claims) -> bool {
        self.claims.iter().all(|(name, pattern)| {
            let values = claims.values(name);
            values.iter().any(|value| {
                matches(pattern, value)
                    || name == "email"
                        && matches(
                            &with_lowercase_domain(pattern),
                            &with_lowercase_domain(value),
                        )
            })
        })
    }
}

/// `None`: no rule matches.
pub(crate) fn permissions(rules: &[Rule], claims: &Claims) -> Option<Permissions> {
    let matching: Vec<&Rule> = rules.iter().filter(|it| it.applies_to(claims)).collect();
    let role = matching.iter().map(|rule| rule.role).max()?;
    let (highest, others): (Vec<&Rule>, _) = matching.into_iter().partition(|it| it.role == role);
    let owners = owners_of(&highest, &[]);
    Some(Permissions {
        role,
        reads: owners_of(&others, &owners),
        owners,
    })
}

fn owners_of(rules: &[&Rule], except: &[Owner]) -> Vec<Owner> {
    let mut found = Vec::new();
    for owner in rules.iter().flat_map(|rule| &rule.owners) {
        if !found.contains(owner) && !except.contains(owner) {
            found.push(owner.clone());
        }
    }
    found
}

/// Only the domain of an address ignores case: <https://www.rfc-editor.org/rfc/rfc5321#section-2.4>.
fn with_lowercase_domain(address: &str) -> String {
    let (name, domain) = address.split_at(address.rfind('@').unwrap_or(address.len()));
    format!("{name}{}", domain.to_ascii_lowercase())
}

fn matches(pattern: &str, text: &str) -> bool {
    let Some((start, others)) = pattern.split_once('*') else {
        return pattern == text;
    };
    let (middle, end) = others.rsplit_once('*').unwrap_or(("", others));
    let inner = text.strip_prefix(start).and_then(|it| it.strip_suffix(end));
    let rest = inner.and_then(|inner| {
        let mut parts = middle.split('*');
        parts.try_fold(inner, |rest, part| Some(rest.split_once(part)?.1))
    });
    rest.is_some()
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn rule(claims: &[(&str, &str)], role: Role, owner: &str) -> Rule {
        let claims = claims.iter().map(|(a, b)| ((*a).into(), (*b).into()));
        Rule {
            claims: claims.collect(),
            role,
            owners: vec![owner.into()],
        }
    }

    fn apply(rules: &[Rule], claims: Value) -> Option<Permissions> {
        permissions(rules, &serde_json::from_value(claims).unwrap())
    }

    #[test]
    fn pattern_must_match_the_whole_value() {
        for (pattern, text, expected) in [
            ("ml", "ml", true),
            ("ml", "ml-2", false),
            ("*", "", true),
            ("*@example.com", "a@example.com", true),
            ("*@example.com", "a@example.com.test", false),
            ("refs/*/v*", "refs/tags/v1", true),
            ("refs/*/v*", "refs/v1", false),
            ("ab*ba", "aba", false),
        ] {
            assert_eq!(matches(pattern, text), expected, "{pattern} {text}");
        }
    }

    #[test]
    fn rule_needs_all_of_its_claims() {
        let wanted = [("access.roles", "ml"), ("protected", "true")];
        let rules = [rule(&wanted, Role::Author, "ml")];
        for (claims, expected) in [
            (
                json!({"access": {"roles": ["a", "ml"]}, "protected": true}),
                true,
            ),
            (json!({"access.roles": "ml", "protected": "true"}), true),
            (
                json!({"access": {"roles": ["a"]}, "protected": true}),
                false,
            ),
            (json!({"access": {"roles": ["ml"]}}), false),
        ] {
            assert_eq!(
                apply(&rules, claims.clone()).is_some(),
                expected,
                "{claims}"
            );
        }
    }

    #[test]
    fn unverified_address_matches_no_rule() {
        let rules = [rule(&[("email", "*@example.com")], Role::Viewer, "ml")];
        for (verified, expected) in [
            (json!(true), true),
            (json!(false), false),
            (json!("false"), false),
        ] {
            let claims = json!({"email": "a@example.com", "email_verified": verified});
            assert_eq!(apply(&rules, claims).is_some(), expected);
        }
    }

    #[test]
    fn viewer_of_an_owner_does_not_become_its_author() {
        let rules = [
            rule(&[("groups", "audit")], Role::Viewer, "finance"),
            rule(&[("groups", "ml")], Role::Author, "ml"),
            rule(&[("groups", "ops")], Role::Admin, "ops"),
        ];
        let found = apply(&rules, json!({"groups": ["ml", "audit"]})).unwrap();
        assert_eq!(found.role, Role::Author);
        assert_eq!(
            (found.owners, found.reads),
            (vec!["ml".into()], vec!["finance".into()])
        );
    }

    #[test]
    fn verification_of_an_address_can_come_from_user_info() {
        let read = |claims| serde_json::from_value::<Claims>(claims).unwrap();
        let rules = [rule(&[("email", "*@example.com")], Role::Viewer, "ml")];
        for verified in [true, false] {
            let mut claims = read(json!({"email": "A.B@Example.com"}));
            assert!(claims.lacks("email"));
            claims.complete(read(json!({"email_verified": verified})));
            assert_eq!(permissions(&rules, &claims).is_some(), verified);
        }
    }

    #[test]
    fn reference_to_a_claim_is_recognized() {
        let claims: Claims =
            serde_json::from_value(json!({"_claim_names": {"groups": "src1"}})).unwrap();
        assert!(claims.is_omitted("groups") && !claims.is_omitted("roles"));
    }
}
