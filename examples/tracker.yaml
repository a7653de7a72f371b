# A lead hands out work in crewlet's own tracker, and a developer does it. It needs no account:
#
#   crewlet up examples/tracker.yaml
#   crewlet work new "Restart the printer"      # in a second terminal
#   crewlet work show OPS-1
#   crewlet page show "ops/Notes on OPS-1"

name: Help Desk
units:
  - name: Operations
    project: OPS # turns the tracker on
    space: ops # turns the pages on
    lead: lead # is woken by items without an assignee
    roles:
      - {name: Lead, handler: {python: "tracker:hand_out"}}
      - {name: Dev, handler: {python: "tracker:work"}}
