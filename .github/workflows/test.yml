# SPDX-License-Identifier: Apache-2.0
# This workflow has been checked with actionlint, but has not run on GitHub.
name: Test
on:
  push:
    branches: [main]
  pull_request:
  workflow_call:
    inputs:
      full:
        description: Run the full tier instead of .ci/run.
        type: boolean
        default: false
permissions:
  contents: read
jobs:
  test:
    name: Debian ${{ matrix.debian }}
    strategy:
      fail-fast: false
      matrix:
        include:
          - debian: 12
            command: ${{ inputs.full && 'TERCET_RERUN=1 tools/test --full && python3 -B tests/tiers/record.py' || '.ci/run' }}
          - debian: 13
            command: tools/test
    runs-on: ubuntu-24.04
    timeout-minutes: ${{ inputs.full && 300 || 90 }}
    container:
      image: debian:${{ matrix.debian }}
      # The tests need FUSE, loop devices, namespaces, and a /tmp that is not an overlay.
      options: --privileged --init --volume /dev:/dev --volume /tmp
    env:
      XDG_CACHE_HOME: /var/cache/ci
    steps:
      - run: |
          apt-get update
          apt-get install -y --no-install-recommends ca-certificates git zstd
          git config --system safe.directory '*'
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # The compatibility tests build earlier releases.
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@v2
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      - run: packaging/install-gcc
      - uses: actions/cache@v5
        with:
          path: /var/cache/ci
          key: debian-${{ matrix.debian }}-${{ github.sha }}
          restore-keys: debian-${{ matrix.debian }}-
      - run: ${{ matrix.command }}
