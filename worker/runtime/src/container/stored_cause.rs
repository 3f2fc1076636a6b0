//! Causes of exits whose record has only a message. The supervisors that write such records outlive an upgrade.

use super::{Cause, Exit};

/// Returns the exit with the cause that its message names, unless it has one.
pub(super) fn with_cause(exit: Exit) -> Exit {
    if exit.cause != Cause::Unrecorded {
        return exit;
    }
    let cause = match exit.error.as_deref().unwrap_or_default() {
        "supervisor lost" => Cause::SupervisorLost,
        "node stopped" => Cause::NodeStopped,
        message if message.starts_with("its lease has ended") => Cause::LeaseEnded,
        _ => Cause::Other,
    };
    Exit { cause, ..exit }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_record_without_a_cause_is_read_by_its_message() {
        for (fields, cause) in [
            (r#""error":null"#, Cause::Other),
            (r#""error":"supervisor lost""#, Cause::SupervisorLost),
            (r#""error":"node stopped""#, Cause::NodeStopped),
            (r#""error":"its lease has ended: no manager has responded for 30s""#, Cause::LeaseEnded),
            (r#""error":"any words","cause":"lease_ended""#, Cause::LeaseEnded),
            (r#""error":"node stopped","cause":"other""#, Cause::Other),
        ] {
            let record =
                format!(r#"{{"code":1,"signal":null,"oom_killed":false,"finished_at_ms":9,{fields}}}"#);
            assert_eq!(with_cause(serde_json::from_str(&record).unwrap()).cause, cause, "{fields}");
        }
    }
}
