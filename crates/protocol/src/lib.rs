//! Formats that Meson's processes exchange, except for the protocols of Mesos and Raft.
//!
//! * [`api`]: bodies of the HTTP API, for the server and its clients.
//! * [`task`]: messages between a coordinator and the executor of an attempt.
//! * [`folder`]: the same messages as files, for resource managers that cannot pass them on.
//!   [`files`]: opens such files safely. [`report`]: the files of a report.
//! * [`curves`]: metrics over time, and their summaries. [`heartbeat`]: silence and stacks of running tasks.
//! * [`pod`]: the result of an attempt in a Kubernetes Pod. [`worker`]: tasks that run several attempts.
//!   [`spark`]: the master of a step that starts Spark.
//! * [`shell`]: the user's environment variables, for steps on the same machine. [`real_folder`]: their folder.
//!   [`gpus`]: the GPUs of a machine.
//! * [`stamps`], `packages`: the state of data outside of a project. [`check`]: the task that reads it on an agent.
//! * [`wire`]: the encoding of messages: a version byte, MessagePack and a size limit.
//! * [`token`]: access tokens of the HTTP API. [`secret`]: the file with the cluster's secret.
//!   [`origin`]: rejects requests of foreign web pages.
//! * [`backup`]: the folder of a backup. [`notification`]: messages to people and other programs.
//! * [`machine_file`]: what a machine needs to become a coordinator. [`agent_files`]: the folders of executors.
//! * [`serving`]: which coordinators can run the broker of a pool.
//! * [`survival`]: what stops without each part of a cluster. [`moments`]: aimed faults of `mesonctl chaos`.
//!
//! `task` uses `token` and `wire`, `api` and `secret` use `token`, `folder` uses `files`, and `stamps` uses `packages`.
//! `worker` uses `task`, and `survival` uses `api` and `serving`. There are no other imports between these modules.

pub mod agent_files;
pub mod api;
pub mod backup;
pub mod calls;
pub mod check;
pub mod curves;
pub mod files;
pub mod folder;
pub mod gpus;
pub mod heartbeat;
pub mod logs;
pub mod machine_file;
pub mod moments;
pub mod notification;
pub mod origin;
mod packages;
pub mod pod;
pub mod real_folder;
pub mod report;
pub mod secret;
pub mod serving;
pub mod shell;
pub mod spark;
pub mod stamps;
pub mod survival;
pub mod task;
pub mod token;
pub mod wire;
pub mod worker;
