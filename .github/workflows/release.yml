# SPDX-License-Identifier: Apache-2.0
# tools/release --publish starts this workflow, and docs/internals/RELEASING.md lists the settings that it needs.
# It has been checked with actionlint, but has not run on GitHub.
name: Release
on:
  push:
    tags: ['v[0-9]*']
permissions:
  contents: read
concurrency: release
defaults:
  run:
    shell: bash
jobs:
  test:
    uses: ./.github/workflows/test.yml
    with:
      full: true

  build:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    container:
      image: debian:12
      options: --privileged --init --volume /dev:/dev --volume /tmp
    outputs:
      version: ${{ steps.check.outputs.version }}
      image: ${{ steps.check.outputs.image }}
    steps:
      - run: |
          apt-get update
          apt-get install -y --no-install-recommends ca-certificates git python3
          git config --system safe.directory '*'
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0
          persist-credentials: false
      - name: Check the version and the address
        id: check
        run: |
          tools/release --check | tee -a "$GITHUB_OUTPUT"
          if ! grep -qxF "repository=$GITHUB_REPOSITORY" "$GITHUB_OUTPUT"; then
              echo "::error::Run tools/release --set-repository=$GITHUB_REPOSITORY before you publish a release."
              exit 1
          fi
      - uses: mamba-org/setup-micromamba@v2
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      - name: Build and sign
        env:
          RELEASE_KEY: ${{ secrets.RELEASE_KEY }}
        run: |
          key=$(mktemp)
          trap 'rm "$key"' EXIT
          echo "${RELEASE_KEY:?this secret of the repository is not set}" >"$key"
          env -u RELEASE_KEY tools/release --key="$key"
      - run: packaging/install-gcc
      - run: tools/test-release
      - uses: actions/upload-pages-artifact@v4
        with:
          path: build-release
          retention-days: 30

  publish:
    needs: [test, build]
    runs-on: ubuntu-24.04
    environment: github-pages
    permissions:
      contents: write
      packages: write
      pages: write
      id-token: write
    env:
      GH_TOKEN: ${{ github.token }}
      VERSION: ${{ needs.build.outputs.version }}
      IMAGE: ${{ needs.build.outputs.image }}
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v5
        with:
          name: github-pages
      - name: Push the image
        run: |
          mkdir build-release
          tar -C build-release -xf artifact.tar
          buildah login --username "$GITHUB_ACTOR" --password-stdin "${IMAGE%%/*}" <<<"$GH_TOKEN"
          packaging/release/push-image build-release "$IMAGE:$VERSION"
      - name: Publish the apt and Helm repositories
        uses: actions/deploy-pages@v4
      - name: Announce the release
        run: |
          mapfile -t files < <(find build-release -maxdepth 1 -type f)
          gh release create "v$VERSION" --verify-tag --title "Tercet $VERSION" --notes-file build-release/RELEASE-NOTES.md "${files[@]}"
