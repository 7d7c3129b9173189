# This workflow passes actionlint, but has never run on GitHub.
name: tests

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "17 2 * * *"

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: true

jobs:
  test:
    strategy:
      fail-fast: false
      matrix:
        os: [ubuntu-latest, macos-latest, windows-latest]
        python: ["3.11", "3.15"]
    runs-on: ${{ matrix.os }}
    timeout-minutes: 45
    steps:
      - name: Keep the line endings of recorded files
        run: git config --global core.autocrlf false
      - uses: actions/checkout@v5
      - uses: actions/setup-python@v6
        with:
          python-version: ${{ matrix.python }}
      - if: runner.os != 'Windows'
        run: make test PYTHON=python
      # These are the tests of `make test-windows`. Many others assume POSIX.
      - if: runner.os == 'Windows'
        run: python -m pip install -e ".[test]"
      - if: runner.os == 'Windows'
        run: python -m pytest -q -n auto "@tests/programs/windows_tests.txt"

  ci:
    runs-on: ubuntu-latest
    timeout-minutes: ${{ github.event_name == 'schedule' && 240 || 60 }}
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # The upgrade tests install an earlier commit.
      - uses: actions/setup-python@v6
        with:
          python-version: | # The last one becomes `python3`. The old clients need 3.10.
            3.10
            3.15
            3.11
      - uses: actions/setup-java@v5
        with:
          distribution: temurin
          java-version: 17
      - name: Allow the user namespaces of tests/deployment
        run: sudo sysctl kernel.apparmor_restrict_unprivileged_userns=0
      - run: .ci/run
      - if: ${{ github.event_name == 'schedule' && !cancelled() }}
        run: .ci/full
