//! Messages that describe frameworks, masters and agents.

use super::*;

messages! {
    Address for types::Address {
        1 hostname: optional string;
        2 ip: optional string;
        3 port: required int32;
    }
    Url for types::Url {
        1 scheme: required string;
        2 address: required message Address;
        3 path: optional string;
    }
    FrameworkInfo for types::FrameworkInfo {
        1 user: required string;
        2 name: required string;
        3 id: optional message FrameworkId;
        4 failover_timeout: optional double;
        5 checkpoint: optional bool;
        6 role: optional string;
        7 hostname: optional string;
        8 principal: optional string;
        9 webui_url: optional string;
        10 capabilities: repeated message FrameworkCapability;
        12 roles: repeated string;
        13 offer_filters: map message OfferFilters;
    }
    FrameworkCapability for types::Capability {
        1 kind: required enum FRAMEWORK_INFO_CAPABILITY_TYPE;
    }
    DomainInfo for types::DomainInfo {
        1 fault_domain: optional message FaultDomain;
    }
    FaultDomain for types::FaultDomain {
        1 region: required message Named;
        2 zone: required message Named;
    }
    Named for types::Named {
        1 name: required string;
    }
    MasterInfo for types::MasterInfo {
        1 id: required string;
        2 ip: defaulted uint32;
        3 port: optional uint32;
        4 pid: optional string;
        5 hostname: optional string;
        6 version: optional string;
        7 address: optional message Address;
        8 domain: optional message DomainInfo;
        9 capabilities: repeated message MasterCapability;
    }
    MasterCapability for types::Capability {
        1 kind: required enum MASTER_INFO_CAPABILITY_TYPE;
    }
    OfferFilters for Json {
        1 min_allocatable_resources: optional message MinAllocatableResources;
    }
    ResourceQuantities for Json {
        1 quantities: map message JsonScalar;
    }
    MinAllocatableResources for Json {
        1 quantities: repeated message ResourceQuantities;
    }
}

enums! {
    FRAMEWORK_INFO_CAPABILITY_TYPE {
        UNKNOWN = 0;
        REVOCABLE_RESOURCES = 1;
        TASK_KILLING_STATE = 2;
        GPU_RESOURCES = 3;
        SHARED_RESOURCES = 4;
        PARTITION_AWARE = 5;
        MULTI_ROLE = 6;
        RESERVATION_REFINEMENT = 7;
        REGION_AWARE = 8;
    }
    MASTER_INFO_CAPABILITY_TYPE {
        UNKNOWN = 0;
        AGENT_UPDATE = 1;
        AGENT_DRAINING = 2;
        QUOTA_V2 = 3;
    }
}
