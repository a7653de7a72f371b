name: Acme
mission: Build small software that works
project: ENG                  # the tracker
space: docs                   # the pages
artifacts: true               # attachments on items
artifact_tools: none          # `all` lets agents publish files
budget: {day: 5 USD}          # for all agents together
iam: true                     # people act under their own names
first_admin: ada              # may add other people
learning: {review: true}      # you review lessons from outside text
scheduling: {timezone: Etc/UTC}
models:
  main: {anthropic: claude-sonnet-5-5, key: "${ANTHROPIC_API_KEY}"}
handler: {agent: {models: [main]}}
workspace:                    # a closed sandbox
  repo: ./app
  network: [registries]
  read: []
  memory_mb: 12288
  processes: 4096
  base: main
  check: make test
  tests: [test, tests, "test_*", "*_test.*", "*.test.*", "*.spec.*"]
  merge: ask
roles:
  - {name: Ada, kind: human, manages: [lead]}
  - name: Lead
    goal: Split work into items and assign them
    manages: [dev]
    workspace: {repo: none}
  - name: Dev
    goal: Make each change with a test and push it
    max_concurrent: 2         # an item and a chat at once
