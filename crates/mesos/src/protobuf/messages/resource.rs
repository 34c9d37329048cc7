//! Resources with their reservations and disks.

use super::*;

messages! {
    Resource for types::Resource {
        1 name: required string;
        2 kind: required enum VALUE_TYPE;
        3 scalar: optional message Scalar;
        4 ranges: optional message Ranges;
        5 set: optional message Set;
        6 role: optional string;
        7 disk: optional message DiskInfo;
        8 reservation: optional message Reservation;
        9 revocable: optional message Empty;
        10 shared: optional message Empty;
        11 allocation_info: optional message AllocationInfo;
        12 provider_id: optional message ResourceProviderId;
        13 reservations: repeated message Reservation;
    }
    AllocationInfo for types::AllocationInfo {
        1 role: optional string;
    }
    Reservation for types::Reservation {
        1 principal: optional string;
        2 labels: optional message Labels;
        3 role: optional string;
        4 kind: optional enum RESOURCE_RESERVATION_INFO_TYPE;
    }
    DiskInfo for Json {
        1 persistence: optional message DiskPersistence;
        3 source: optional message DiskSource;
    }
    DiskPersistence for Json {
        1 id: optional string;
        2 principal: optional string;
    }
    DiskSource for Json {
        1 kind: optional enum RESOURCE_DISK_INFO_SOURCE_TYPE;
        2 path: optional message DiskRoot;
        3 mount: optional message DiskRoot;
        4 id: optional string;
        5 metadata: optional message JsonLabels;
        6 profile: optional string;
        7 vendor: optional string;
    }
    DiskRoot for Json {
        1 root: optional string;
    }
    Empty for Json {}
}

enums! {
    RESOURCE_RESERVATION_INFO_TYPE {
        UNKNOWN = 0;
        STATIC = 1;
        DYNAMIC = 2;
    }
    RESOURCE_DISK_INFO_SOURCE_TYPE {
        UNKNOWN = 0;
        PATH = 1;
        MOUNT = 2;
        BLOCK = 3;
        RAW = 4;
    }
}
