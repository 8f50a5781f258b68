// Bundles the extension into build/, with the licenses of all that the bundle contains.

import { readdirSync, readFileSync, writeFileSync } from "node:fs";
import { build } from "esbuild";

const { metafile } = await build({
  entryPoints: ["src/extension.ts"],
  outfile: "build/extension.js",
  bundle: true,
  minify: true,
  metafile: true,
  platform: "node",
  target: "node20", // that of the oldest VS Code in package.json
  external: ["vscode"],
});

const folders = Object.keys(metafile.inputs).flatMap((path) => path.match(/.*node_modules\/(?:@[^/]+\/)?[^/]+/) ?? []);
const licenses = [...new Set(folders)].map((folder) => {
  const file = readdirSync(folder).find((name) => /^license/i.test(name));
  return `${folder}\n\n${readFileSync(`${folder}/${file}`, "utf8")}`;
});
writeFileSync("build/LICENSES.txt", [readFileSync("../../LICENSE", "utf8"), ...licenses].join("\n\n"));
