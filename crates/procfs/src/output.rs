//! The standard output of this process.

/// Ends the program silently if the reader of its output has ended, as `head` does. `println!` panics then.
pub fn exit_if_output_is_closed() {
    /// The exit code of a process that SIGPIPE has ended.
    const CLOSED: i32 = 141;
    let usual = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        let message = panic.payload_as_str().unwrap_or_default();
        if message.starts_with("failed printing to stdout: Broken pipe") {
            std::process::exit(CLOSED);
        }
        usual(panic);
    }));
}
