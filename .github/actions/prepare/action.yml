name: Prepare
description: Installs Python, and allows the user namespaces of the sandbox.

inputs:
  python:
    description: The version of Python.
    default: "3.12"

runs:
  using: composite
  steps:
    - uses: actions/setup-python@v6
      with:
        python-version: ${{ inputs.python }}
    - run: sudo sysctl kernel.apparmor_restrict_unprivileged_userns=0
      shell: bash
