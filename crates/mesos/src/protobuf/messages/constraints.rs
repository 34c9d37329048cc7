//! Offer constraints of `scheduler.proto`: a framework can limit the agents that it gets offers of.

use super::*;

messages! {
    AttributeConstraint for Json {
        1 selector: optional message Selector;
        2 predicate: optional message Predicate;
    }
    Selector for Json {
        1 pseudoattribute_type: optional enum ATTRIBUTE_CONSTRAINT_SELECTOR_PSEUDOATTRIBUTE_TYPE;
        2 attribute_name: optional string;
    }
    Predicate for Json {
        1 exists: optional message Empty;
        2 not_exists: optional message Empty;
        3 text_equals: optional message TextEquals;
        4 text_not_equals: optional message TextEquals;
        5 text_matches: optional message TextMatches;
        6 text_not_matches: optional message TextMatches;
    }
    TextEquals for Json {
        1 value: optional string;
    }
    TextMatches for Json {
        1 regex: optional string;
    }
    OfferConstraints for Json {
        1 role_constraints: map message RoleConstraints;
    }
    RoleConstraints for Json {
        1 groups: repeated message ConstraintGroup;
    }
    ConstraintGroup for Json {
        1 attribute_constraints: repeated message AttributeConstraint;
    }
}

enums! {
    ATTRIBUTE_CONSTRAINT_SELECTOR_PSEUDOATTRIBUTE_TYPE {
        UNKNOWN = 0;
        HOSTNAME = 1;
        REGION = 2;
        ZONE = 3;
    }
}
