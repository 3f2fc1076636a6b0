//! Commands for alerts and their receivers.

use std::sync::Arc;
use std::time::Duration;

use swarm_manager_core::control::alert;
use swarm_manager_core::monitoring::alert::{Current, current};
use swarm_manager_core::monitoring::why::Query;
use swarm_manager_core::store::View;
use swarm_proto::{convert, v1};
use swarm_sys::lock;
use swarm_types::alert::Alerts;
use tonic::Status;

use crate::monitoring;
use crate::shared::Shared;

pub(super) async fn list(
    shared: &Arc<Shared>,
    view: View,
    request: v1::ListAlertsRequest,
) -> Result<v1::ListAlertsResponse, Status> {
    let (measured, calming) = (monitoring::alert::known(shared, &view), lock(&shared.calming_alerts).clone());
    let list = move |query: &Query<'_>| current(query, measured, &calming, request.without_verdicts);
    let Current { alerts, recovered } = super::why::with_query(shared, view, list).await?;
    let recovered = v1::Alerts::from(&Alerts { all: recovered, ..Alerts::default() }).all;
    Ok(v1::ListAlertsResponse { alerts: Some((&alerts).into()), recovered })
}

pub(super) async fn change(
    shared: &Shared,
    request: v1::ChangeAlertsRequest,
) -> Result<v1::ChangeAlertsResponse, Status> {
    let v1::ChangeAlertsRequest { put_receiver, remove_receiver, silence, silence_ms } = request;
    let put = put_receiver.map(|receiver| {
        let (name, format) = (receiver.name.clone(), receiver.format.clone());
        let receiver = convert::receiver_in(receiver);
        let unknown = || Status::invalid_argument(format!("format: `{format}` is unknown"));
        receiver.map(|receiver| (name, receiver)).ok_or_else(unknown)
    });
    let put = put.transpose()?;
    shared
        .write(|draft, _| {
            if let Some((name, receiver)) = &put {
                alert::put_receiver(draft, name, receiver.clone())?;
            }
            if !remove_receiver.is_empty() {
                alert::remove_receiver(draft, &remove_receiver)?;
            }
            if !silence.is_empty() {
                alert::silence(draft, &silence, Duration::from_millis(silence_ms))?;
            }
            Ok(())
        })
        .await?;
    Ok(v1::ChangeAlertsResponse {})
}

pub(super) async fn test(
    shared: &Shared,
    request: v1::TestAlertsRequest,
) -> Result<v1::TestAlertsResponse, Status> {
    let sent = monitoring::alert::test(shared, &request.receiver).await?;
    let sent = sent.into_iter().map(|(receiver, error)| v1::SentTest { receiver, error }).collect();
    Ok(v1::TestAlertsResponse { sent })
}
