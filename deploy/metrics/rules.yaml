# Prometheus alerting rules that need only swarmd's metrics. Tested by rules_test.yaml.
groups:
  - name: swarm
    rules:
      - alert: ServiceLacksTasks
        expr: >
          swarm_service_replicas{state="running"}
          < ignoring(state) swarm_service_replicas{state="wanted"}
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "Service {{ $labels.service }} is running fewer tasks than desired: {{ $value }}"
      - alert: NodeDown
        expr: swarm_manager_nodes{state="down"} > 0
        labels: {severity: critical}
        annotations:
          summary: "Number of nodes down: {{ $value }}"
      - alert: NoLeader
        expr: absent(swarm_manager_leader == 1)
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The cluster has no leader: services cannot be updated or rescheduled"
      - alert: OneLossEndsQuorum
        expr: swarm_managers_reachable <= floor(swarm_managers / 2) + 1 and swarm_managers >= 3
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Only {{ $value }} managers are reachable: one more failure loses quorum"
      - alert: RaftDiskSlow
        expr: histogram_quantile(0.99, rate(swarm_raft_fsync_duration_seconds_bucket[5m])) > 0.5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: writes to the Raft log take up to {{ $value | humanizeDuration }}"
      - alert: LeaderChangesOften
        expr: increase(swarm_raft_leader_changes_total[15m]) >= 4
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has seen many new leaders: check the managers' disks, CPU and network"
      - alert: TaskOutOfMemory
        expr: increase(container_oom_events_total[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.name }} ran out of memory"
      - alert: TaskUnhealthy
        expr: container_health_state == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.name }} is unhealthy"
      - alert: ServerErrors
        expr: >
          sum by (service) (rate(swarm_http_requests_total{code="5xx"}[5m]))
          / sum by (service) (rate(swarm_http_requests_total[5m])) > 0.05
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.service }} returns a 5xx status for {{ $value | humanizePercentage }} of requests"
      - alert: CertificateEnds
        # Nodes renew a certificate after 50 to 80% of its lifetime, so at least a sixth normally remains.
        expr: >
          swarm_certificate_not_after_seconds - time() < 14 * 86400
          unless swarm_certificate_not_after_seconds - time() >= swarm_certificate_life_seconds / 6
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: "The certificate of {{ $labels.instance }} expires in {{ $value | humanizeDuration }} and has not been renewed"

  - name: machine
    rules:
      - alert: DiskFull
        expr: node_filesystem_avail_bytes / node_filesystem_size_bytes < 0.15 and node_filesystem_readonly == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: {{ $labels.mountpoint }} has {{ $value | humanizePercentage }} free space"
      - alert: DiskFullSoon
        expr: >
          predict_linear(node_filesystem_avail_bytes[1h], 6 * 3600) < 0
          and node_filesystem_avail_bytes / node_filesystem_size_bytes < 0.4
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: {{ $labels.mountpoint }} will be full within 6 hours at the current rate"
      - alert: FewFilesLeft
        expr: node_filesystem_files_free / (node_filesystem_files > 0) < 0.1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: {{ $labels.mountpoint }} is running out of inodes"
      - alert: MemoryLow
        expr: node_memory_MemAvailable_bytes / node_memory_MemTotal_bytes < 0.1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has {{ $value | humanizePercentage }} of its memory available"
      - alert: ClockWrong
        expr: abs(node_timex_offset_seconds) > 0.05
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: the clock is {{ $value }} s off its time server"
