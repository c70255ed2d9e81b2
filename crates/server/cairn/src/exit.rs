//! The ways in which the process ends.

use std::io::Write;

/// Ends the process without running C++ exit handlers, which would destroy objects that RocksDB's threads still use.
/// Everything that must be durable already is.
pub fn end(code: i32) -> ! {
    let _may_be_closed = std::io::stdout().flush();
    #[cfg(profile_generate)]
    write_profile();
    // SAFETY: it does not return, and nothing else is asked of it.
    unsafe { libc::_exit(code) }
}

/// Does the work of the exit handler of an instrumented build (scripts/pgo).
#[cfg(profile_generate)]
fn write_profile() {
    // SAFETY: LLVM's profiler runtime defines it with this signature.
    unsafe extern "C" {
        safe fn __llvm_profile_write_file() -> libc::c_int;
    }
    __llvm_profile_write_file();
}

/// Makes `cairn status | head` exit quietly, as other commands do. SIGPIPE must stay ignored, because a TLS write to a
/// closed socket would raise it too.
pub fn exit_quietly_when_output_closes() {
    let default_hook = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        let broken_pipe = std::io::Error::from_raw_os_error(libc::EPIPE);
        if panic.payload_as_str() == Some(format!("failed printing to stdout: {broken_pipe}").as_str()) {
            exit_for_closed_output();
        }
        default_hook(panic);
    }));
}

/// Exits with the code that a shell reports for SIGPIPE.
pub fn exit_for_closed_output() -> ! {
    // SAFETY: it takes a number and does not return.
    unsafe { libc::_exit(128 + libc::SIGPIPE) }
}
