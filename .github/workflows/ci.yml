# Checked with actionlint. This workflow has not run yet.
name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: ./.github/actions/prepare
      - run: bash .ci/run

  # All that `make test` leaves out, but for the campaigns and tests/real. The patterns also take
  # a folder that is added later.
  other-tests:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    strategy:
      fail-fast: false
      matrix:
        folders: ["a*/", "[b-e]*/", "f*/", "[g-r]*/", "[s-t]*/", "[u-z]*/ test_*.py"]
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # some tests run earlier releases
          persist-credentials: false
      - uses: ./.github/actions/prepare
      - run: bash .ci/run test-real MARKS='not (quick or campaign)' FOLDER="$FOLDERS"
        env:
          FOLDERS: ${{ matrix.folders }}

  # Only a Mac can show that the sandbox's profile compiles, and that launchd runs the service.
  macos:
    runs-on: macos-15
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
      - run: python -m pip install -c constraints.txt '.[agents]'
      - name: Run init, doctor, two installs of the service and one merge
        run: python tests/first_job.py --service
