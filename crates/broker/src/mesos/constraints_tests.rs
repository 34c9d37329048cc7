use meson_core::expression::Expression;
use meson_mesos::types::Attribute;
use proptest::prelude::*;

use super::*;
use crate::fixtures::resources;
use crate::mesos::offers::attribute_value;

fn shape(cpus: u64, require: Option<&str>) -> Shape {
    Shape {
        resources: resources(cpus, 64),
        require: require.map(|source| Expression(source.to_owned())),
        ..Shape::default()
    }
}

fn sent(shapes: &[Shape]) -> (SentConstraints, UpdateFramework) {
    let mut sent = SentConstraints::default();
    let useful = BTreeMap::from([("r".to_owned(), UsefulOffers::of(shapes))]);
    sent.tighten(useful, Timestamp(0));
    let call = sent.call(Vec::new());
    (sent, call)
}

#[test]
fn constraints_contain_conditions_and_least_resources() {
    let (_, call) = sent(&[
        shape(4, Some("attributes.disk == 'ssd'")),
        shape(2, Some("attributes.gpu.startsWith('a100.')")),
    ]);
    assert_eq!(
        call.offer_constraints.unwrap(),
        json!({"role_constraints": {"r": {"groups": [
            {"attribute_constraints": [{"selector": {"attribute_name": "disk"}, "predicate": {"text_equals": {"value": "ssd"}}}]},
            {"attribute_constraints": [{"selector": {"attribute_name": "gpu"},
                "predicate": {"text_matches": {"regex": "(?s)a100\\x{2e}.*.*"}}}]},
        ]}}})
    );
    assert_eq!(
        call.framework_info.offer_filters.unwrap(),
        json!({"r": {"min_allocatable_resources": {"quantities": [
            {"quantities": {"cpus": {"value": 2.0}, "mem": {"value": 64.0}}},
        ]}}})
    );
}

#[test]
fn one_request_for_any_agent_removes_all_conditions() {
    let (_, call) = sent(&[shape(1, Some("attributes.disk == 'ssd'")), shape(1, None)]);
    assert_eq!(call.offer_constraints, None);
    assert!(call.framework_info.offer_filters.is_some());
}

#[test]
fn constraints_are_removed_for_requests_that_they_harm() {
    let (mut sent, _) = sent(&[shape(4, Some("attributes.disk == 'ssd'"))]);
    assert!(sent.cover("r", &[shape(4, Some("attributes.disk == 'ssd'"))]));
    assert!(sent.cover("r", &[shape(8, Some("attributes.disk == 'ssd'"))]));
    assert!(sent.cover("another", &[shape(1, None)]));
    assert!(!sent.cover("r", &[]), "too many shapes to list");
    for harmed in [shape(4, None), shape(1, Some("attributes.disk == 'ssd'"))] {
        assert!(
            !sent.cover("r", std::slice::from_ref(&harmed)),
            "{harmed:?}"
        );
    }
    let roles = BTreeSet::from(["r".to_owned()]);
    assert!(sent.relax(&roles, Timestamp(10)));
    assert!(sent.cover("r", &[shape(1, None)]));
    assert_eq!(sent.call(Vec::new()).offer_constraints, None);
    assert!(!sent.relax(&roles, Timestamp(20)), "nothing is left");
    assert!(!sent.may_tighten(Timestamp(5_009)) && sent.may_tighten(Timestamp(5_010)));
}

#[test]
fn refused_constraints_are_removed_after_a_second() {
    let (mut sent, _) = sent(&[shape(4, Some("attributes.disk == 'ssd'"))]);
    sent.refused();
    assert!(!sent.relax(&BTreeSet::new(), Timestamp(500)));
    assert!(sent.relax(&BTreeSet::new(), Timestamp(1_000)));
    assert!(sent.call(Vec::new()).offer_constraints.is_none());
}

#[test]
fn calls_that_are_always_refused_get_rarer() {
    let (mut sent, _) = sent(&[shape(4, Some("attributes.disk == 'ssd'"))]);
    let (mut now, mut calls) = (0, 0);
    let day = 24 * 3_600_000;
    while now < day {
        sent.refused();
        now = sent.next_due().expect("a retry").0;
        calls += u32::from(sent.relax(&BTreeSet::new(), Timestamp(now)));
    }
    assert!(calls < 40, "{calls} calls in a day");
}

/// Evaluates constraints as a master does; see
/// <https://github.com/apache/mesos/blob/master/src/master/allocator/mesos/offer_constraints_filter.cpp>.
fn master_offers(call: &UpdateFramework, hostname: &str, attributes: &[Attribute]) -> bool {
    let Some(constraints) = &call.offer_constraints else {
        return true;
    };
    let groups = constraints["role_constraints"]["r"]["groups"]
        .as_array()
        .unwrap();
    assert!(!groups.is_empty(), "a master refuses this");
    groups.iter().any(|group| {
        let tests = group["attribute_constraints"].as_array().unwrap();
        assert!(!tests.is_empty(), "a master refuses this");
        tests.iter().all(|test| {
            let (selector, predicate) = (&test["selector"], &test["predicate"]);
            let equals = predicate["text_equals"]["value"].as_str();
            if selector["pseudoattribute_type"] == "HOSTNAME" {
                return equals == Some(hostname);
            }
            let name = selector["attribute_name"].as_str().unwrap();
            let Some(attribute) = attributes.iter().find(|have| have.name == name) else {
                return false;
            };
            let Some(text) = &attribute.text else {
                return true;
            };
            match predicate["text_matches"]["regex"].as_str() {
                Some(regex) => full_match(regex, &text.value),
                None => equals.is_none_or(|equals| equals == text.value),
            }
        })
    })
}

/// Matches the regular expressions of [`like`]: three texts in order, with anything in between.
fn full_match(regex: &str, text: &str) -> bool {
    let parts: Vec<String> = regex
        .strip_prefix("(?s)")
        .unwrap()
        .split(".*")
        .map(|part| part.replace("\\x{2d}", "-").replace("\\x{2e}", "."))
        .collect();
    let [prefix, part, suffix] = &parts[..] else {
        panic!("{regex}")
    };
    let Some(rest) = text.strip_prefix(prefix.as_str()) else {
        return false;
    };
    let Some(rest) = rest.strip_suffix(suffix.as_str()) else {
        return false;
    };
    rest.contains(part.as_str())
}

fn text() -> impl Strategy<Value = String> {
    prop_oneof![
        Just("a"),
        Just("b"),
        Just("a-b"),
        Just("1-3"),
        Just("2.5"),
        Just("")
    ]
    .prop_map(str::to_owned)
}

fn name() -> impl Strategy<Value = &'static str> {
    prop_oneof![Just("x"), Just("y"), Just("z")]
}

fn condition() -> impl Strategy<Value = String> {
    let leaf = prop_oneof![
        (name(), text()).prop_map(|(name, text)| format!("attributes.{name} == '{text}'")),
        (name(), text()).prop_map(|(name, text)| format!("'{text}' == attributes['{name}']")),
        (name(), text()).prop_map(|(name, text)| format!("attributes.{name} != '{text}'")),
        (name(), text(), text())
            .prop_map(|(name, a, b)| format!("attributes.{name} in ['{a}', '{b}']")),
        (name(), text()).prop_map(|(name, text)| format!("attributes.{name}.startsWith('{text}')")),
        (name(), text()).prop_map(|(name, text)| format!("attributes.{name}.contains('{text}')")),
        (name(), text()).prop_map(|(name, text)| format!("attributes.{name}.endsWith('{text}')")),
        name().prop_map(|name| format!("attributes.{name} >= 2")),
        name().prop_map(|name| format!("attributes.{name} == 2.5")),
        name().prop_map(|name| format!("has(attributes.{name})")),
        name().prop_map(|name| format!("!has(attributes.{name})")),
        Just("hostname == 'h'".to_owned()),
        Just("zone == 'a'".to_owned()),
        Just("true".to_owned()),
    ];
    leaf.prop_recursive(3, 12, 2, |inner| {
        prop_oneof![
            (inner.clone(), inner.clone()).prop_map(|(a, b)| format!("({a}) && ({b})")),
            (inner.clone(), inner.clone()).prop_map(|(a, b)| format!("({a}) || ({b})")),
            inner.clone().prop_map(|a| format!("!({a})")),
            (inner.clone(), inner).prop_map(|(a, b)| format!("({a}) ? ({b}) : true")),
        ]
    })
}

fn attribute() -> impl Strategy<Value = Attribute> {
    let value = prop_oneof![
        text().prop_map(|text| json!({"type": "TEXT", "text": {"value": text}})),
        (0..4_u32).prop_map(|n| json!({"type": "SCALAR", "scalar": {"value": f64::from(n) + 0.5}})),
        Just(json!({"type": "RANGES", "ranges": {"range": [{"begin": 1, "end": 3}]}})),
    ];
    (name(), value).prop_map(|(name, mut value)| {
        value["name"] = json!(name);
        serde_json::from_value(value).expect("an attribute")
    })
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(400))]

    /// The master may send useless offers, but must never hold back a useful one.
    #[test]
    fn constraints_never_hold_back_a_useful_offer(
        conditions in prop::collection::vec(condition(), 1..4),
        attributes in prop::collection::vec(attribute(), 0..4),
        hostname in prop_oneof![Just("h"), Just("g")],
    ) {
        let shapes: Vec<Shape> = conditions.iter().map(|source| shape(1, Some(source))).collect();
        let (mut sent, call) = sent(&shapes);
        let mut seen = Map::new();
        for attribute in &attributes {
            // The first of several attributes with the same name counts.
            seen.entry(attribute.name.clone()).or_insert(attribute_value(attribute));
        }
        let context = json!({"attributes": seen, "hostname": hostname, "region": "", "zone": "a"});
        for shape in &shapes {
            prop_assert!(sent.cover("r", std::slice::from_ref(shape)), "{shape:?}");
            let holds = shape.require.as_ref().is_some_and(|require| require.holds(&context) == Ok(true));
            prop_assert!(
                !holds || master_offers(&call, hostname, &attributes),
                "{shape:?} fits on {attributes:?} of {hostname}, which is held back by {call:?}"
            );
        }
    }
}
