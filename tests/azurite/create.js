// Creates the container `meson`: https://learn.microsoft.com/rest/api/storageservices/authorize-with-shared-key
const { createHmac } = require("node:crypto");

const [endpoint, account, key] = process.argv.slice(2);
const headers = { "x-ms-date": new Date().toUTCString(), "x-ms-version": "2023-11-03" };
const signed = [
  "PUT",
  ...Array(11).fill(""),
  ...Object.entries(headers).map(([name, value]) => `${name}:${value}`),
  `/${account}/${account}/meson`,
  "restype:container",
].join("\n");
const signature = createHmac("sha256", Buffer.from(key, "base64")).update(signed).digest("base64");
headers.authorization = `SharedKey ${account}:${signature}`;
fetch(`${endpoint}/meson?restype=container`, { method: "PUT", headers }).then(async (response) => {
  if (!response.ok) throw new Error(await response.text());
});
