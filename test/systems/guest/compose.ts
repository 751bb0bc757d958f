/** `devenv/` on Docker, with the images of `host/stand-ins.sh`. */
import assert from "node:assert/strict";
import { execSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { asTester, check, sh } from "./shell.ts";

process.env.COMPOSE_FILE = "devenv/docker-compose.yaml:test/systems/guest/compose.override.yaml";
process.on("exit", (code) => {
  if (code !== 0) execSync("docker compose logs --tail 40", { stdio: "inherit", timeout: 60_000 });
});

/** The second island depends on all the other services that have a stand-in. */
const up = "docker compose up --detach --wait --pull never lockd-b";
const read = ". ./devenv/out/env && ./bin/lockd.js get devenv-assure --public --require";

await check("Docker starts, and imports the stand-ins", async () => {
  const base = /^FROM (\S+)$/m.exec(readFileSync("Dockerfile", "utf8"))?.[1];
  await sh(`chown tester: devenv
    systemctl start docker
    minio=$(docker compose config --images minio)
    cd /exchange/images
    docker import node.tar ${base}
    docker import build.tar stand-in-build
    docker import --change 'ENTRYPOINT ["minio"]' minio.tar "$minio"`);
});

await check("compose up builds the image, and both islands become healthy", () =>
  sh(`${up} --build`),
);

await check("devenv:assure passes for an ordinary user", () =>
  sh("node devenv/assure.ts --wait 240 --jaeger= --prometheus= --grafana=", asTester),
);

await check("the README's commands work on both islands", async () => {
  const block = /(?<=```sh\n)[^`]*--also[^`]*/.exec(readFileSync("devenv/README.md", "utf8"))?.[0];
  assert.match(await sh(block ?? assert.fail("no such block"), asTester), /on both islands/);
});

await check("the data and the certificates outlast down and up", async () => {
  const before = await sh(read, asTester);
  await sh(`docker compose down && ${up}`);
  assert.equal(await sh(read, asTester), before);
});
