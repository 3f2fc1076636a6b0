//! State of the machine, for alerts, `swarmctl check` and `docker info`.

use std::time::Duration;

use swarm_proto::v1;
use swarm_types::time::Timestamp;
use swarm_worker_executor::{Answered, CollectorState, Executor};
use tonic::Status;

use super::status;
use crate::dial::Dialer;

pub(super) async fn state(
    executor: &dyn Executor,
    dialer: Option<&dyn Dialer>,
) -> Result<v1::GetMachineStateResponse, Status> {
    // The rest is of use without them.
    let requests = executor.networks().answered().await.unwrap_or_default();
    let log_collectors = executor.log_collectors().into_iter().map(collector).collect();
    // Read last, so that the clock is that of the answer.
    let state = executor.machine_state().map_err(status)?;
    let (end, life) = dialer
        .map_or((Timestamp::ZERO, Duration::ZERO), |own| (own.certificate_end(), own.certificate_life()));
    let out = |(service, Answered { all, errors })| v1::ServiceRequests { service, answered: all, errors };
    let served = executor.networks().certificates().borrow().clone().into_iter();
    let certificates =
        served.map(|(name, state)| v1::ServedCertificate { name, expires_at_ms: state.end.0, id: state.id });
    Ok(v1::GetMachineStateResponse {
        clock_ms: state.clock.0,
        disk_bytes: state.disk_bytes,
        free_disk_bytes: state.free_disk_bytes,
        files: state.files,
        free_files: state.free_files,
        memory_bytes: state.memory_bytes,
        free_memory_bytes: state.free_memory_bytes,
        cert_expires_at_ms: end.0,
        requests: requests.into_iter().map(out).collect(),
        cert_life_ms: u64::try_from(life.as_millis()).unwrap_or(u64::MAX),
        cdi_devices: executor.cdi_devices(),
        certificates: certificates.collect(),
        log_collectors,
        pool: executor.volumes().pool().map(|pool| v1::PoolState {
            used_bytes: pool.used_bytes,
            free_bytes: pool.free_bytes,
            error: pool.error,
        }),
    })
}

fn collector(state: CollectorState) -> v1::LogCollector {
    let CollectorState {
        driver,
        address,
        containers,
        error,
        sent_lines,
        dropped_lines,
        has_dropped_recently,
    } = state;
    v1::LogCollector { driver, address, containers, error, sent_lines, dropped_lines, has_dropped_recently }
}
