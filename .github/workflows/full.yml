# SPDX-License-Identifier: Apache-2.0
# This workflow has been checked with actionlint, but has not run on GitHub.
name: Full tier
on:
  schedule:
    - cron: '17 2 * * *'
  workflow_dispatch:
permissions:
  contents: read
jobs:
  test:
    uses: ./.github/workflows/test.yml
    with:
      full: true
