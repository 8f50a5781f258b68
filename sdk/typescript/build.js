// Builds dist/: ES modules, and CommonJS in dist/cjs/. It needs no installed packages, and fetches only the compiler.

import { execSync } from "node:child_process";
import { readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";

const { typescript } = JSON.parse(readFileSync("package.json", "utf8")).devDependencies;

/** `npm run check` checks the types, for which it needs Drizzle. */
function compile(options) {
  const tsc = `npm exec --yes --no-dry-run --package=typescript@${typescript} -- tsc`;
  execSync(`${tsc} -p tsconfig.build.json --noCheck ${options}`, { stdio: "inherit" });
}

rmSync("dist", { recursive: true, force: true });
compile("");
compile("--module commonjs --moduleResolution bundler --verbatimModuleSyntax false --outDir dist/cjs");
writeFileSync("dist/cjs/package.json", '{ "type": "commonjs", "sideEffects": false }\n');

// Two declarations of a class with private fields are incompatible, so both kinds of module share one.
// drizzle.d.ts stays, since Drizzle has other types for each kind, and testing.d.ts, since `export *` omits a default.
const kept = ["drizzle.d.ts", "testing.d.ts"];
for (const file of readdirSync("dist").filter((name) => name.endsWith(".d.ts") && !kept.includes(name))) {
  writeFileSync(`dist/${file}`, `export * from "./cjs/${file.replace(".d.ts", ".js")}";\n`);
}
