# Unit tests of the alerting rules: `promtool test rules alerts.test.yml`. Each check lists all alerts that fire.

rule_files: [alerts.yml]
evaluation_interval: 30s

tests:
  - name: a rolling restart with an election raises nothing
    interval: 30s
    input_series:
      - series: 'mosaik_groups_online{instance="a", network="n", group="g", name="config"}'
        values: 1 0 0 1x30
      - series: 'mosaik_groups_online{instance="b", network="n", group="g", name="config"}'
        values: 1 0 1x30
      - series: 'mosaik_groups_has_leader{instance="b", network="n", group="g", name="config"}'
        values: 1 0 1x30
      - series: 'mosaik_groups_is_leader{instance="a", network="n", group="g", name="config"}'
        values: 1 1 1 0x30
      - series: 'mosaik_groups_is_leader{instance="b", network="n", group="g", name="config"}'
        values: 0 0 1x30
      - series: 'mosaik_groups_voters{instance="b", network="n", group="g", name="config"}'
        values: 3x32
      - series: 'mosaik_groups_usable_voters{instance="b", network="n", group="g", name="config"}'
        values: 3 2 2 2 3x30
      - series: 'mosaik_groups_lag{instance="a", network="n", group="g", name="config"}'
        values: 0 50000 20000 0x30
      - series: 'mosaik_groups_disk_slow_syncs{instance="a", network="n", group="g", name="config"}'
        values: 2 0 1x30
      - series: 'mosaik_discovery_gossip_neighbors{instance="a", network="n"}'
        values: 2 0 2x30
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 1m
        exp_samples: []
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 2m
        exp_samples: []
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples: []

  - name: lost quorum
    interval: 30s
    input_series:
      - series: 'mosaik_groups_online{instance="a", network="n", group="g", name="config"}'
        values: 1 0x10 1x10
      - series: 'mosaik_groups_has_leader{instance="a", network="n", group="g", name="config"}'
        values: 1 0x10 1x10
      - series: 'mosaik_groups_voters{instance="a", network="n", group="g", name="config"}'
        values: 3x22
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 1m
        exp_samples: []
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 2m
        exp_samples:
          - {labels: '{alertname="MosaikGroupUnavailable"}', value: 1}
          - {labels: '{alertname="MosaikMemberHasNoLeader", instance="a"}', value: 1}
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 7m
        exp_samples: []

  - name: little room, a single refusal, and then lasting ones
    interval: 1m
    input_series:
      - series: 'mosaik_memory_limit_bytes{instance="a", network="n"}'
        values: 1000x30
      - series: 'mosaik_memory_room_bytes{instance="a", network="n"}'
        values: 500 50x29
      - series: 'mosaik_memory_limit_bytes{instance="unlimited", network="n"}'
        values: Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf
      - series: 'mosaik_memory_room_bytes{instance="unlimited", network="n"}'
        values: Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf
      - series: 'mosaik_groups_content_bytes{instance="b", network="n", group="g", name="config"}'
        values: 400x30
      - series: 'mosaik_groups_disk_room_bytes{instance="b", network="n", group="g", name="config"}'
        values: 900 90x10 900x18
      - series: 'mosaik_storage_writes_refused{instance="a", network="n", reason="memory"}'
        values: 0 1x13 2+5x15
    promql_expr_test:
      - expr: count by (alertname, instance) (max_over_time(ALERTS{alertstate="firing"}[12m]))
        eval_time: 12m
        exp_samples:
          - {labels: '{alertname="MosaikLittleMemory", instance="a"}', value: 1}
          - {labels: '{alertname="MosaikLittleDiskSpace", instance="b"}', value: 1}
      - expr: count by (alertname, reason) (ALERTS{alertstate="firing"})
        eval_time: 25m
        exp_samples:
          - {labels: '{alertname="MosaikLittleMemory"}', value: 1}
          - {labels: '{alertname="MosaikWritesRefused", reason="memory"}', value: 1}

  - name: a full disk on a follower
    interval: 30s
    input_series:
      - series: 'mosaik_groups_online{instance="a", network="n", group="g", name="config"}'
        values: 1x20
      - series: 'mosaik_groups_is_leader{instance="a", network="n", group="g", name="config"}'
        values: 1x20
      - series: 'mosaik_groups_voters{instance="a", network="n", group="g", name="config"}'
        values: 3x20
      - series: 'mosaik_groups_usable_voters{instance="a", network="n", group="g", name="config"}'
        values: 3 2x20
      - series: 'mosaik_groups_online{instance="b", network="n", group="g", name="config"}'
        values: 1 0x20
      - series: 'mosaik_groups_is_leader{instance="b", network="n", group="g", name="config"}'
        values: 0x20
      - series: 'mosaik_groups_voters{instance="b", network="n", group="g", name="config"}'
        values: 3x20
      - series: 'mosaik_groups_usable_voters{instance="b", network="n", group="g", name="config"}'
        values: 0x20
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 4m
        exp_samples: []
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 6m
        exp_samples:
          - {labels: '{alertname="MosaikMemberOffline", instance="b"}', value: 1}
          - {labels: '{alertname="MosaikVoterUnusable"}', value: 1}

  - name: leaders of different groups are no split brain
    interval: 30s
    input_series:
      - series: 'mosaik_groups_is_leader{instance="a", network="n", group="g", name="config"}'
        values: 1x10
      - series: 'mosaik_groups_is_leader{instance="b", network="n", group="h", name="config"}'
        values: 1x10
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 4m
        exp_samples: []

  - name: split brain
    interval: 30s
    input_series:
      - series: 'mosaik_groups_is_leader{instance="a", network="n", group="g", name="config"}'
        values: 1x10
      - series: 'mosaik_groups_is_leader{instance="b", network="n", group="g", name="config"}'
        values: 1x10
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 1m
        exp_samples: []
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 3m
        exp_samples:
          - {labels: '{alertname="MosaikSeveralLeaders"}', value: 1}

  - name: a slow state machine and a slow disk
    interval: 30s
    input_series:
      - series: 'mosaik_groups_lag{instance="a", network="n", group="g", name="config"}'
        values: 0+20000x30
      - series: 'mosaik_groups_lag{instance="b", network="n", group="g", name="config"}'
        values: 500x30
      - series: 'mosaik_groups_disk_slow_syncs{instance="a", network="n", group="g", name="config"}'
        values: 0x30
      - series: 'mosaik_groups_disk_slow_syncs{instance="b", network="n", group="g", name="config"}'
        values: 0+3x30
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 4m
        exp_samples: []
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="MosaikMemberLagging", instance="a"}', value: 1}
          - {labels: '{alertname="MosaikSlowDisk", instance="b"}', value: 1}

  - name: a node that loses its peers, and one that never had any
    interval: 30s
    input_series:
      - series: 'mosaik_discovery_gossip_neighbors{instance="a", network="n"}'
        values: 2 0x20
      - series: 'mosaik_discovery_gossip_neighbors{instance="b", network="n"}'
        values: 0x20
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 4m
        exp_samples: []
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 6m
        exp_samples:
          - {labels: '{alertname="MosaikNodeIsolated", instance="a"}', value: 1}

  - name: deployments that differ only by cluster neither raise nor hide each other's alerts
    interval: 30s
    input_series:
      - series: 'mosaik_groups_is_leader{cluster="prod", instance="a", network="n", group="g", name="config"}'
        values: 1x20
      - series: 'mosaik_groups_is_leader{cluster="staging", instance="a", network="n", group="g", name="config"}'
        values: 1x20
      - series: 'mosaik_groups_online{cluster="prod", instance="a", network="n", group="g", name="config"}'
        values: 0x20
      - series: 'mosaik_groups_online{cluster="staging", instance="a", network="n", group="g", name="config"}'
        values: 1x20
      - series: 'mosaik_groups_voters{cluster="staging", instance="a", network="n", group="g", name="config"}'
        values: 3x20
      - series: 'mosaik_groups_usable_voters{cluster="staging", instance="a", network="n", group="g", name="config"}'
        values: 2x20
      - series: 'mosaik_groups_disk_slow_syncs{cluster="prod", instance="a", network="n", group="g", name="config"}'
        values: 0x20
      - series: 'mosaik_groups_disk_slow_syncs{cluster="staging", instance="a", network="n", group="g", name="config"}'
        values: 0+3x20
    promql_expr_test:
      - expr: count by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 9m
        exp_samples:
          - {labels: '{alertname="MosaikGroupUnavailable", cluster="prod"}', value: 1}
          - {labels: '{alertname="MosaikVoterUnusable", cluster="staging"}', value: 1}
          - {labels: '{alertname="MosaikSlowDisk", cluster="staging"}', value: 1}

  - name: deployments that differ only by namespace neither raise nor hide each other's alerts
    interval: 30s
    input_series:
      - series: 'mosaik_groups_is_leader{namespace="prod", instance="a", network="n", group="g", name="config"}'
        values: 1x20
      - series: 'mosaik_groups_is_leader{namespace="staging", instance="a", network="n", group="g", name="config"}'
        values: 1x20
      - series: 'mosaik_groups_online{namespace="prod", instance="a", network="n", group="g", name="config"}'
        values: 0x20
      - series: 'mosaik_groups_online{namespace="staging", instance="a", network="n", group="g", name="config"}'
        values: 1x20
      - series: 'mosaik_groups_voters{namespace="staging", instance="a", network="n", group="g", name="config"}'
        values: 3x20
      - series: 'mosaik_groups_usable_voters{namespace="staging", instance="a", network="n", group="g", name="config"}'
        values: 2x20
      - series: 'mosaik_groups_disk_slow_syncs{namespace="prod", instance="a", network="n", group="g", name="config"}'
        values: 0x20
      - series: 'mosaik_groups_disk_slow_syncs{namespace="staging", instance="a", network="n", group="g", name="config"}'
        values: 0+3x20
    promql_expr_test:
      - expr: count by (alertname, namespace) (ALERTS{alertstate="firing"})
        eval_time: 9m
        exp_samples:
          - {labels: '{alertname="MosaikGroupUnavailable", namespace="prod"}', value: 1}
          - {labels: '{alertname="MosaikVoterUnusable", namespace="staging"}', value: 1}
          - {labels: '{alertname="MosaikSlowDisk", namespace="staging"}', value: 1}

  - name: deployments that differ only by job neither raise nor hide each other's alerts
    interval: 30s
    input_series:
      - series: 'mosaik_groups_is_leader{job="prod", instance="a", network="n", group="g", name="config"}'
        values: 1x20
      - series: 'mosaik_groups_is_leader{job="staging", instance="a", network="n", group="g", name="config"}'
        values: 1x20
      - series: 'mosaik_groups_online{job="prod", instance="a", network="n", group="g", name="config"}'
        values: 0x20
      - series: 'mosaik_groups_online{job="staging", instance="a", network="n", group="g", name="config"}'
        values: 1x20
      - series: 'mosaik_groups_voters{job="staging", instance="a", network="n", group="g", name="config"}'
        values: 3x20
      - series: 'mosaik_groups_usable_voters{job="staging", instance="a", network="n", group="g", name="config"}'
        values: 2x20
      - series: 'mosaik_groups_disk_slow_syncs{job="prod", instance="a", network="n", group="g", name="config"}'
        values: 0x20
      - series: 'mosaik_groups_disk_slow_syncs{job="staging", instance="a", network="n", group="g", name="config"}'
        values: 0+3x20
    promql_expr_test:
      - expr: count by (alertname, job) (ALERTS{alertstate="firing"})
        eval_time: 9m
        exp_samples:
          - {labels: '{alertname="MosaikGroupUnavailable", job="prod"}', value: 1}
          - {labels: '{alertname="MosaikVoterUnusable", job="staging"}', value: 1}
          - {labels: '{alertname="MosaikSlowDisk", job="staging"}', value: 1}
