//! Calls and events of the scheduler API (`scheduler.proto`).

use super::*;
use crate::scheduler;

messages! {
    Event for scheduler::event_wire::Wire {
        1 kind: optional enum EVENT_TYPE;
        2 subscribed: optional message Subscribed;
        3 offers: optional message Offers;
        4 rescind: optional message Rescind;
        5 update: optional message Update;
        6 message: optional message ExecutorMessage;
        7 failure: optional message Failure;
        8 error: optional message ErrorEvent;
        9 inverse_offers: optional message InverseOffers;
        10 rescind_inverse_offer: optional message RescindInverseOffer;
    }
    Subscribed for scheduler::Subscribed {
        1 framework_id: required message FrameworkId;
        2 heartbeat_interval_seconds: optional double;
        3 master_info: optional message MasterInfo;
    }
    Offers for scheduler::Offers {
        1 offers: repeated message Offer;
    }
    InverseOffers for scheduler::InverseOffers {
        1 inverse_offers: repeated message InverseOffer;
    }
    Rescind for scheduler::Rescind {
        1 offer_id: required message OfferId;
    }
    RescindInverseOffer for scheduler::RescindInverseOffer {
        1 inverse_offer_id: required message OfferId;
    }
    Update for scheduler::Update {
        1 status: required message TaskStatus;
    }
    Failure for scheduler::Failure {
        1 agent_id: optional message AgentId;
        2 executor_id: optional message ExecutorId;
        3 status: optional int32;
    }
    ErrorEvent for scheduler::Error {
        1 message: required string;
    }
    Call for scheduler::call_wire::Wire {
        1 framework_id: optional message FrameworkId;
        2 kind: optional enum CALL_TYPE;
        3 subscribe: optional message Subscribe;
        4 accept: optional message Accept;
        5 decline: optional message Decline;
        6 kill: optional message Kill;
        7 shutdown: optional message Shutdown;
        8 acknowledge: optional message Acknowledge;
        9 reconcile: optional message Reconcile;
        10 message: optional message ExecutorMessage;
        13 accept_inverse_offers: optional message InverseOfferAnswer;
        14 decline_inverse_offers: optional message InverseOfferAnswer;
        15 revive: optional message Roles;
        16 suppress: optional message Roles;
        19 update_framework: optional message UpdateFramework;
    }
    Subscribe for scheduler::Subscribe {
        1 framework_info: required message FrameworkInfo;
        2 suppressed_roles: repeated string;
        3 offer_constraints: optional message OfferConstraints;
    }
    Accept for scheduler::Accept {
        1 offer_ids: repeated message OfferId;
        2 operations: repeated message Operation;
        3 filters: optional message Filters;
    }
    Decline for scheduler::Decline {
        1 offer_ids: repeated message OfferId;
        2 filters: optional message Filters;
    }
    InverseOfferAnswer for scheduler::InverseOfferAnswer {
        1 inverse_offer_ids: repeated message OfferId;
        2 filters: optional message Filters;
    }
    Roles for scheduler::Roles {
        1 roles: repeated string;
    }
    Kill for scheduler::Kill {
        1 task_id: required message TaskId;
        2 agent_id: optional message AgentId;
        3 kill_policy: optional message KillPolicy;
    }
    Shutdown for scheduler::Shutdown {
        1 executor_id: required message ExecutorId;
        2 agent_id: required message AgentId;
    }
    Acknowledge for scheduler::Acknowledge {
        1 agent_id: required message AgentId;
        2 task_id: required message TaskId;
        3 uuid: required bytes;
    }
    Reconcile for scheduler::Reconcile {
        1 tasks: repeated message ReconcileTask;
    }
    ReconcileTask for scheduler::ReconcileTask {
        1 task_id: required message TaskId;
        2 agent_id: optional message AgentId;
    }
    ExecutorMessage for scheduler::Message {
        1 agent_id: required message AgentId;
        2 executor_id: required message ExecutorId;
        3 data: required bytes;
    }
    UpdateFramework for scheduler::UpdateFramework {
        1 framework_info: required message FrameworkInfo;
        2 suppressed_roles: repeated string;
        3 offer_constraints: optional message OfferConstraints;
    }
}

enums! {
    EVENT_TYPE {
        UNKNOWN = 0;
        SUBSCRIBED = 1;
        OFFERS = 2;
        RESCIND = 3;
        UPDATE = 4;
        MESSAGE = 5;
        FAILURE = 6;
        ERROR = 7;
        HEARTBEAT = 8;
        INVERSE_OFFERS = 9;
        RESCIND_INVERSE_OFFER = 10;
        UPDATE_OPERATION_STATUS = 11;
    }
    CALL_TYPE {
        UNKNOWN = 0;
        SUBSCRIBE = 1;
        TEARDOWN = 2;
        ACCEPT = 3;
        DECLINE = 4;
        REVIVE = 5;
        KILL = 6;
        SHUTDOWN = 7;
        ACKNOWLEDGE = 8;
        RECONCILE = 9;
        MESSAGE = 10;
        REQUEST = 11;
        SUPPRESS = 12;
        ACCEPT_INVERSE_OFFERS = 13;
        DECLINE_INVERSE_OFFERS = 14;
        ACKNOWLEDGE_OPERATION_STATUS = 15;
        RECONCILE_OPERATIONS = 16;
        UPDATE_FRAMEWORK = 17;
    }
}
