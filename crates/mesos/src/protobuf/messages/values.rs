//! Ids, times, labels, and the values of resources and attributes.

use super::*;

messages! {
    FrameworkId for types::FrameworkId {
        1 value: required string;
    }
    OfferId for types::OfferId {
        1 value: required string;
    }
    AgentId for types::AgentId {
        1 value: required string;
    }
    TaskId for types::TaskId {
        1 value: required string;
    }
    ExecutorId for types::ExecutorId {
        1 value: required string;
    }
    ContainerId for types::ContainerId {
        1 value: required string;
        2 parent: optional message ContainerId;
    }
    ResourceProviderId for Json {
        1 value: optional string;
    }
    TimeInfo for types::TimeInfo {
        1 nanoseconds: required int64;
    }
    DurationInfo for types::DurationInfo {
        1 nanoseconds: required int64;
    }
    Unavailability for types::Unavailability {
        1 start: required message TimeInfo;
        2 duration: optional message DurationInfo;
    }
    Scalar for types::Scalar {
        1 value: required double;
    }
    Range for types::Range {
        1 begin: required uint64;
        2 end: required uint64;
    }
    Ranges for types::Ranges {
        1 range: repeated message Range;
    }
    Set for types::Set {
        1 item: repeated string;
    }
    Text for types::Text {
        1 value: required string;
    }
    Attribute for types::Attribute {
        1 name: required string;
        2 kind: required enum VALUE_TYPE;
        3 scalar: optional message Scalar;
        4 ranges: optional message Ranges;
        5 text: optional message Text;
        6 set: optional message Set;
    }
    Labels for types::Labels {
        1 labels: repeated message Label;
    }
    Label for types::Label {
        1 key: required string;
        2 value: optional string;
    }
    JsonScalar for Json {
        1 value: optional double;
    }
    JsonLabels for Json {
        1 labels: repeated message JsonLabel;
    }
    JsonLabel for Json {
        1 key: optional string;
        2 value: optional string;
    }
}

enums! {
    VALUE_TYPE {
        SCALAR = 0;
        RANGES = 1;
        SET = 2;
        TEXT = 3;
    }
}

impl Convert<Box<types::ContainerId>, Box<ContainerId>> for Plain {
    fn write(&self, id: Box<types::ContainerId>) -> Result<Option<Box<ContainerId>>, Problem> {
        self.write(*id)
    }

    fn read(&self, id: Box<ContainerId>) -> Result<Box<types::ContainerId>, Problem> {
        id.read().map(Box::new).map_err(Problem::Nested)
    }
}
