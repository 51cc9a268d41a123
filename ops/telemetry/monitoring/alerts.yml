# Prometheus rules for Tandem.
groups:
  - name: tandem
    rules:
      # Supplies each alert with the names of its router and node. Some OTLP receivers put them on every series.
      - record: instance:tandem_node:info
        expr: |
          group by (job, instance, tandem_router_name, tandem_node_name)
          ({__name__=~"target_info|tandem_ha_node_active", tandem_node_name!=""})

      # The routers of two sites may have the same name.
      - record: cluster:tandem_node:info
        expr: group by (job, instance, tandem_cluster_id, tandem_router_name, tandem_node_name) ({__name__=~"target_info|tandem_ha_node_active", tandem_node_name!=""})

      - alert: TandemNodeMissing
        expr: |
          last_over_time(cluster:tandem_node:info[1d])
          unless on (tandem_cluster_id, tandem_router_name, tandem_node_name) cluster:tandem_node:info
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.tandem_router_name }}/{{ $labels.tandem_node_name }}: no metrics arrive"
          description: The node or the path to it is down. This alert ends after a day.

      - alert: TandemSplitBrain
        expr: |
          (tandem_ha_verdict{state="split_brain"} == 1)
          * on (job, instance) group_left (tandem_router_name, tandem_node_name) instance:tandem_node:info
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.tandem_router_name }}/{{ $labels.tandem_node_name }}: both nodes are active"
          description: Check the HA links, and run 'tandem show ha'.

      - alert: TandemNoQuorum
        expr: |
          (tandem_ha_verdict{state="no_quorum"} == 1)
          * on (job, instance) group_left (tandem_router_name, tandem_node_name) instance:tandem_node:info
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.tandem_router_name }}/{{ $labels.tandem_node_name }}: the cluster has no quorum"
          description: Sessions are not replicated and commits fail. Run 'tandem show cluster'.

      - alert: TandemUnprotected
        expr: |
          (tandem_ha_verdict{state="unprotected"} == 1)
          * on (job, instance) group_left (tandem_router_name, tandem_node_name) instance:tandem_node:info
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.tandem_router_name }}/{{ $labels.tandem_node_name }}: no node can take over"
          description: Run 'tandem show ha'.

      - alert: TandemDegraded
        expr: |
          (tandem_ha_verdict{state="degraded"} == 1)
          * on (job, instance) group_left (tandem_router_name, tandem_node_name) instance:tandem_node:info
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.tandem_router_name }}/{{ $labels.tandem_node_name }}: redundancy is degraded"
          description: Run 'tandem show ha'.

      - alert: TandemUnplannedFailover
        expr: |
          (increase(tandem_ha_failovers_total{tandem_failover_planned="false"}[15m]) > 0)
          * on (job, instance) group_left (tandem_router_name, tandem_node_name) instance:tandem_node:info
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.tandem_router_name }}/{{ $labels.tandem_node_name }}: took over because of {{ $labels.tandem_failover_cause }}"
          description: Run 'tandem show ha history'.

      - alert: TandemInterfaceDown
        expr: |
          (tandem_interface_up == 0)
          * on (job, instance) group_left (tandem_router_name, tandem_node_name) instance:tandem_node:info
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.tandem_router_name }}/{{ $labels.tandem_node_name }}: interface {{ $labels.network_interface_name }} is down"
          description: Check the cable and the switch port.

      - alert: TandemHaLinkDown
        expr: |
          (tandem_ha_link_up == 0)
          * on (job, instance) group_left (tandem_router_name, tandem_node_name) instance:tandem_node:info
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.tandem_router_name }}/{{ $labels.tandem_node_name }}: HA link {{ $labels.link }} is down"
          description: No heartbeats arrive. Check the cable and the other node.

      - alert: TandemTableNearlyFull
        expr: |
          (tandem_table_utilization_ratio > 0.9)
          * on (job, instance) group_left (tandem_router_name, tandem_node_name) instance:tandem_node:info
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.tandem_router_name }}/{{ $labels.tandem_node_name }}: table {{ $labels.table }} is {{ $value | humanizePercentage }} full"
          description: New sessions may be refused. Run 'tandem show alarms'.

      - alert: TandemSessionProcessorsBusy
        expr: |
          (tandem_aggregate_session_node_session_processor_utilization_ratio > 0.85)
          * on (job, instance) group_left (tandem_router_name, tandem_node_name) instance:tandem_node:info
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.tandem_router_name }}/{{ $labels.tandem_node_name }}: session processors are {{ $value | humanizePercentage }} busy"
          description: Check that the fast path is in use, or add session processors.

      - alert: TandemConfigurationNotApplied
        expr: |
          (tandem_config_committed_revision > tandem_config_running_revision)
          * on (job, instance) group_left (tandem_router_name, tandem_node_name) instance:tandem_node:info
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.tandem_router_name }}/{{ $labels.tandem_node_name }}: revision {{ $value }} is not applied"
          description: The node's log has the reason.

      - alert: TandemCriticalAlarm
        expr: |
          (tandem_alarm_active{tandem_alarm_severity="critical"} > 0)
          * on (job, instance) group_left (tandem_router_name, tandem_node_name) instance:tandem_node:info
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.tandem_router_name }}/{{ $labels.tandem_node_name }}: critical alarm in category {{ $labels.tandem_alarm_category }}"
          description: Run 'tandem show alarms'.

      - alert: TandemMajorAlarm
        expr: |
          (tandem_alarm_active{tandem_alarm_severity="major"} > 0)
          * on (job, instance) group_left (tandem_router_name, tandem_node_name) instance:tandem_node:info
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.tandem_router_name }}/{{ $labels.tandem_node_name }}: major alarm in category {{ $labels.tandem_alarm_category }}"
          description: Run 'tandem show alarms'.

      - alert: TandemTelemetryDropped
        expr: |
          (increase(tandem_telemetry_dropped_total[15m]) > 0)
          * on (job, instance) group_left (tandem_router_name, tandem_node_name) instance:tandem_node:info
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.tandem_router_name }}/{{ $labels.tandem_node_name }}: {{ $labels.signal }} were dropped from the export queue"
          description: The collector is slow or unreachable. Run 'tandem show stats telemetry'.
