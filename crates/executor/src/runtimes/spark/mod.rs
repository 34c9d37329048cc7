//! Spark applications and Hive queries.
//!
//! | module | job |
//! |---|---|
//! | [`find`] | searches the requested version of Spark |
//! | [`site`] | reads the settings of that installation |
//! | [`submit`] | decides the master and the properties, and builds the command line |
//! | [`shared`] | keeps the attempt's folder where Spark's workers see it |
//! | [`modules`] | sends Python modules to Spark's executors |
//! | [`standalone`] | follows and ends applications on a standalone master |
//! | [`progress`] | reads the progress from the driver |
//! | [`log`] | finds the reason of a failure |
//! | [`written`] | finds files that have stayed on other machines |

pub mod find;
pub mod log;
pub mod modules;
pub mod progress;
pub mod shared;
pub mod site;
pub mod standalone;
pub mod submit;
pub mod written;
