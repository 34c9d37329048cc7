//! Tasks, executors, their commands, and task statuses.

use super::*;

messages! {
    KillPolicy for types::KillPolicy {
        1 grace_period: optional message DurationInfo;
    }
    CommandInfo for types::CommandInfo {
        1 uris: repeated message Uri;
        2 environment: optional message Environment;
        3 value: optional string;
        5 user: optional string;
        6 shell: optional bool;
        7 arguments: repeated string;
    }
    Uri for types::Uri {
        1 value: required string;
        2 executable: optional bool;
        4 cache: optional bool;
        5 output_file: optional string;
    }
    ExecutorInfo for types::ExecutorInfo {
        1 executor_id: required message ExecutorId;
        4 data: optional bytes;
        5 resources: repeated message Resource;
        7 command: optional message CommandInfo;
        8 framework_id: optional message FrameworkId;
        9 name: optional string;
        13 shutdown_grace_period: optional message DurationInfo;
        15 kind: optional enum EXECUTOR_INFO_TYPE;
    }
    TaskInfo for types::TaskInfo {
        1 name: required string;
        2 task_id: required message TaskId;
        3 agent_id: required message AgentId;
        4 resources: repeated message Resource;
        5 executor: optional message ExecutorInfo;
        6 data: optional bytes;
        7 command: optional message CommandInfo;
        10 labels: optional message Labels;
        12 kill_policy: optional message KillPolicy;
    }
    TaskResourceLimitation for types::TaskResourceLimitation {
        1 resources: repeated message Resource;
    }
    TaskStatus for types::TaskStatus {
        1 task_id: required message TaskId;
        2 state: defaulted enum TASK_STATE;
        3 data: optional bytes;
        4 message: optional string;
        5 agent_id: optional message AgentId;
        6 timestamp: optional double;
        7 executor_id: optional message ExecutorId;
        8 healthy: optional bool;
        9 source: optional enum TASK_STATUS_SOURCE;
        10 reason: optional enum TASK_STATUS_REASON;
        11 uuid: optional bytes;
        13 container_status: optional message ContainerStatus;
        14 unreachable_time: optional message TimeInfo;
        16 limitation: optional message TaskResourceLimitation;
    }
    ContainerStatus for types::ContainerStatus {
        3 executor_pid: optional uint32;
        4 container_id: optional message ContainerId;
    }
    Environment for types::Environment {
        1 variables: repeated message EnvironmentVariable;
    }
    EnvironmentVariable for types::EnvironmentVariable {
        1 name: required string;
        2 value: optional string;
    }
}

enums! {
    EXECUTOR_INFO_TYPE {
        UNKNOWN = 0;
        DEFAULT = 1;
        CUSTOM = 2;
    }
    TASK_STATE {
        TASK_STARTING = 0;
        TASK_RUNNING = 1;
        TASK_FINISHED = 2;
        TASK_FAILED = 3;
        TASK_KILLED = 4;
        TASK_LOST = 5;
        TASK_STAGING = 6;
        TASK_ERROR = 7;
        TASK_KILLING = 8;
        TASK_DROPPED = 9;
        TASK_UNREACHABLE = 10;
        TASK_GONE = 11;
        TASK_GONE_BY_OPERATOR = 12;
        TASK_UNKNOWN = 13;
    }
    TASK_STATUS_SOURCE {
        SOURCE_MASTER = 0;
        SOURCE_AGENT = 1;
        SOURCE_EXECUTOR = 2;
    }
    TASK_STATUS_REASON {
        REASON_COMMAND_EXECUTOR_FAILED = 0;
        REASON_EXECUTOR_TERMINATED = 1;
        REASON_EXECUTOR_UNREGISTERED = 2;
        REASON_FRAMEWORK_REMOVED = 3;
        REASON_GC_ERROR = 4;
        REASON_INVALID_FRAMEWORKID = 5;
        REASON_INVALID_OFFERS = 6;
        REASON_MASTER_DISCONNECTED = 7;
        REASON_CONTAINER_LIMITATION_MEMORY = 8;
        REASON_RECONCILIATION = 9;
        REASON_AGENT_DISCONNECTED = 10;
        REASON_AGENT_REMOVED = 11;
        REASON_AGENT_RESTARTED = 12;
        REASON_AGENT_UNKNOWN = 13;
        REASON_TASK_INVALID = 14;
        REASON_TASK_UNAUTHORIZED = 15;
        REASON_TASK_UNKNOWN = 16;
        REASON_CONTAINER_PREEMPTED = 17;
        REASON_RESOURCES_UNKNOWN = 18;
        REASON_CONTAINER_LIMITATION = 19;
        REASON_CONTAINER_LIMITATION_DISK = 20;
        REASON_CONTAINER_LAUNCH_FAILED = 21;
        REASON_CONTAINER_UPDATE_FAILED = 22;
        REASON_EXECUTOR_REGISTRATION_TIMEOUT = 23;
        REASON_EXECUTOR_REREGISTRATION_TIMEOUT = 24;
        REASON_TASK_GROUP_INVALID = 25;
        REASON_TASK_GROUP_UNAUTHORIZED = 26;
        REASON_IO_SWITCHBOARD_EXITED = 27;
        REASON_TASK_CHECK_STATUS_UPDATED = 28;
        REASON_TASK_HEALTH_CHECK_STATUS_UPDATED = 29;
        REASON_TASK_KILLED_DURING_LAUNCH = 30;
        REASON_AGENT_REMOVED_BY_OPERATOR = 31;
        REASON_AGENT_REREGISTERED = 32;
        REASON_MAX_COMPLETION_TIME_REACHED = 33;
        REASON_AGENT_DRAINING = 34;
    }
}
