# Prometheus alert rules for crewlet; docs/guide/monitoring.md shows how to load them.
groups:
  - name: crewlet
    rules:
      - alert: CrewletNodeDown
        expr: up{job="crewlet"} == 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} cannot be scraped"
          description: Check the process, and with `crewlet token ls` that the token has not expired.
      - alert: CrewletWorkStopped
        expr: sum by (job, code) (crewlet_alarm{code=~"broker_away|storage_full|mail_stalled"}) > 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "crewlet raises {{ $labels.code }}"
          description: "`crewlet alarms` shows the cause and the way out."
      - alert: CrewletAlarm
        expr: sum by (job, code) (crewlet_alarm{code!~"broker_away|storage_full|mail_stalled"}) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "crewlet raises {{ $labels.code }}"
          description: "`crewlet alarms` shows the cause and the way out."
      - alert: CrewletTurnsFail
        expr: >-
          sum by (job) (rate(crewlet_turns_total{outcome=~"nak|abandon"}[15m]))
          / sum by (job) (rate(crewlet_turns_total[15m])) > 0.25
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value | humanizePercentage }} of the turns fail"
          description: "`crewlet seats` shows the failing seats with their reasons."
      - alert: CrewletMailIsOld
        expr: max by (job) (crewlet_mail_oldest_seconds) > 3600
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "A message has waited for {{ $value | humanizeDuration }}"
          description: "`crewlet top` shows the busiest seats, and `crewlet why HANDLE` the cause."
