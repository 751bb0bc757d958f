name: Nightly

on:
  schedule:
    - cron: "23 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  ci:
    runs-on: ubuntu-latest
    timeout-minutes: 100
    # The tests install packages of Debian 12 as root, mount file systems, and start a guest.
    container:
      image: node:26-bookworm
      options: --privileged --init --shm-size 4g
    steps:
      # Earlier releases are built from the history.
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      # Git and lockd distrust a folder of another user.
      - run: chown -R root:root . "$HOME"
      # The rotation would otherwise repeat its steps and seeds until the changelog changes.
      - run: .ci/run --commit "$(date -u +%F | sha1sum | cut -c 1-8)"
