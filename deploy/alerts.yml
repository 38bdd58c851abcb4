# Prometheus alerting rules; see docs/reference/metrics.md. List this file under `rule_files`.
# After a change, run `promtool test rules alerts.test.yml`.
#
# `network` and `group` are hashes of names, so deployments can share them. The rules tell deployments apart by `cluster`, `namespace`
# and `job`; a label that is absent does no harm. If yours differ by another label, add it to each list.

groups:
  - name: mosaik
    rules:
      - alert: MosaikGroupUnavailable
        expr: max by (cluster, namespace, job, network, group, name) (mosaik_groups_online) == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.name }} is offline on every member, so writes fail."
          description: "Run `mosaik groups DIR` on a member for the reason."

      - alert: MosaikMemberOffline
        expr: mosaik_groups_online == 0 and on (cluster, namespace, job, network, group) mosaik_groups_online == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.name }} is offline on {{ $labels.instance }}, and online elsewhere."
          description: "Run `mosaik groups DIR` on that member for the reason."

      - alert: MosaikMemberHasNoLeader
        expr: mosaik_groups_has_leader == 0 and mosaik_groups_voters > 0
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.name }} has no leader on {{ $labels.instance }}."
          description: "This member is cut off, or the group has lost its quorum. Run `mosaik members DIR`."

      # The leader knows the state of every voter.
      - alert: MosaikVoterUnusable
        expr: >-
          max by (cluster, namespace, job, network, group, name)
          ((mosaik_groups_voters - mosaik_groups_usable_voters) and mosaik_groups_is_leader == 1) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.name }} has {{ $value }} voters that are unreachable, behind or without a working disk."
          description: "Do not restart another member. Run `mosaik members DIR`."

      - alert: MosaikSeveralLeaders
        expr: sum by (cluster, namespace, job, network, group, name) (mosaik_groups_is_leader) > 1
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.name }} has {{ $value }} leaders, so there are several clusters (split brain)."
          description: "Run `mosaik groups DIR` on each, and follow the runbook."

      - alert: MosaikMemberLagging
        expr: mosaik_groups_lag > 10000
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.name }} on {{ $labels.instance }} has not applied {{ $value }} committed log entries."
          description: "Its local reads are stale. Check its state machine, processor and network."

      # A single large write, or a burst, can be refused while there is room for others.
      - alert: MosaikWritesRefused
        expr: sum by (cluster, namespace, job, reason) (increase(mosaik_storage_writes_refused[5m])) > 0
        for: 6m
        labels:
          severity: critical
        annotations:
          summary: "Writes that add data keep being refused, because the {{ $labels.reason }} of a member is full."
          description: "Remove entries, or give all members more. `mosaik groups DIR` warns on those that are full."

      - alert: MosaikLittleMemory
        expr: mosaik_memory_room_bytes < mosaik_memory_limit_bytes / 10
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has {{ $value | humanize1024 }}B of memory left for new data."
          description: "Writes that add data are refused when that ends. Remove entries, or raise the limit of all members."

      - alert: MosaikLittleDiskSpace
        expr: mosaik_groups_disk_room_bytes <= mosaik_groups_content_bytes / 4
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.name }} has {{ $value | humanize1024 }}B of disk space left for new data on {{ $labels.instance }}."
          description: "The rest is kept for a snapshot. Remove entries, or enlarge the volumes."

      - alert: MosaikSlowDisk
        expr: sum by (cluster, namespace, job, instance) (increase(mosaik_groups_disk_slow_syncs[5m])) > 5
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Syncs of the log on {{ $labels.instance }} keep taking 250 ms or longer."
          description: "Writes may wait for them. Check the disk, and what else uses it."

      - alert: MosaikNodeIsolated
        expr: mosaik_discovery_gossip_neighbors == 0 and max_over_time(mosaik_discovery_gossip_neighbors[1h]) > 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has lost all its peers."
          description: "Its log names a refused secret or ticket. Otherwise check the network."
