# Alerts to begin with; tune the times to your traffic.
groups:
  - name: lockd
    rules:
      - alert: LockdDown
        expr: up{job="lockd"} == 0
        for: 1m
        annotations:
          summary: "{{ $labels.instance }} does not respond; see its log, and start it again"
      # Also fires when service discovery has dropped all servers, so that `up` is gone. With several
      # stores, copy the rule for each, with a label that selects its servers.
      - alert: LockdNoOwner
        expr: absent(lockd_ha_active == 1)
        for: 1m
        annotations:
          summary: "no server owns the store, so calls fail; see lockd status --ha"
      # Looks back, because a supervisor may restart the server before the next evaluation.
      - alert: LockdStoreFailed
        expr: max_over_time(lockd_storage_failed[5m]) == 1
        annotations:
          summary: "the store of {{ $labels.instance }} has failed; see storage.failed in its log, remove the cause, and restart it"
      - alert: LockdStoreUnusable
        expr: lockd_storage_fault == 1
        for: 2m
        annotations:
          summary: "{{ $labels.instance }} cannot use its store: {{ $labels.lockd_error_code }}; see lockd doctor"
      - alert: LockdDiskFillsUp
        expr: lockd_storage_space_left_bytes < lockd_storage_space_warning_bytes
        for: 1m
        annotations:
          summary: "{{ $labels.instance }} has {{ $value | humanize1024 }}B left for new data; free disk space, or see lockd queue ls"
      - alert: LockdDeadLetters
        expr: lockd_queue_dead_letters > 0
        annotations:
          summary: "{{ $labels.lockd_namespace }}/{{ $labels.lockd_queue }} has dead letters; see lockd queue dlq ls"
      - alert: LockdMessagesWait
        expr: lockd_queue_oldest_age_seconds > 600 unless lockd_queue_paused == 1
        for: 5m
        annotations:
          summary: "messages in {{ $labels.lockd_namespace }}/{{ $labels.lockd_queue }} have waited for over ten minutes; start or add workers"
      - alert: LockdQueuePaused
        expr: lockd_queue_paused == 1
        for: 1h
        annotations:
          summary: "{{ $labels.lockd_namespace }}/{{ $labels.lockd_queue }} has been paused for an hour; see lockd queue resume"
      - alert: LockdQueuesNotCovered
        expr: lockd_queue_truncated == 1
        for: 15m
        annotations:
          summary: "the gauges of {{ $labels.instance }} cover only its first 1,000 queues; watch the others with lockd check queue"
      - alert: LockdTransactionAbandoned
        expr: increase(lockd_txn_abandoned_total[1h]) > 0
        annotations:
          summary: "{{ $labels.instance }} has given up applying a {{ $labels.lockd_txn_state }}; see txn.abandoned in its log"
      - alert: LockdTransactionsStuck
        expr: lockd_txn_stuck > 0
        for: 5m
        annotations:
          summary: "transactions of {{ $labels.instance }} are undecided past their deadline, wait for a database, or are decided but unapplied"
      - alert: LockdWaitsForDatabase
        expr: lockd_txn_prepared_age_seconds > 60
        annotations:
          summary: "a transaction on {{ $labels.instance }} waits for {{ $labels.lockd_txn_waits_for }} and holds its keys; see lockd txn list --in-doubt, and run lockd txn settle --postgres URL"
      - alert: LockdSweepsFail
        expr: increase(lockd_txn_sweep_failed_total[15m]) > 0
        annotations:
          summary: "{{ $labels.instance }} could not bring transactions to their end"
      - alert: LockdThrottles
        expr: lockd_qrf_state >= 2
        for: 5m
        annotations:
          summary: "{{ $labels.instance }} throttles its callers"
      - alert: LockdIndexBehind
        expr: lockd_index_queue_lag_ms_milliseconds > 60000
        annotations:
          summary: "the index of {{ $labels.lockd_namespace }} on {{ $labels.instance }} is a minute behind"
      - alert: LockdCertificateExpires
        expr: lockd_certificate_warning_timestamp_seconds < time()
        annotations:
          summary: "the {{ $labels.lockd_certificate_kind }} certificate of {{ $labels.instance }} expires soon"
      - alert: LockdClientCertificateExpires
        expr: max_over_time(lockd_client_certificates_expiring[1h]) > 0
        for: 2h
        annotations:
          summary: "a client's certificate expires soon; client.certificate.expiring in the log of {{ $labels.instance }} names it"
      - alert: LockdRefusesRights
        expr: increase(lockd_http_errors_total{lockd_error_code=~"namespace_forbidden|invalid_namespace_claims|tc_forbidden"}[5m]) > 0
        for: 15m
        annotations:
          summary: "{{ $labels.instance }} keeps refusing a caller with {{ $labels.lockd_error_code }}"
      - alert: LockdBlocksAddresses
        expr: increase(lockd_connguard_events_total{lockd_connguard_event="rejected"}[5m]) > 0
        for: 15m
        annotations:
          summary: "{{ $labels.instance }} keeps turning away an address whose connections failed"
      - alert: LockdRetiredKeyInUse
        expr: lockd_storage_retired_keys > 0
        for: 7d
        annotations:
          summary: "the store of {{ $labels.instance }} still depends on a retired key"
  # Only an active server with --self has these gauges.
  - name: lockd-islands
    rules:
      - alert: LockdNoLeader
        expr: lockd_tc_leader_known == 0
        for: 2m
        annotations:
          summary: "{{ $labels.instance }} knows no leader, so transactions over islands wait; see lockd tc list"
      - alert: LockdNoMajority
        expr: lockd_tc_voters_answering * 2 <= lockd_tc_voters
        for: 1m
        annotations:
          summary: "{{ $labels.instance }} reaches no majority of voters, or has none yet; see lockd doctor"
      - alert: LockdVoterAway
        expr: lockd_tc_voters_answering < lockd_tc_voters
        for: 15m
        annotations:
          summary: "a voter does not respond {{ $labels.instance }}; see lockd tc list"
      - alert: LockdInDoubtForLong
        expr: lockd_tc_in_doubt_age_seconds > 300
        annotations:
          summary: "a transaction has been in doubt on {{ $labels.instance }} for five minutes; see lockd txn list --in-doubt"
      - alert: LockdHeuristicOutcome
        expr: increase(lockd_txn_heuristic_total[1h]) > 0
        annotations:
          summary: "a transaction on {{ $labels.instance }} may have ended two ways; see txn.heuristic in its log"
      - alert: LockdMarkHeldBack
        expr: lockd_tc_mark_overdue_seconds > 3600
        annotations:
          summary: "{{ $labels.instance }} cannot forget old votes: an island is away or holds an old transaction; see lockd tc list"
