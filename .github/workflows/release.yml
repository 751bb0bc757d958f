name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  test:
    uses: ./.github/workflows/test.yml

  attach:
    needs: test
    runs-on: ubuntu-latest
    timeout-minutes: 10
    permissions:
      contents: write
    env:
      GH_TOKEN: ${{ github.token }}
      GH_REPO: ${{ github.repository }}
      TAG: ${{ github.ref_name }}
    steps:
      - uses: actions/download-artifact@v4
        with:
          name: packed
      - name: Compare the tag with the packed version
        run: test "$TAG" = "v$(tar -xzOf lockd.tgz package/package.json | jq -r .version)"
      - name: Attach the packed file
        run: |
          if gh release view "$TAG"; then
            gh release upload "$TAG" lockd.tgz
          else
            gh release create "$TAG" lockd.tgz --verify-tag --notes "CHANGELOG.md lists the changes."
          fi
