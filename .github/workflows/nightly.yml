# Runs the campaigns of make nightly side by side, because together they exceed a job's time limit.
name: nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  campaign:
    name: ${{ matrix.campaign }}
    runs-on: ubuntu-24.04
    timeout-minutes: 300
    strategy:
      fail-fast: false
      matrix:
        campaign: [suites, stress, seeds, mutants, chaos, history, modelled, faults, drills, rot, failover, sites, calm, overload, soak, year, size, mixed, old-clients, lag, mirror, migration, guides, extremes, security, oauth, undelete, tiered, standby, backup, together, unfriendly, containers, kubernetes, counters, rule-files, fuzz, vulnerabilities]
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0 # the upgrade test builds the last release
          persist-credentials: false
      - uses: actions/setup-go@v5
        with:
          go-version: 1.26.x # go.mod names the first release, without its patches
          check-latest: true
      - uses: mamba-org/setup-micromamba@v2
      - run: make setup
      - run: sudo --preserve-env=HOME env "PATH=$PATH" make ${{ matrix.campaign }}
