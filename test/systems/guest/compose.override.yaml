# The guest has no registry for `npm ci`, so an image replaces the Dockerfile's first stage. Health
# checks get more time and run less often, since each takes seconds of the guest's only core.
services:
  lockd-init: &built
    build:
      additional_contexts:
        build: docker-image://stand-in-build
  lockd-b-init: *built
  minio: &patient
    healthcheck:
      interval: 15s
      timeout: 2m
      retries: 40
  lockd:
    <<: [*built, *patient]
  lockd-b:
    <<: [*built, *patient]
