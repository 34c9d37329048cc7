// Runs the compared workloads with Restate: serves the handlers, and starts them through the server's ingress.
// Arguments: port of this service, address of the server's admin API, address of its ingress, and optionally the
// name of this machine.

import { execFile } from "node:child_process";
import { appendFile } from "node:fs/promises";
import { createInterface } from "node:readline";
import { promisify } from "node:util";

import * as restate from "@restatedev/restate-sdk";

const [port, admin, ingress, host = "127.0.0.1"] = process.argv.slice(2);
// Steps of each run in the workload `many`, as in `worker.py`.
const STEPS = 10;
const execute = promisify(execFile);

const compared = restate.service({
  name: "compared",
  handlers: {
    chain: async (context, size) => {
      for (let n = 0; n < size; n++) await context.run("nothing", () => n);
    },
    wide: async (context, size) => {
      const steps = Array.from({ length: size }, (_, n) => context.run("nothing", () => n));
      await restate.RestatePromise.all(steps);
    },
    process: async (context, size) => {
      for (let n = 0; n < size; n++)
        await context.run("process", async () => {
          await execute("true");
        });
    },
    marks: async (context, { size, file }) => {
      for (let n = 0; n < size; n++)
        await context.run("mark", async () => {
          await appendFile(file, `${Date.now() / 1000}\n`);
          await new Promise((resolve) => setTimeout(resolve, 20));
        });
    },
    // Each invocation has a short journal, so that a failover replays little.
    endless: async (context, file) => {
      for (let n = 0; n < STEPS; n++)
        await context.run("mark", async () => {
          await appendFile(file, `${Date.now() / 1000}\n`);
          await new Promise((resolve) => setTimeout(resolve, 100));
        });
      context.serviceSendClient({ name: "compared" }).endless(file);
    },
  },
});

async function post(url, body) {
  const response = await fetch(url, {
    method: "POST",
    headers: { "content-type": "application/json" },
    body: JSON.stringify(body),
  });
  if (!response.ok) throw new Error(`${url}: ${response.status} ${await response.text()}`);
}

const call = (handler, body) => post(`${ingress}/compared/${handler}`, body);

const workloads = {
  chain: (size) => call("chain", size),
  wide: (size) => call("wide", size),
  process: (size) => call("process", size),
  many: (runs) => Promise.all(Array.from({ length: runs }, () => call("chain", STEPS))),
  crash: (size, file) => call("marks/send", { size, file }),
};

await restate.serve({ services: [compared], port: Number(port) });
await post(`${admin}/deployments`, { uri: `http://${host}:${port}`, force: true });
console.log("ready");
for await (const line of createInterface({ input: process.stdin })) {
  const [name, size, ...rest] = line.split(" ");
  const start = performance.now();
  await workloads[name](Number(size), ...rest);
  console.log("took", (performance.now() - start) / 1000);
}
