name: Prepare
description: Installs Python and Node.js, and allows the user namespaces of the sandbox.

runs:
  using: composite
  steps:
    - uses: actions/setup-python@v6
      with:
        python-version-file: .python-version
    - uses: actions/setup-node@v6
      with:
        node-version-file: package.json
    - run: sudo sysctl kernel.apparmor_restrict_unprivileged_userns=0
      shell: bash
