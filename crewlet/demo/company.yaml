# The demo's five seats in two units, led by a human. All keys: docs/reference/company.md
#
# CREWLET_GITHUB_SECRET is the secret that GitHub signs its webhooks with. Variables are expanded
# only in values, not in comments.

name: Octo Works
mission: Ship small things that people like, and answer everybody within a day.

# The default handler of all agents.
handler:
  python: crewlet.demo.handler:work
  timeout_s: 60

units:
  - name: Studio
    type: department
    purpose: Decides what is worth doing, and talks to the people who asked.
    lead: boss
    roles:
      - name: Head of Studio
        handle: boss
        kind: human # has no mailbox and runs no turns
        contact:
          github_login: octo-boss
      - name: Triage
        goal: Read every new issue, sort it, and ask for what is missing.
        contact:
          github_login: octo-triage
      - name: Writer
        goal: Keep the documentation true.
        contact:
          github_login: octo-writer

    units:
      - name: Workshop
        type: team
        purpose: Builds what the studio decided on.
        lead: boss
        roles:
          - name: Developer
            handle: dev
            goal: Turn issues into pull requests.
            contact:
              github_login: octo-dev
          - name: Reviewer
            handle: qa
            goal: Read every pull request, kindly and to the end.
            contact:
              github_login: octo-qa

# Routes send matching events to a seat. A seat that is mentioned, assigned or asked for a review
# receives the event without a route.
routes:
  - event: github/issues.opened
    to: triage
  - event: github/pull_request.opened
    to: qa
  - event: github/issues.labeled
    to: writer
    where:
      label: documentation

integrations:
  github:
    secret: ${CREWLET_GITHUB_SECRET}
