# Two ways to deploy under a lock. Keep one of the jobs, in .gitlab-ci.yml.
# LOCKD_CLIENT_BUNDLE is a CI/CD variable of the type File, with the content of client.pem.
variables:
  LOCKD_CLIENT_SERVER: locks-a.example.org,locks-b.example.org

default:
  image: node:26
  before_script:
    - npm install --global ./tools/lockd.tgz

one-step:
  script:
    # With exec, lockd itself gets the signal of a cancelled job.
    - exec lockd run deploy --wait 30m --owner "$CI_JOB_URL" -- ./deploy.sh

several-steps:
  script:
    # The acquire of a cancelled job may outlast this shell, so it gets only a short lease.
    - lockd acquire deploy --ttl 1m --wait 30m --owner "$CI_JOB_URL" >.lease
    - . ./.lease
    - lockd keepalive --ttl 30m
    # A cancelled job ends its work before after_script releases the key.
    - trap 'kill $! || true; wait; exit 143' TERM
    # Nothing renews the lease, so the lines under it must together take less than its TTL.
    - timeout --kill-after 1m 25m ./deploy.sh & wait $!
    # Fails the job if the lease ended too early.
    - lockd keepalive
    - lockd release
    - rm .lease
  # A new shell, which also runs after a failure. If the acquire failed, so does reading its file.
  after_script:
    - if [ -s .lease ] && . ./.lease; then lockd release --rollback; fi
