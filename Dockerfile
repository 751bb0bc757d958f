FROM docker.io/library/node:26-trixie-slim AS build
WORKDIR /src
COPY package.json package-lock.json .npmrc ./
# No package needs its install script, and the sources for `prepare` are not here yet.
RUN npm ci --ignore-scripts
COPY . .
RUN node scripts/build.ts && rm -r dist/commands
# Nobody can add the optional @azure/identity to a read-only container, so it becomes a needed peer.
RUN npm pkg delete devDependencies.@azure/identity peerDependenciesMeta
RUN npm prune --omit=dev --ignore-scripts

FROM docker.io/library/node:26-trixie-slim
RUN apt-get update && apt-get install -y --no-install-recommends tini && rm -rf /var/lib/apt/lists/*
WORKDIR /opt/lockd/app
COPY --from=build /src/node_modules node_modules
COPY --from=build /src/bin bin
COPY --from=build /src/dist dist
COPY --from=build /src/package.json /src/oclif.manifest.json /src/LICENSE ./
# The server sends this file for GET /openapi.json.
COPY docs/reference/openapi.json docs/reference/
RUN ln -s /opt/lockd/app/bin/lockd.js /usr/local/bin/lockd
RUN install -d -m 700 -o 1000 -g 1000 /opt/lockd/config /opt/lockd/storage
WORKDIR /opt/lockd
ENV LOCKD_CONFIG_DIR=/opt/lockd/config LOCKD_STORE=disk:///opt/lockd/storage
VOLUME ["/opt/lockd/config", "/opt/lockd/storage"]
EXPOSE 9341 9464
# The image's user "node", as a number so that Kubernetes can tell that it is not root.
USER 1000:1000
# tini passes signals on, and reaps the orphans of `lockd run` and `lockd work`, which Node.js cannot.
# Without arguments lockd serves LOCKD_STORE.
ENTRYPOINT ["tini", "--", "lockd"]
