// Bundles src/ into the Python package, with the licences of what it includes. With --check it only compares.
import { readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { basename, join } from "node:path";
import { build } from "esbuild";

const TARGET = "../src/ringward/api/rest/console/static";

const { outputFiles } = await build({
  entryPoints: ["src/app.tsx", "src/style.css", "src/index.html", "src/icon.svg"],
  loader: { ".html": "copy", ".svg": "copy", ".yaml": "text" },
  outdir: TARGET,
  bundle: true,
  minify: true,
  splitting: true,
  format: "esm",
  target: "es2023",
  legalComments: "none",
  write: false,
});
const files = new Map(outputFiles.map((file) => [basename(file.path), file.text]));
files.set("LICENSES.txt", licences());

const present = readdirSync(TARGET);
if (process.argv.includes("--check")) {
  const isCurrent = (name) => present.includes(name) && readFileSync(join(TARGET, name), "utf8") === files.get(name);
  const stale = [...new Set([...present, ...files.keys()])].filter((name) => !isCurrent(name));
  if (stale.length) {
    console.error(`not up to date, run make console: ${stale.join(" ")}`);
    process.exit(1);
  }
} else {
  for (const name of present) rmSync(join(TARGET, name));
  for (const [name, text] of files) writeFileSync(join(TARGET, name), text);
}

function licences() {
  const { packages } = JSON.parse(readFileSync("package-lock.json", "utf8"));
  const bundled = Object.entries(packages).filter(([folder, entry]) => folder && !entry.dev);
  const texts = bundled.map(([folder, entry]) => {
    const file = readdirSync(folder).find((name) => /^licen[sc]e/i.test(name));
    if (!file) throw new Error(`${folder} has no licence file`);
    const title = `${folder.split("node_modules/").pop()} ${entry.version}`;
    return `${title}\n${"=".repeat(title.length)}\n\n${readFileSync(join(folder, file), "utf8").trim()}\n`;
  });
  return ["The console includes these libraries.\n", ...texts].join("\n");
}
