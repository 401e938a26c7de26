//! Explains a failed system call. A sandbox can reject any call with any error, so "Invalid
//! argument" alone tells an operator nothing.

use std::io;

/// For `map_err`. `purpose` completes the words "which the node needs to".
pub(crate) fn failed<E: Into<io::Error>>(
    call: &'static str,
    purpose: &'static str,
) -> impl Fn(E) -> io::Error {
    move |error| {
        let error = error.into();
        let remedy = "check the resource limits, and that no sandbox forbids this call";
        let text = format!("{call}, which the node needs to {purpose}: {error}: {remedy}");
        io::Error::new(error.kind(), text)
    }
}
