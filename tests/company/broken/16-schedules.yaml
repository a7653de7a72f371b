name: Octo
scheduling: {timezone: europe/berlin}
roles:
  - name: Boss
    kind: human
    schedules:
      - {name: rest, cron: 0 12 * * *, text: Have a break}
  - name: Dev
    schedules:
      - {name: daily, cron: 0 25 * * *, text: Look around}
      - {name: daily, cron: '@daily', text: Look around again}
      - {name: never, cron: 0 0 30 2 *, text: Wait}
      - {name: there, cron: 0 9 * * *, text: Look there, zone: Europe/Berln}
      - {name: over, cron: 0 9 * * MON, text: Look back}
      - {name: again, cron: 0 9 *  * mon, text: Look back}
      - {name: whose, cron: 0 9 * * *, text: Look up, target: lead, timeout_s: 9e99, jitter_s: -1}
units:
  - name: Desk
    lead: Boss
    schedules:
      - {name: led, cron: 0 9 * * *, text: Lead, target: lead}
      - {name: which, cron: 0 9 * * *, text: Choose, target: all}
      - {name: half, cron: 0 9 * * *}
    roles: [{name: Ops}]
  - name: Nobody
    schedules:
      - {name: all, cron: 0 9 * * *, text: Echo}
      - {name: led, cron: 0 10 * * *, text: Lead, target: lead}
