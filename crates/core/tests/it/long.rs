//! What expressions keep of values: the order of keys, special numbers, and the parts of long values.

use meson_core::expression::{ArtifactRef, Expression};
use serde_json::{Value, json};

fn context() -> Value {
    let outline = json!({
        "values": {"rmse": 0.5},
        "outlines": {"a/b": {"length": 3, "values": {"0": "first"}}},
    });
    let long = json!({"name": "result.value.json", "digest": "sha256:00", "bytes": 90_000, "outline": outline});
    json!({
        "fit": {"result": {"$artifact": long}},
        "all": [{"z": 1, "a": 2}, {"a": 3, "z": {"$float": "nan"}}],
    })
}

fn eval(source: &str) -> Value {
    Expression(source.to_owned()).evaluate(&context()).unwrap()
}

#[test]
fn keys_keep_their_order_and_nan_stays_nan() {
    let all = context()["all"].to_string();
    for source in ["all", "[all[0], all[1]]", "all.filter(x, x.a > 0)"] {
        assert_eq!(eval(source).to_string(), all, "{source}");
    }
    assert_eq!(eval("{'z': -1, 'a': 2}").to_string(), r#"{"z":-1,"a":2}"#);
    assert_eq!(eval("all[1].z == all[1].z && all[1].z < 1"), json!(false));
}

#[test]
fn short_parts_of_a_long_value_are_values() {
    assert_eq!(eval("fit.result.rmse"), json!(0.5));
    assert_eq!(eval("fit.result.rmse < 1"), json!(true));
    assert_eq!(eval("fit.result['a/b'][0]"), json!("first"));
    assert_eq!(
        eval("[fit.result, fit.result.rmse]")[0],
        context()["fit"]["result"]
    );
}

#[test]
fn loop_over_a_long_list_gets_references_to_its_items() {
    let list = Expression("fit.result['a/b']".to_owned())
        .compile()
        .unwrap();
    let items = list.list(&context()).unwrap();
    assert_eq!((items.len(), &items[0]), (3, &json!("first")));
    let last = ArtifactRef::from_value(&items[2]).unwrap();
    let (whole, pointer) = last.as_part().unwrap();
    assert_eq!((&*whole.name, pointer), ("result.value.json", "/a~1b/2"));
}

#[test]
fn errors_name_the_size_as_their_cause() {
    let beyond = Expression("fit.result['a/b'][3]".to_owned()).evaluate(&context());
    assert!(beyond.unwrap_err().to_string().contains("64 KiB"));
    let list = Expression("fit.result".to_owned()).compile().unwrap();
    assert!(
        list.list(&context())
            .unwrap_err()
            .to_string()
            .contains("64 KiB")
    );
}
