name: Test

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

jobs:
  readme:
    strategy:
      fail-fast: false
      matrix:
        system: [ubuntu-latest, macos-latest]
    runs-on: ${{ matrix.system }}
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-node@v5
        with:
          node-version: 26
      - run: npm ci --no-audit --no-fund && npm test

  # Building needs a POSIX shell, so Windows gets the packed file, as its users do.
  pack:
    runs-on: ubuntu-latest
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-node@v5
        with:
          node-version: 26
      - run: npm ci --no-audit --no-fund && mv "$(npm pack | tail -n 1)" lockd.tgz
      - uses: actions/upload-artifact@v4
        with:
          name: packed
          path: |
            lockd.tgz
            test/windows/library.mjs
          if-no-files-found: error

  windows-library:
    needs: pack
    runs-on: windows-latest
    timeout-minutes: 15
    steps:
      - uses: actions/setup-node@v5
        with:
          node-version: 26
      - uses: actions/download-artifact@v4
        with:
          name: packed
      - run: npm init --yes
      - run: npm install --ignore-scripts --no-audit --no-fund ./lockd.tgz
      - run: node test/windows/library.mjs
