//! gRPC service for users' commands: `core::control` decides on them, and the log stores the result. One submodule for
//! each kind of object; this module contains shared code and the list of RPCs.

mod address;
mod admin_certificate;
mod alert;
pub(crate) mod apply;
mod backup;
mod cluster;
mod data;
mod domain;
mod dry_run;
mod history;
mod image;
mod loss;
mod middleware;
mod network;
mod node;
mod rebalance;
mod served_domains;
mod service;
mod stack;
mod task;
mod volume;
mod why;

pub(crate) use volume::find_on as find_volume_on;

use std::collections::BTreeSet;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use futures::stream::{BoxStream, Stream, StreamExt};
use swarm_manager_core::store::View;
use swarm_proto::{STALE_METADATA, v1};
use swarm_types::id::NodeId;
use swarm_types::node::{Node, NodeState};
use swarm_types::time::Timestamp;
use tokio::time::Instant;
use tonic::{Request, Response, Status, Streaming};

use crate::backup::BackupStream;
use crate::call::read_barrier::ReadBarriers;
use crate::image::ProgressStream;
use crate::monitoring::audit::RecordStream;
use crate::monitoring::watch::{self, WatchStream};
use crate::monitoring::{events, rollout};
use crate::node::logs::{self, LogStream};
use crate::shared::Shared;
use crate::volume::moving::MoveStream;

use served_domains::list_served;
pub(crate) use service::running;

/// Implements [`v1::control_server::Control`]. Runs on the leader: see [`crate::call::forward`].
#[derive(Clone)]
pub struct ControlApi {
    shared: Arc<Shared>,
    barriers: Arc<ReadBarriers>,
}

impl ControlApi {
    /// Creates the service for a manager.
    pub(crate) fn new(shared: Arc<Shared>) -> Self {
        ControlApi { shared, barriers: Arc::default() }
    }

    /// Returns the state, including everything that was committed before this call.
    async fn view(&self) -> Result<View, Status> {
        let shared = Arc::clone(&self.shared);
        self.barriers.wait(async move { shared.barrier().await }).await?;
        Ok(self.shared.state.view())
    }

    /// Returns the state, and the nodes whose tasks it does not reflect: those that have not registered since this
    /// manager leads. After a change of leaders they register within a moment; after a power failure nothing runs on
    /// them.
    async fn read_tasks<T>(&self, request: &Request<T>) -> Result<(View, BTreeSet<NodeId>), Status> {
        let mut view = self.read(request).await?;
        if request.metadata().contains_key(STALE_METADATA) {
            return Ok((view, BTreeSet::new()));
        }
        let until = Instant::now() + NODES_REGISTER;
        loop {
            let is_silent = |node: &&Arc<Node>| {
                node.status.state == NodeState::Ready && !self.shared.sessions.has_registered(&node.id)
            };
            let silent: BTreeSet<_> = view.nodes().filter(is_silent).map(|node| node.id).collect();
            if silent.is_empty() || Instant::now() >= until {
                return Ok((view, silent));
            }
            tokio::time::sleep(NODES_REGISTER / 25).await;
            view = self.shared.state.view();
        }
    }

    /// Returns the state for a call that only reads: the committed one or, if the caller requests it, that of this
    /// manager.
    async fn read<T>(&self, request: &Request<T>) -> Result<View, Status> {
        match request.metadata().contains_key(STALE_METADATA) {
            true => Ok(self.shared.state.view()),
            false => self.view().await,
        }
    }
}

/// Longest wait of a new leader for nodes to register, before it lists running tasks.
const NODES_REGISTER: Duration = Duration::from_millis(500);

/// Returns `stream`, which ends with an error when this manager no longer leads: nodes then report to the next leader,
/// and a reader of this stream would wait for ever.
fn while_leading<T: Send + 'static>(
    over: impl Future<Output = ()> + Send + 'static,
    mut stream: Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>,
) -> Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>> {
    Box::pin(async_stream::stream! {
        tokio::pin!(over);
        loop {
            tokio::select! {
                item = stream.next() => match item {
                    Some(item) => yield item,
                    None => return,
                },
                () = &mut over => {
                    yield Err(Status::unavailable("the leader changed: try again"));
                    return;
                }
            }
        }
    })
}

type Answer<T> = Result<Response<T>, Status>;

fn answer<T>(result: Result<T, Status>) -> Answer<T> {
    result.map(Response::new)
}

#[tonic::async_trait]
impl v1::control_server::Control for ControlApi {
    type WatchStream = WatchStream;
    type EventsStream = BoxStream<'static, Result<v1::EventsResponse, Status>>;
    type ListAuditRecordsStream = RecordStream;
    type LogsStream = LogStream;
    type LoadImageStream = ProgressStream;
    type PullImageStream = ProgressStream;
    type RemoveImageStream = ProgressStream;
    type MoveVolumeStream = MoveStream;
    type SaveVolumesNowStream = crate::volume::backup::BackupStream;
    type RestoreVolumeStream = crate::volume::backup::BackupStream;
    type CreateBackupStream = BackupStream;
    type CheckNetworksStream = BoxStream<'static, Result<v1::NodeNetworkCheck, Status>>;

    async fn get_cluster(&self, r: Request<v1::GetClusterRequest>) -> Answer<v1::GetClusterResponse> {
        answer(cluster::get(&self.shared, &self.read(&r).await?))
    }
    async fn update_cluster(
        &self,
        r: Request<v1::UpdateClusterRequest>,
    ) -> Answer<v1::UpdateClusterResponse> {
        answer(cluster::update(&self.shared, r.into_inner()).await)
    }
    async fn get_join_tokens(
        &self,
        _: Request<v1::GetJoinTokensRequest>,
    ) -> Answer<v1::GetJoinTokensResponse> {
        answer(cluster::join_tokens(&self.shared, &self.view().await?))
    }
    async fn get_unlock_key(&self, _: Request<v1::GetUnlockKeyRequest>) -> Answer<v1::GetUnlockKeyResponse> {
        answer(cluster::unlock_key(&self.view().await?))
    }
    async fn issue_admin_certificate(
        &self,
        r: Request<v1::IssueAdminCertificateRequest>,
    ) -> Answer<v1::IssueAdminCertificateResponse> {
        answer(admin_certificate::issue(&self.shared, &self.view().await?, r.into_inner()).await)
    }
    async fn renew_admin_certificate(
        &self,
        r: Request<v1::RenewAdminCertificateRequest>,
    ) -> Answer<v1::IssueAdminCertificateResponse> {
        answer(admin_certificate::renew(&self.shared, &self.view().await?, r).await)
    }
    async fn create_backup(&self, _: Request<v1::CreateBackupRequest>) -> Answer<BackupStream> {
        answer(crate::backup::create(&self.shared).await)
    }
    async fn get_backup_keys(
        &self,
        r: Request<v1::GetBackupKeysRequest>,
    ) -> Answer<v1::GetBackupKeysResponse> {
        answer(backup::keys(&self.shared, r.into_inner()).await)
    }
    async fn list_alerts(&self, r: Request<v1::ListAlertsRequest>) -> Answer<v1::ListAlertsResponse> {
        answer(alert::list(&self.shared, self.view().await?, r.into_inner()).await)
    }
    async fn change_alerts(&self, r: Request<v1::ChangeAlertsRequest>) -> Answer<v1::ChangeAlertsResponse> {
        answer(alert::change(&self.shared, r.into_inner()).await)
    }
    async fn test_alerts(&self, r: Request<v1::TestAlertsRequest>) -> Answer<v1::TestAlertsResponse> {
        answer(alert::test(&self.shared, r.into_inner()).await)
    }
    async fn list_nodes(&self, r: Request<v1::ListNodesRequest>) -> Answer<v1::ListNodesResponse> {
        answer(Ok(node::list(&self.shared, &self.read(&r).await?)))
    }
    async fn get_node(&self, r: Request<v1::GetNodeRequest>) -> Answer<v1::GetNodeResponse> {
        answer(node::get(&self.shared, &self.read(&r).await?, &r.into_inner()))
    }
    async fn update_node(&self, r: Request<v1::UpdateNodeRequest>) -> Answer<v1::UpdateNodeResponse> {
        answer(node::update(&self.shared, r.into_inner()).await)
    }
    async fn preview_node_leave(
        &self,
        r: Request<v1::PreviewNodeLeaveRequest>,
    ) -> Answer<v1::PreviewNodeLeaveResponse> {
        answer(node::preview_leave(&self.shared, &self.read(&r).await?, &r.into_inner()))
    }
    async fn preview_node_loss(
        &self,
        r: Request<v1::PreviewNodeLossRequest>,
    ) -> Answer<v1::PreviewNodeLossResponse> {
        answer(loss::preview(&self.shared, self.view().await?, r.into_inner()).await)
    }
    async fn remove_node(&self, r: Request<v1::RemoveNodeRequest>) -> Answer<v1::RemoveNodeResponse> {
        answer(node::remove(&self.shared, r.into_inner()).await)
    }
    async fn add_address(&self, r: Request<v1::AddAddressRequest>) -> Answer<v1::AddAddressResponse> {
        answer(address::add(&self.shared, r.into_inner()).await)
    }
    async fn list_addresses(
        &self,
        r: Request<v1::ListAddressesRequest>,
    ) -> Answer<v1::ListAddressesResponse> {
        answer(Ok(address::list(&self.read(&r).await?)))
    }
    async fn remove_address(
        &self,
        r: Request<v1::RemoveAddressRequest>,
    ) -> Answer<v1::RemoveAddressResponse> {
        answer(address::remove(&self.shared, r.into_inner()).await)
    }
    async fn create_service(
        &self,
        r: Request<v1::CreateServiceRequest>,
    ) -> Answer<v1::CreateServiceResponse> {
        answer(service::create(&self.shared, r.into_inner()).await)
    }
    async fn list_services(&self, r: Request<v1::ListServicesRequest>) -> Answer<v1::ListServicesResponse> {
        let (view, silent) = self.read_tasks(&r).await?;
        answer(Ok(service::list(&view, &silent)))
    }
    async fn get_service(&self, r: Request<v1::GetServiceRequest>) -> Answer<v1::GetServiceResponse> {
        let (view, silent) = self.read_tasks(&r).await?;
        answer(service::get(&view, &silent, &r.into_inner(), self.shared.now()))
    }
    async fn update_service(
        &self,
        r: Request<v1::UpdateServiceRequest>,
    ) -> Answer<v1::UpdateServiceResponse> {
        answer(service::update(&self.shared, r.into_inner()).await)
    }
    async fn run_service(&self, r: Request<v1::RunServiceRequest>) -> Answer<v1::RunServiceResponse> {
        answer(service::run(&self.shared, r.into_inner()).await)
    }
    async fn rebalance_services(
        &self,
        r: Request<v1::RebalanceServicesRequest>,
    ) -> Answer<v1::RebalanceServicesResponse> {
        answer(rebalance::request(&self.shared, r.into_inner()).await)
    }
    async fn get_balance(&self, r: Request<v1::GetBalanceRequest>) -> Answer<v1::GetBalanceResponse> {
        answer(rebalance::balance(&self.shared, r.into_inner()).await)
    }
    async fn remove_service(
        &self,
        r: Request<v1::RemoveServiceRequest>,
    ) -> Answer<v1::RemoveServiceResponse> {
        answer(service::remove(&self.shared, r.into_inner()).await)
    }
    async fn create_network(
        &self,
        r: Request<v1::CreateNetworkRequest>,
    ) -> Answer<v1::CreateNetworkResponse> {
        answer(network::create(&self.shared, r.into_inner()).await)
    }
    async fn list_networks(&self, r: Request<v1::ListNetworksRequest>) -> Answer<v1::ListNetworksResponse> {
        answer(Ok(network::list(&self.read(&r).await?)))
    }
    async fn get_network(&self, r: Request<v1::GetNetworkRequest>) -> Answer<v1::GetNetworkResponse> {
        answer(network::get(&self.shared, &self.read(&r).await?, &r.into_inner()))
    }
    async fn remove_network(
        &self,
        r: Request<v1::RemoveNetworkRequest>,
    ) -> Answer<v1::RemoveNetworkResponse> {
        answer(network::remove(&self.shared, r.into_inner()).await)
    }
    async fn check_networks(
        &self,
        r: Request<v1::CheckNetworksRequest>,
    ) -> Answer<Self::CheckNetworksStream> {
        answer(network::check(&self.shared, &self.view().await?, &r.into_inner()))
    }
    async fn create_data(&self, r: Request<v1::CreateDataRequest>) -> Answer<v1::CreateDataResponse> {
        answer(data::create(&self.shared, r.into_inner()).await)
    }
    async fn list_data(&self, r: Request<v1::ListDataRequest>) -> Answer<v1::ListDataResponse> {
        answer(data::list(&self.read(&r).await?, r.get_ref()))
    }
    async fn get_data(&self, r: Request<v1::GetDataRequest>) -> Answer<v1::GetDataResponse> {
        answer(data::get(&self.read(&r).await?, r.get_ref()))
    }
    async fn update_data(&self, r: Request<v1::UpdateDataRequest>) -> Answer<v1::UpdateDataResponse> {
        answer(data::update(&self.shared, r.into_inner()).await)
    }
    async fn remove_data(&self, r: Request<v1::RemoveDataRequest>) -> Answer<v1::RemoveDataResponse> {
        answer(data::remove(&self.shared, r.into_inner()).await)
    }
    async fn put_registry_login(
        &self,
        r: Request<v1::PutRegistryLoginRequest>,
    ) -> Answer<v1::PutRegistryLoginResponse> {
        answer(image::put_login(&self.shared, r.into_inner()).await)
    }
    async fn set_acme_account(
        &self,
        r: Request<v1::SetAcmeAccountRequest>,
    ) -> Answer<v1::SetAcmeAccountResponse> {
        answer(domain::set_account(&self.shared, r.into_inner()).await)
    }
    async fn change_middlewares(
        &self,
        r: Request<v1::ChangeMiddlewaresRequest>,
    ) -> Answer<v1::ChangeMiddlewaresResponse> {
        answer(middleware::change(&self.shared, r.into_inner()).await)
    }
    async fn list_middlewares(
        &self,
        r: Request<v1::ListMiddlewaresRequest>,
    ) -> Answer<v1::ListMiddlewaresResponse> {
        let view = self.read(&r).await?;
        answer(Ok(v1::ListMiddlewaresResponse { middlewares: middleware::list(&view) }))
    }
    async fn list_domains(&self, r: Request<v1::ListDomainsRequest>) -> Answer<v1::ListDomainsResponse> {
        answer(Ok(list_served(&self.shared, &self.read(&r).await?).await))
    }
    async fn check_domain(&self, r: Request<v1::CheckDomainRequest>) -> Answer<v1::CheckDomainResponse> {
        answer(domain::check(&self.shared, &self.view().await?, r.into_inner()).await)
    }
    async fn create_volume(&self, r: Request<v1::CreateVolumeRequest>) -> Answer<v1::CreateVolumeResponse> {
        answer(volume::create(&self.shared, r.into_inner()).await)
    }
    async fn list_volumes(&self, r: Request<v1::ListVolumesRequest>) -> Answer<v1::ListVolumesResponse> {
        answer(Ok(volume::list(&self.read(&r).await?)))
    }
    async fn get_volume(&self, r: Request<v1::GetVolumeRequest>) -> Answer<v1::GetVolumeResponse> {
        answer(volume::get(&self.read(&r).await?, r.get_ref()))
    }
    async fn remove_volume(&self, r: Request<v1::RemoveVolumeRequest>) -> Answer<v1::RemoveVolumeResponse> {
        answer(volume::remove(&self.shared, r.into_inner()).await)
    }
    async fn use_volume(&self, r: Request<v1::UseVolumeRequest>) -> Answer<v1::UseVolumeResponse> {
        answer(volume::use_copy(&self.shared, r.into_inner()).await)
    }
    async fn update_volume(&self, r: Request<v1::UpdateVolumeRequest>) -> Answer<v1::UpdateVolumeResponse> {
        answer(volume::update(&self.shared, r.into_inner()).await)
    }
    async fn extend_leases(&self, r: Request<v1::ExtendLeasesRequest>) -> Answer<v1::ExtendLeasesResponse> {
        answer(crate::volume::standby::lease::extend_all(&self.shared, r.into_inner()).await)
    }
    async fn move_volume(&self, r: Request<v1::MoveVolumeRequest>) -> Answer<MoveStream> {
        let over = self.shared.leader.over();
        let progress = crate::volume::moving::start(&self.shared, r.into_inner()).await?;
        answer(Ok(while_leading(over, progress)))
    }
    async fn set_volume_backup(
        &self,
        r: Request<v1::SetVolumeBackupRequest>,
    ) -> Answer<v1::SetVolumeBackupResponse> {
        answer(volume::set_backup(&self.shared, r.into_inner()).await)
    }
    async fn save_volumes_now(
        &self,
        r: Request<v1::SaveVolumesNowRequest>,
    ) -> Answer<crate::volume::backup::BackupStream> {
        let over = self.shared.leader.over();
        let progress = crate::volume::backup::save(&self.shared, r.into_inner()).await?;
        answer(Ok(while_leading(over, progress)))
    }
    async fn list_volume_backups(
        &self,
        _: Request<v1::ListVolumeBackupsRequest>,
    ) -> Answer<v1::ListVolumeBackupsResponse> {
        answer(crate::volume::backup::list(&self.shared).await)
    }
    async fn restore_volume(
        &self,
        r: Request<v1::RestoreVolumeRequest>,
    ) -> Answer<crate::volume::backup::BackupStream> {
        let over = self.shared.leader.over();
        let progress = crate::volume::backup::restore(&self.shared, r.into_inner()).await?;
        answer(Ok(while_leading(over, progress)))
    }
    async fn snapshot_volumes(
        &self,
        r: Request<v1::SnapshotVolumesRequest>,
    ) -> Answer<v1::SnapshotVolumesResponse> {
        answer(crate::volume::snapshot::create(&self.shared, r.into_inner()).await)
    }
    async fn list_volume_snapshots(
        &self,
        r: Request<v1::ListVolumeSnapshotsRequest>,
    ) -> Answer<v1::ListVolumeSnapshotsResponse> {
        answer(crate::volume::snapshot::list(&self.shared, r.into_inner()).await)
    }
    async fn remove_volume_snapshot(
        &self,
        r: Request<v1::RemoveVolumeSnapshotRequest>,
    ) -> Answer<v1::RemoveVolumeSnapshotResponse> {
        answer(crate::volume::snapshot::remove(&self.shared, r.into_inner()).await)
    }
    async fn roll_back_stack_data(
        &self,
        r: Request<v1::RollBackStackDataRequest>,
    ) -> Answer<v1::RollBackStackDataResponse> {
        answer(apply::roll_back_with_data(&self.shared, r.into_inner()).await)
    }
    async fn set_backup_target(
        &self,
        r: Request<v1::SetBackupTargetRequest>,
    ) -> Answer<v1::SetBackupTargetResponse> {
        answer(crate::volume::backup::set_target(&self.shared, r.into_inner()).await)
    }
    async fn unlock_backup_target(
        &self,
        _: Request<v1::UnlockBackupTargetRequest>,
    ) -> Answer<v1::UnlockBackupTargetResponse> {
        answer(crate::volume::backup::unlock(&self.shared).await)
    }
    async fn get_backup_target(
        &self,
        _: Request<v1::GetBackupTargetRequest>,
    ) -> Answer<v1::GetBackupTargetResponse> {
        answer(Ok(crate::volume::backup::target(&self.view().await?)))
    }
    async fn apply(&self, r: Request<v1::ApplyRequest>) -> Answer<v1::ApplyResponse> {
        answer(apply::all(&self.shared, r.into_inner()).await)
    }
    async fn dry_run(&self, r: Request<v1::DryRunRequest>) -> Answer<v1::DryRunResponse> {
        answer(dry_run::run(&self.shared, r).await)
    }
    async fn list_tasks(&self, r: Request<v1::ListTasksRequest>) -> Answer<v1::ListTasksResponse> {
        answer(task::list(&self.shared, self.read(&r).await?, r.into_inner()).await)
    }
    async fn get_task(&self, r: Request<v1::GetTaskRequest>) -> Answer<v1::GetTaskResponse> {
        answer(task::get(&self.shared, &self.read(&r).await?, &r.into_inner()))
    }
    async fn list_verdicts(&self, r: Request<v1::ListVerdictsRequest>) -> Answer<v1::ListVerdictsResponse> {
        answer(why::verdicts(&self.shared, self.read(&r).await?).await)
    }
    async fn get_reasons(&self, r: Request<v1::GetReasonsRequest>) -> Answer<v1::GetReasonsResponse> {
        answer(why::get(&self.shared, self.read(&r).await?, r.into_inner()).await)
    }

    async fn watch(&self, r: Request<v1::WatchRequest>) -> Answer<WatchStream> {
        self.shared.barrier().await?;
        let (state, request) = (&self.shared.state, r.into_inner());
        let (view, updates, service) = if request.service.is_empty() {
            let (view, notifications) = state.watch();
            (view, watch::Updates::All(notifications), None)
        } else {
            let id = service::resolve(&state.view(), &request.service)?.id;
            let (view, updates) = state.watch_service(id);
            // The service may have been removed meanwhile.
            service::resolve(&view, id.as_str())?;
            (view, watch::Updates::Service(id, updates), Some(id))
        };
        let (shared, version) = (self.shared.clone(), view.version());
        let mut events =
            watch::watch(view, updates, request.brief_tasks, move |task| shared.passing.overlay(task));
        if let Some(service) = service.filter(|_| request.rollout) {
            events = rollout::add_to(events, self.shared.clone(), service, version);
        }
        answer(Ok(while_leading(self.shared.leader.over(), events)))
    }

    async fn events(&self, r: Request<v1::EventsRequest>) -> Answer<Self::EventsStream> {
        self.shared.barrier().await?;
        let events = events::stream(self.shared.state.history.clone(), r.into_inner());
        answer(Ok(while_leading(self.shared.leader.over(), events)))
    }

    async fn list_audit_records(&self, r: Request<v1::ListAuditRecordsRequest>) -> Answer<RecordStream> {
        let view = self.view().await?;
        answer(Ok(self.shared.state.audit.until(&view).stream(Timestamp(r.get_ref().since_ms))))
    }

    async fn get_service_history(
        &self,
        r: Request<v1::GetServiceHistoryRequest>,
    ) -> Answer<v1::GetServiceHistoryResponse> {
        answer(history::get(&self.view().await?, r.get_ref()))
    }

    async fn list_stacks(&self, r: Request<v1::ListStacksRequest>) -> Answer<v1::ListStacksResponse> {
        answer(Ok(stack::list(&self.view().await?, r.get_ref())))
    }

    async fn logs(&self, r: Request<v1::LogsRequest>) -> Answer<LogStream> {
        self.shared.barrier().await?;
        let (view, notifications) = self.shared.state.watch();
        let selection = task::selection(&view, self.shared.now(), r.into_inner())?;
        let lines = logs::stream(&self.shared, &view, notifications, selection);
        answer(Ok(while_leading(self.shared.leader.over(), lines)))
    }

    async fn load_image(&self, r: Request<Streaming<v1::LoadImageRequest>>) -> Answer<ProgressStream> {
        answer(image::load(&self.shared, &self.view().await?, r.into_inner()).await)
    }
    async fn pull_image(&self, r: Request<v1::PullImageRequest>) -> Answer<ProgressStream> {
        answer(image::pull(&self.shared, &self.view().await?, r.into_inner()))
    }
    async fn list_images(&self, r: Request<v1::ListImagesRequest>) -> Answer<v1::ListImagesResponse> {
        answer(image::list(&self.shared, &self.view().await?, &r.into_inner()).await)
    }
    async fn remove_image(&self, r: Request<v1::RemoveImageRequest>) -> Answer<ProgressStream> {
        answer(image::remove(&self.shared, &self.view().await?, r.into_inner()))
    }
}
