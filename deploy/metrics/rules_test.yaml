# promtool test rules deploy/metrics/rules_test.yaml
rule_files:
  - rules.yaml

evaluation_interval: 1m

tests:
  - name: a healthy cluster has no alert
    interval: 1m
    input_series:
      - {series: 'swarm_service_replicas{service="web",state="wanted",instance="m1"}', values: '3x60'}
      - {series: 'swarm_service_replicas{service="web",state="running",instance="m1"}', values: '3x60'}
      - {series: 'swarm_manager_nodes{state="down",instance="m1"}', values: '0x60'}
      - {series: 'swarm_manager_leader{instance="m1"}', values: '1x60'}
      - {series: 'swarm_managers{instance="m1"}', values: '3x60'}
      - {series: 'swarm_managers_reachable{instance="m1"}', values: '3x60'}
      - {series: 'node_filesystem_avail_bytes{instance="m1",mountpoint="/"}', values: '500x60'}
      - {series: 'node_filesystem_size_bytes{instance="m1",mountpoint="/"}', values: '1000x60'}
      - {series: 'container_health_state{name="web.1"}', values: '-1x60'}
    alert_rule_test:
      - {eval_time: 50m, alertname: ServiceLacksTasks}
      - {eval_time: 50m, alertname: NodeDown}
      - {eval_time: 50m, alertname: NoLeader}
      - {eval_time: 50m, alertname: OneLossEndsQuorum}
      - {eval_time: 50m, alertname: DiskFull}
      - {eval_time: 50m, alertname: TaskUnhealthy}

  - name: one of three tasks is missing
    interval: 1m
    input_series:
      - {series: 'swarm_service_replicas{service="web",state="wanted"}', values: '3x10'}
      - {series: 'swarm_service_replicas{service="web",state="running"}', values: '3 2x9'}
    alert_rule_test:
      - {eval_time: 2m, alertname: ServiceLacksTasks}
      - eval_time: 4m
        alertname: ServiceLacksTasks
        exp_alerts:
          - exp_labels: {service: web, severity: warning}
            exp_annotations: {summary: "Service web is running fewer tasks than desired: 2"}

  - name: one manager has a slow disk, and the leader keeps changing
    interval: 1m
    input_series:
      - {series: 'swarm_raft_fsync_duration_seconds_bucket{instance="m1",le="0.5"}', values: '0+0x20'}
      - {series: 'swarm_raft_fsync_duration_seconds_bucket{instance="m1",le="1"}', values: '0+0x20'}
      - {series: 'swarm_raft_fsync_duration_seconds_bucket{instance="m1",le="+Inf"}', values: '0+10x20'}
      - {series: 'swarm_raft_fsync_duration_seconds_bucket{instance="m2",le="0.5"}', values: '0+10x20'}
      - {series: 'swarm_raft_fsync_duration_seconds_bucket{instance="m2",le="1"}', values: '0+10x20'}
      - {series: 'swarm_raft_fsync_duration_seconds_bucket{instance="m2",le="+Inf"}', values: '0+10x20'}
      - {series: 'swarm_raft_leader_changes_total{instance="m1"}', values: '1+1x20'}
      - {series: 'swarm_raft_leader_changes_total{instance="m2"}', values: '1 2x19'}
    alert_rule_test:
      - {eval_time: 5m, alertname: RaftDiskSlow}
      - eval_time: 15m
        alertname: RaftDiskSlow
        exp_alerts:
          - exp_labels: {instance: m1, severity: warning}
            exp_annotations: {summary: "m1: writes to the Raft log take up to 1s"}
      - eval_time: 15m
        alertname: LeaderChangesOften
        exp_alerts:
          - exp_labels: {instance: m1, severity: warning}
            exp_annotations: {summary: "m1 has seen many new leaders: check the managers' disks, CPU and network"}

  - name: one of three managers is lost
    interval: 1m
    input_series:
      - {series: 'swarm_managers', values: '3x5'}
      - {series: 'swarm_managers_reachable', values: '2x5'}
    alert_rule_test:
      - eval_time: 3m
        alertname: OneLossEndsQuorum
        exp_alerts:
          - exp_labels: {severity: critical}
            exp_annotations: {summary: "Only 2 managers are reachable: one more failure loses quorum"}

  - name: 10% of one service's responses are errors
    interval: 1m
    input_series:
      - {series: 'swarm_http_requests_total{service="web",code="2xx",instance="w1"}', values: '0+90x20'}
      - {series: 'swarm_http_requests_total{service="web",code="5xx",instance="w1"}', values: '0x20'}
      - {series: 'swarm_http_requests_total{service="web",code="5xx",instance="w2"}', values: '0+10x20'}
      - {series: 'swarm_http_requests_total{service="api",code="2xx",instance="w1"}', values: '0+90x20'}
      - {series: 'swarm_http_requests_total{service="api",code="5xx",instance="w1"}', values: '0+1x20'}
      - {series: 'swarm_http_requests_total{service="idle",code="2xx",instance="w1"}', values: '7x20'}
      - {series: 'swarm_http_requests_total{service="idle",code="5xx",instance="w1"}', values: '7x20'}
    alert_rule_test:
      - {eval_time: 3m, alertname: ServerErrors}
      - eval_time: 15m
        alertname: ServerErrors
        exp_alerts:
          - exp_labels: {service: web, severity: warning}
            exp_annotations: {summary: "web returns a 5xx status for 10% of requests"}

  - name: a completed migration has no missing tasks
    interval: 1m
    input_series:
      - {series: 'swarm_service_replicas{service="migrate",state="wanted"}', values: '0x10'}
      - {series: 'swarm_service_replicas{service="migrate",state="running"}', values: '0x10'}
    alert_rule_test:
      - {eval_time: 9m, alertname: ServiceLacksTasks}

  - name: a certificate is not renewed 14 days, or a sixth of its lifetime, before it expires
    interval: 1m
    input_series:
      - {series: 'swarm_certificate_not_after_seconds{instance="w1",name="node"}', values: '1209600x30'}
      - {series: 'swarm_certificate_life_seconds{instance="w1",name="node"}', values: '7776000x30'}
      - {series: 'swarm_certificate_not_after_seconds{instance="w2",name="node"}', values: '1209600x30'}
      - {series: 'swarm_certificate_life_seconds{instance="w2",name="node"}', values: '2592000x30'}
      - {series: 'swarm_certificate_not_after_seconds{instance="w3",name="node"}', values: '1296000x30'}
      - {series: 'swarm_certificate_life_seconds{instance="w3",name="node"}', values: '7776000x30'}
    alert_rule_test:
      - eval_time: 20m
        alertname: CertificateEnds
        exp_alerts:
          - exp_labels: {instance: w1, name: node, severity: critical}
            exp_annotations: {summary: "The certificate of w1 expires in 13d 23h 40m 0s and has not been renewed"}
