//! The folders in which executors leave files. `mesonctl store` measures and frees them on the machine of `mesond dev`.

/// In a sandbox, each of these has a folder for each task, with the id of that task as its name.
pub const TASKS: &str = "tasks";
pub const LOGS: &str = "logs";

/// In the cache of a user: inputs and environments, and the parts of large projects.
pub const INPUTS: &str = "inputs";
pub const PARTS: &str = "parts";
/// Also there: the models that libraries have downloaded.
pub const MODELS: &str = "models";
