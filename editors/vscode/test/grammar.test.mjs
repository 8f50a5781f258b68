// Runs the grammar in the tokenizer that VS Code uses.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import oniguruma from "vscode-oniguruma";
import textmate from "vscode-textmate";

await oniguruma.loadWASM(readFileSync("node_modules/vscode-oniguruma/release/onig.wasm"));
const grammar = await new textmate.Registry({
  onigLib: Promise.resolve(oniguruma),
  loadGrammar: async () => JSON.parse(readFileSync("perm.tmLanguage.json", "utf8")),
}).loadGrammar("source.perm");

function lastScope(text) {
  let result = { ruleStack: textmate.INITIAL };
  for (const line of text.split("\n")) result = grammar.tokenizeLine(line, result.ruleStack);
  return result.tokens.at(-1).scopes.at(-1);
}

for (const [text, scope] of [
  ["extend entity", "storage.type"],
  ["extend entity user", "entity.name.type"],
  ["relation extend", "variable.other.member"],
  ["relation owner @user", "entity.name.type"],
  ["attribute size integer", "support.type"],
  ["relation banned @user renamed from", "storage.modifier"],
  ["attribute tags string[] renamed from labels", "variable.other.member"],
  ["action view = renamed", "source"],
  ["action view = a or", "keyword.control"],
  ["action view = editor", "source"],
  ["// entity", "comment.line.double-slash"],
  ["/*\nentity", "comment.block"],
  ["rule r(a string[], b double", "support.type"],
  ["rule r() {\n'''\n} // entity", "string.quoted"],
  ["rule r() {\n{'\\'}': 1}.action", "source"],
  ["rule r() {\nr'\\' == 12", "constant.numeric"],
  ["rule r() {\ntrue\n} entity", "storage.type"],
  ["rule r(\nentity", "storage.type"],
]) {
  test(`${JSON.stringify(text)} ends in ${scope}`, () => assert.equal(lastScope(text), `${scope}.perm`));
}
