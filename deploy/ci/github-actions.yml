# Two ways to deploy under a lock. Keep one of the jobs, in .github/workflows/deploy.yml.
name: deploy
on:
  push:
    branches: [main]

permissions:
  contents: read

env:
  LOCKD_CLIENT_SERVER: locks-a.example.org,locks-b.example.org

jobs:
  one-step:
    runs-on: ubuntu-latest
    steps:
      - uses: actions/checkout@v5
      - run: npm install --global ./tools/lockd.tgz
      - name: Save the certificate
        env:
          CLIENT_PEM: ${{ secrets.CLIENT_PEM }}
        run: |
          (umask 077; printf '%s\n' "$CLIENT_PEM" >"$RUNNER_TEMP/client.pem")
          echo "LOCKD_CLIENT_BUNDLE=$RUNNER_TEMP/client.pem" >>"$GITHUB_ENV"
      - name: Deploy under the lock
        # With exec, lockd itself gets the signal of a cancelled job.
        run: exec lockd run deploy --wait 30m --owner "$GITHUB_WORKFLOW $GITHUB_RUN_ID" -- ./deploy.sh

  several-steps:
    runs-on: ubuntu-latest
    steps:
      - uses: actions/checkout@v5
      - run: npm install --global ./tools/lockd.tgz
      - name: Save the certificate
        env:
          CLIENT_PEM: ${{ secrets.CLIENT_PEM }}
        run: |
          (umask 077; printf '%s\n' "$CLIENT_PEM" >"$RUNNER_TEMP/client.pem")
          echo "LOCKD_CLIENT_BUNDLE=$RUNNER_TEMP/client.pem" >>"$GITHUB_ENV"
      - name: Take the lock
        # Without exec, the acquire of a cancelled job would go on waiting, and might get the key.
        run: >-
          exec lockd acquire deploy --ttl 30m --wait 30m --owner "$GITHUB_WORKFLOW $GITHUB_RUN_ID"
          --output github-env >>"$GITHUB_ENV"
      - name: Deploy
        # Nothing renews the lease, so the steps under it must together take less than its TTL.
        timeout-minutes: 25
        run: exec ./deploy.sh
      - name: Release the lock
        # Not by the outcome of the step, which may be cancelled after it has got the key.
        if: always() && env.LOCKD_CLIENT_LEASE != ''
        env:
          FAILED: ${{ job.status != 'success' }}
        # keepalive fails the job if the lease ended too early, which release alone would not.
        run: |
          lockd keepalive
          lockd release --rollback="$FAILED"
