# Prometheus alerting rules; see docs/reference/metrics.md. List this file under `rule_files`.
# Each rule is tested on the metrics of its failure: `cargo test --all-features --test all telemetry::alerts`.
#
# `network` and `group` are hashes of names, so deployments can share them. The rules tell deployments apart by `cluster`, `namespace`
# and `job`; a label that is absent does no harm. If yours differ by another label, add it to each list.

groups:
  - name: mosaik
    rules:
      # --- availability ---

      # A member that was last seen offline still counts while it restarts, so that a crash loop does not reset the timer.
      - alert: MosaikGroupUnavailable
        expr: >-
          max by (cluster, namespace, job, network, group, name) (
            mosaik_groups_online
            or (last_over_time(mosaik_groups_online[2m]) == 0 unless on (cluster, namespace, job, instance) mosaik_groups_active)
          ) == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.name }} is offline on every member, so writes fail."
          description: "Run `mosaik groups DIR` on a member for the reason."

      - alert: MosaikAllMembersDown
        expr: >-
          max by (cluster, namespace, job, network) (max_over_time(mosaik_groups_active[1d])) > 0
          unless on (cluster, namespace, job, network) mosaik_groups_active
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "No member of {{ $labels.job }} reports metrics."
          description: "Check the processes and their logs. If you have removed the deployment, silence this alert for a day."

      # The leader knows the state of every voter.
      - alert: MosaikQuorumUnusable
        expr: >-
          max by (cluster, namespace, job, network, group, name)
          (mosaik_groups_usable_voters <= mosaik_groups_voters / 2 and mosaik_groups_is_leader == 1)
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.name }} has a leader, but only {{ $value }} voters that can store new data."
          description: "Run `mosaik groups DIR` on each member. Those with a full or failing disk say so."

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
          description: "This member is cut off, or the group has lost its quorum. Run `mosaik groups DIR` on it."

      # A job may have other targets, so only those count that were nodes. The alert itself remembers that beyond an hour.
      - alert: MosaikNodeDown
        expr: >-
          up == 0 and on (cluster, namespace, job, instance)
          (last_over_time(mosaik_groups_active[1h]) or last_over_time(ALERTS{alertname="MosaikNodeDown"}[1h]))
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} does not answer scrapes."
          description: "Check the process and its log. If you have removed the node, remove its target too."

      - alert: MosaikNodeIsolated
        expr: mosaik_discovery_gossip_neighbors == 0 and max_over_time(mosaik_discovery_gossip_neighbors[1h]) > 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has lost all its peers."
          description: "Its log names a refused secret or ticket. Otherwise check the network."

      # --- split brain: before the sides have met, and afterwards ---

      - alert: MosaikSeveralLeaders
        expr: sum by (cluster, namespace, job, network, group, name) (mosaik_groups_is_leader) > 1
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.name }} has {{ $value }} leaders, so there are several clusters (split brain)."
          description: "Run `mosaik groups DIR` on each member, and compare LINEAGE. Reconnect them, and follow the runbook's Split brain."

      - alert: MosaikSplitBrain
        expr: >-
          count by (cluster, namespace, job, network, group, name)
          (mosaik_groups_blocked{reason=~"split_brain|read_only|diverged"} == 1)
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.name }} has two clusters with different writes (split brain)."
          description: "Run `mosaik groups DIR` on each member to see which side is read-only, and follow the runbook's Split brain."

      # --- redundancy ---

      - alert: MosaikVoterUnusable
        expr: >-
          max by (cluster, namespace, job, network, group, name)
          ((mosaik_groups_voters - mosaik_groups_usable_voters) and mosaik_groups_is_leader == 1) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.name }} has {{ $value }} voters that are unreachable, behind or without a working disk."
          description: "Do not restart another member. Run `mosaik groups DIR` on each: it names unreachable voters, and that member's own problem."

      - alert: MosaikVotersLost
        expr: >-
          max by (cluster, namespace, job, network, group, name) (mosaik_groups_lost_voters and mosaik_groups_online == 1) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.name }} has {{ $value }} voters fewer, because members were unreachable."
          description: "Start or replace them. `mosaik groups DIR` shows the loss, and `mosaik members DIR` the members that are left."

      # An evicted pod hands over its vote just as in a scale-down. The quantile ignores the extra voters during a handover.
      - alert: MosaikFewerVoters
        expr: >-
          max by (cluster, namespace, job, network, group, name) (mosaik_groups_voters and mosaik_groups_online == 1)
          < floor(quantile_over_time(0.9,
            max by (cluster, namespace, job, network, group, name) (mosaik_groups_voters and mosaik_groups_online == 1)[1h:1m]
          ))
          unless on (cluster, namespace, job, network, group) (mosaik_groups_lost_voters > 0 and mosaik_groups_online == 1)
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.name }} has shrunk to {{ $value }} voters, because members have stopped."
          description: "Unless you have scaled down, start them: `mosaik members DIR` lists those that are left. This alert ends within an hour either way."

      - alert: MosaikTwoVoters
        expr: max by (cluster, namespace, job, network, group, name) (mosaik_groups_voters and mosaik_groups_online == 1) == 2
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.name }} has two voters, so writes fail if either stops."
          description: "Add a third member. `mosaik members DIR` lists the voters."

      # --- room for data ---

      - alert: MosaikDiskFull
        expr: min by (cluster, namespace, job, instance) (mosaik_groups_disk_room_bytes or mosaik_eventual_disk_room_bytes) == 0
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} has no disk space left for new data."
          description: "What `df` shows as free is kept for a snapshot. `mosaik groups DIR` there names the groups. Remove entries, or enlarge the volumes."

      - alert: MosaikMemoryFull
        expr: >-
          mosaik_memory_room_bytes < 1024 * 1024 or (
            mosaik_memory_room_bytes and on (cluster, namespace, job, instance)
            (mosaik_groups_behind_for_memory == 1 or mosaik_eventual_behind_for_memory == 1)
          )
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} has no memory left for new data."
          description: "`mosaik groups DIR` there names the groups. Remove entries, or raise the limit of all members."

      # A single large write, or a burst, can be refused while there is room for others.
      - alert: MosaikWritesRefused
        expr: sum by (cluster, namespace, job, reason) (increase(mosaik_storage_writes_refused_total[5m])) > 0
        for: 6m
        labels:
          severity: critical
        annotations:
          summary: "Writes that add data keep being refused, because the {{ $labels.reason }} of a member is full."
          description: "Remove entries, or give all members more. `mosaik groups DIR` warns on those that are full."

      - alert: MosaikLittleDiskSpace
        expr: mosaik_groups_disk_room_bytes <= mosaik_groups_content_bytes / 4
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.name }} has {{ $value | humanize1024 }}B of disk space left for new data on {{ $labels.instance }}."
          description: "The rest of what `df DIR` shows as free is kept for a snapshot. Remove entries, or enlarge the volumes."

      - alert: MosaikLittleMemory
        expr: mosaik_memory_room_bytes < mosaik_memory_limit_bytes / 10
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has {{ $value | humanize1024 }}B of memory left for new data."
          description: "Writes that add data are refused when that ends. Remove entries, or raise the limit of all members."

      # --- speed ---

      - alert: MosaikMemberLagging
        expr: mosaik_groups_lag > 10000
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.name }} on {{ $labels.instance }} has not applied {{ $value }} committed log entries."
          description: "Its local reads are stale. Run `mosaik groups DIR` there, and check its state machine, processor and network."

      - alert: MosaikSlowDisk
        expr: sum by (cluster, namespace, job, instance) (increase(mosaik_groups_disk_slow_syncs_total[5m])) > 5
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Syncs of the log on {{ $labels.instance }} keep taking 250 ms or longer."
          description: "Writes may wait for them. Check the disk, and what else uses it."

      # --- job queues: every replica reports the same jobs, and one that is offline reports old ones ---

      # A series that is first scraped above zero shows no increase.
      - alert: MosaikDeadLetters
        expr: >-
          max by (cluster, namespace, job, network, name, queue) (increase(mosaik_queues_dead_letters_total[1h])) > 0
          or (
            max by (cluster, namespace, job, network, name, queue) (mosaik_queues_dead_letters_total) > 0
            unless max by (cluster, namespace, job, network, name, queue) (mosaik_queues_dead_letters_total offset 1h)
          )
        labels:
          severity: warning
        annotations:
          summary: "Jobs of the queue {{ $labels.queue }} of {{ $labels.name }} have become dead letters within the last hour."
          description: "The log has the cause of each. Fix it, and revive or remove them. `mosaik jobs QUEUE --state dead` lists those of an exposed queue."

      - alert: MosaikOldBacklog
        expr: >-
          max by (cluster, namespace, job, network, name, queue) (
            mosaik_queues_oldest_seconds and mosaik_queues_backlog > 0
            unless on (cluster, namespace, job, instance, network, name) mosaik_groups_online == 0
          ) > 15 * 60
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "The oldest job in the queue {{ $labels.queue }} of {{ $labels.name }} was due {{ $value | humanizeDuration }} ago."
          description: "Run `mosaik why QUEUE`. Add workers if they cannot keep up, or resume the queue if it is paused."

      # Clients of JSON access and HTTP are not counted as workers, so a running job shows that there is one.
      - alert: MosaikQueueWithoutWorkers
        expr: >-
          max by (cluster, namespace, job, network, name, queue) (
            mosaik_queues_backlog > 0 and mosaik_queues_workers == 0 and mosaik_queues_unacknowledged == 0
            unless on (cluster, namespace, job, instance, network, name) mosaik_groups_online == 0
          )
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value }} jobs wait in the queue {{ $labels.queue }} of {{ $labels.name }}, and no worker takes them."
          description: "Start a worker. If one runs, `mosaik why QUEUE` shows whether it has opened another name."

      # --- credentials ---

      # Times are compared with that of the scrape, because a short-lived credential may have been renewed since.
      - alert: MosaikTicketExpiresSoon
        expr: >-
          mosaik_tickets_expiry_timestamp_seconds > timestamp(mosaik_tickets_expiry_timestamp_seconds)
          and mosaik_tickets_warning_timestamp_seconds <= timestamp(mosaik_tickets_warning_timestamp_seconds)
        labels:
          severity: warning
        annotations:
          summary: "A ticket of {{ $labels.instance }} expires at {{ $value | humanizeTimestamp }}."
          description: "Peers will then reject the node. Issue a new ticket, and write it to the ticket's file."

      - alert: MosaikTicketExpired
        expr: mosaik_tickets_expiry_timestamp_seconds <= timestamp(mosaik_tickets_expiry_timestamp_seconds)
        labels:
          severity: critical
        annotations:
          summary: "A ticket of {{ $labels.instance }} has expired, so peers reject it."
          description: "Issue a new ticket, and write it to the ticket's file. The node needs no restart."

      - alert: MosaikCollateralExpiresSoon
        expr: mosaik_tdx_collateral_expiry_seconds > time() <= time() + 7 * 86400
        labels:
          severity: warning
        annotations:
          summary: "TDX collateral on {{ $labels.instance }} expires at {{ $value | humanizeTimestamp }}."
          description: "Renew it with `mosaik tdx collateral --fmspc {{ $labels.fmspc }} --output FILE`."

      - alert: MosaikCollateralExpired
        expr: mosaik_tdx_collateral_expiry_seconds <= time()
        labels:
          severity: critical
        annotations:
          summary: "TDX collateral on {{ $labels.instance }} has expired, so it rejects that platform's tickets."
          description: "Renew it with `mosaik tdx collateral --fmspc {{ $labels.fmspc }} --output FILE`."

      - alert: MosaikCertificateExpiresSoon
        expr: >-
          mosaik_tls_certificate_expiry_timestamp_seconds > timestamp(mosaik_tls_certificate_expiry_timestamp_seconds)
          and mosaik_tls_certificate_warning_timestamp_seconds <= timestamp(mosaik_tls_certificate_warning_timestamp_seconds)
        labels:
          severity: warning
        annotations:
          summary: "A TLS certificate of {{ $labels.instance }} expires at {{ $value | humanizeTimestamp }}."
          description: "Renew it, and replace the files of --tls-cert and --tls-key. It may be an issuer's certificate in the chain."

      - alert: MosaikCertificateExpired
        expr: mosaik_tls_certificate_expiry_timestamp_seconds <= timestamp(mosaik_tls_certificate_expiry_timestamp_seconds)
        labels:
          severity: critical
        annotations:
          summary: "A TLS certificate of {{ $labels.instance }} has expired, so HTTPS clients reject it."
          description: "Renew it, and replace the files of --tls-cert and --tls-key. It may be an issuer's certificate in the chain."
