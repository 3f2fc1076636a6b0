//! Volumes of a stack.

use super::{Options, external};
use crate::node::Node;
use crate::value::Context;
use crate::value::Support::Used;
use crate::value::object::object;
use crate::value::pairs::Labels;

object! {
    /// A volume, whose data outlives containers.
    Volume {
        /// Name in the cluster; default: the name of the stack, `_` and the key.
        name: Option<String> = Used("");
        /// Driver; default: `local`.
        driver: Option<String> = Used("");
        /// Options of the driver.
        driver_opts: Options = Used("");
        /// True if the volume is not part of the stack.
        external: bool = Used("not with `driver`, `driver_opts` or `labels`; a volume that does not exist yet is created when it is mounted");
        /// Labels of the volume.
        labels: Labels = Used("");
    }
    with {
        fn long(node: &mut Node, context: &mut Context<'_>) {
            external(node, context);
        }
    }
}
