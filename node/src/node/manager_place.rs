//! [`ManagerPlace`]: the addresses of a manager that starts a cluster.

use std::net::{IpAddr, SocketAddr};

use swarm_proto::v1;
use tonic::Status;

use super::{bad_addr, listen_for};
use crate::addr;

/// Addresses and availability of the first manager of a cluster.
pub(super) struct ManagerPlace {
    pub(super) advertise: SocketAddr,
    pub(super) listen: SocketAddr,
    pub(super) data_path: Option<IpAddr>,
    pub(super) availability: v1::Availability,
    /// Doubt about the advertised address.
    pub(super) warning: Option<String>,
}

impl ManagerPlace {
    /// Reads the addresses in a request, and replaces missing ones by those of this machine.
    pub(super) fn read(request: &v1::InitRequest) -> Result<ManagerPlace, Status> {
        let known = addr::candidates().map_err(|e| bad_addr(&e))?;
        let listen = addr::listen(&request.listen_addr, &known).map_err(|e| bad_addr(&e))?;
        let advertise =
            addr::advertise(&request.advertise_addr, listen, None, &known).map_err(|e| bad_addr(&e))?;
        let data_path = addr::data_path(&request.data_path_addr, &known).map_err(|e| bad_addr(&e))?;
        let data_path = data_path.or_else(|| addr::translated(advertise, &known));
        let availability = v1::Availability::try_from(request.availability)
            .map_err(|e| Status::invalid_argument(format!("availability: {e}")))?;
        let (listen, warning) = (listen_for(listen, advertise), addr::led_here(advertise, &known));
        Ok(ManagerPlace { advertise, listen, data_path, availability, warning })
    }
}
