//! Spark applications. [`find`] searches the requested version of Spark, [`submit`] builds the command line, and
//! [`progress`] reads the progress from the REST API of the driver.

pub mod find;
pub mod progress;
pub mod submit;
