# The checks and tests that need no root, and a short test of the installed package. The other tests on containerd and kubeadm are in .ci/run.
name: check

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "17 5 * * 1" # vulnerabilities are published without a commit

permissions:
  contents: read

jobs:
  check:
    name: ${{ matrix.name }}
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    strategy:
      fail-fast: false
      matrix:
        include:
          - {name: check, command: make check}
          - {name: test, command: go test -timeout 45m ./...}
          - {name: vulnerabilities, command: make vulncheck}
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          fetch-depth: 0 # the version counts the commits
          persist-credentials: false
      # The checks and tests use the oldest patch that go.mod allows. The scan uses the newest patch, as the release does.
      - name: Select the version of Go
        id: go
        env:
          RANGE: ${{ matrix.name == 'vulnerabilities' && '~' || '' }}
        run: sed -n "s/^go /version=$RANGE/p" go.mod >> "$GITHUB_OUTPUT"
      - uses: actions/setup-go@4a3601121dd01d1626a1e23e37211e3254c1c06c # v6.4.0
        with:
          go-version: ${{ steps.go.outputs.version }}
          check-latest: true
      # tools.mk installs shellcheck and actionlint from conda-forge.
      - if: matrix.name == 'check'
        uses: mamba-org/setup-micromamba@d7c9bd84e824b79d2af72a2d4196c7f4300d3476 # v3.0.0
        with:
          micromamba-version: 2.9.0-0
          init-shell: none
      # Without root, the tests that mount or run an agent need a user namespace, which Ubuntu restricts.
      - if: matrix.name == 'test'
        run: sudo sysctl kernel.apparmor_restrict_unprivileged_userns=0
      # GitHub sets CI=true, with which a test that needs root would fail instead of skipping.
      - run: CI=false ${{ matrix.command }}

  package:
    name: package on ${{ matrix.runner }}
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 40
    strategy:
      fail-fast: false
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          fetch-depth: 0 # the version counts the commits
          persist-credentials: false
      - uses: actions/setup-go@4a3601121dd01d1626a1e23e37211e3254c1c06c # v6.4.0
        with:
          go-version-file: go.mod
      - run: make package
      # The runner's containerd.io, which belongs to Docker, satisfies the dependency on containerd.
      - name: Install the package
        run: |
          sudo apt-get update
          sudo apt-get install -y busybox-static nftables ./bin/package/nodelet_*.deb
      # Setup enables the CRI service, which Docker's package disables, and lets pods pass Docker's FORWARD policy of DROP.
      - name: Set up the machine
        run: |
          # Setup would keep podman's network instead of creating its own.
          sudo rm -f /etc/cni/net.d/*podman*
          # No test pulls from a public registry. Without it, setup builds the sandbox image locally.
          echo '127.0.0.1 registry.k8s.io' | sudo tee -a /etc/hosts
          sudo nodelet setup --yes
      - name: Test a pod, a Service, DNS, nodelet check and a rollback
        run: sudo internal/test/vm/guest/checks.sh "$RUNNER_TEMP/result.txt"
      - if: failure()
        run: sudo journalctl --no-pager -n 500 -u nodelet -u nodelet-forward -u containerd
