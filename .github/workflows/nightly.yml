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
        campaign: [seeds, mutants, chaos, history, power, rot, drills, scenarios, failover, calm, sites, together, unfriendly, extremes, mixed, oldclients, backup, mirror, security, standby, tiered, undelete, zookeeper, lag, metrics, overload, size, millions, soak, year, containers, kubernetes, suites, stress, fuzz, vulnerabilities]
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0 # the upgrade test builds the last release
          persist-credentials: false
      - uses: actions/setup-go@v5
        with:
          go-version: 1.27.x # go.mod names the first release, without its patches
          check-latest: true
      - uses: mamba-org/setup-micromamba@v2
      - run: make setup
      - run: sudo --preserve-env=HOME env "PATH=$PATH" make ${{ matrix.campaign }}
