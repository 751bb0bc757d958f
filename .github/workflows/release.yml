name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

# A commit is tested before it gets its tag (docs/internals/releasing.md), so this needs no other job.
jobs:
  attach:
    runs-on: ubuntu-latest
    timeout-minutes: 15
    permissions:
      contents: write
    env:
      TAG: ${{ github.ref_name }}
    steps:
      # The install scripts of dependencies must not find the token.
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-node@v5
        with:
          node-version: 26
      - run: npm ci --no-audit --no-fund && mv "$(npm pack | tail -n 1)" lockd.tgz
      - name: Compare the tag with the packed version
        run: test "$TAG" = "v$(tar -xzOf lockd.tgz package/package.json | jq -r .version)"
      - name: Attach the packed file
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
        run: |
          if gh release view "$TAG"; then
            gh release upload "$TAG" lockd.tgz
          else
            gh release create "$TAG" lockd.tgz --verify-tag --notes "CHANGELOG.md lists the changes."
          fi
