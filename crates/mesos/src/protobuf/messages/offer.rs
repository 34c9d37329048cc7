//! Offers and the operations on them.

use super::*;

messages! {
    Offer for types::Offer {
        1 id: required message OfferId;
        2 framework_id: required message FrameworkId;
        3 agent_id: required message AgentId;
        4 hostname: required string;
        5 resources: repeated message Resource;
        6 executor_ids: repeated message ExecutorId;
        7 attributes: repeated message Attribute;
        8 url: optional message Url;
        9 unavailability: optional message Unavailability;
        10 allocation_info: optional message AllocationInfo;
        11 domain: optional message DomainInfo;
    }
    Operation for types::Operation {
        1 kind: defaulted enum OFFER_OPERATION_TYPE;
        2 launch: optional message Launch;
    }
    Launch for types::Launch {
        1 task_infos: repeated message TaskInfo;
    }
    InverseOffer for types::InverseOffer {
        1 id: required message OfferId;
        2 url: optional message Url;
        3 framework_id: required message FrameworkId;
        4 agent_id: optional message AgentId;
        5 unavailability: required message Unavailability;
        6 resources: repeated message Resource;
    }
    Filters for types::Filters {
        1 refuse_seconds: optional double;
    }
}

enums! {
    OFFER_OPERATION_TYPE {
        UNKNOWN = 0;
        LAUNCH = 1;
        RESERVE = 2;
        UNRESERVE = 3;
        CREATE = 4;
        DESTROY = 5;
        LAUNCH_GROUP = 6;
        GROW_VOLUME = 11;
        SHRINK_VOLUME = 12;
        CREATE_DISK = 13;
        DESTROY_DISK = 14;
    }
}
