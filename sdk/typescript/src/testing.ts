// Starts a node for an application's tests, and gives each test a tenant of its own.

import { type ChildProcessWithoutNullStreams, spawn } from "node:child_process";
import { randomUUID } from "node:crypto";
import type { Socket } from "node:net";
import { devNull } from "node:os";
import { listed, show, wellFormed, withKeys } from "./arguments.js";
import { Client } from "./client.js";
import { facts } from "./encode.js";
import type { ClientOptions } from "./options.js";
import type { Entity, Schema } from "./schema.js";
import { Everyone, type Fact, SubjectSet } from "./values.js";

// Not RINGWARD_…: a node that a test starts by other means would refuse an unknown variable with that prefix.
const ADDRESS_VARIABLE = "TEST_RINGWARD_ADDRESS";
const START_TIMEOUT_MS = 120_000;
const CALL_TIMEOUT_MS = 60_000;
const MAX_ROWS_PER_WRITE = 1000; // a node's default
const SERVE = [
  "serve",
  "--server-stop-with-stdin",
  `--config=${devNull}`, // in place of the application's config/config.yaml
  "--database-engine=memory",
  "--server-host=127.0.0.1",
  "--grpc-port=0",
  "--http-port=0",
  "--service-watch-enabled",
  "--server-rate-limit=0",
  "--log-level=error",
];

export interface TestNode {
  /** The URL of the REST API. */
  readonly address: string;
  /** Ends the node before this process ends. */
  stop(): Promise<void>;
}

type GroupText<S extends Schema> = `${Entity<S>}#${string}@${string}${`#${string}` | ":*"}`;

export interface TestTenantOptions<S extends Schema = Schema>
  extends Omit<ClientOptions<S>, "address" | "addresses" | "tenant"> {
  /** The URL of a node. By default that of the shared node, which is in the variable TEST_RINGWARD_ADDRESS. */
  address?: string | undefined;
  /** The schema to store, in the schema language. The option `schema` only gives the client its types. */
  schemaText?: string | undefined;
  /**
   * Relationships and attributes, or a text with one relationship on each line. One that is given twice must have the
   * same times or value. Unlike in the client's methods, a text may name `team:dev#member` or `user:*`.
   */
  rows?: readonly NoInfer<Fact<S> | GroupText<S>>[] | string | undefined;
}

export interface TestTenant<S extends Schema = Schema> {
  readonly client: Client<S>;
  readonly address: string;
  readonly tenant: string;
}

/**
 * Starts the node that `newTenant` uses in this process and in the workers that it starts later.
 * Does nothing if TEST_RINGWARD_ADDRESS is set. It is the default export, so the module is a `globalSetup` of Vitest and Jest.
 */
export default async function shareNode(): Promise<void> {
  if (process.env[ADDRESS_VARIABLE]) return;
  const node = await startNode();
  process.env[ADDRESS_VARIABLE] = node.address;
}

/** Creates a tenant with a schema and rows. Throws the client's error if the node refuses them. */
export async function newTenant<S extends Schema = Schema>(options: TestTenantOptions<S> = {}): Promise<TestTenant<S>> {
  withKeys(options, ["schemaText", "rows", "address", "schema", "token", "timeoutMs", "depth", "fetch"]);
  const { schemaText, rows = [], address = process.env[ADDRESS_VARIABLE], ...others } = options;
  if (typeof others.schema === "string") {
    throw new TypeError("schema must be the constant from `ringward schema types`; pass a schema's text as schemaText");
  }
  if (!address) {
    const remedy = `add "ringward-client/testing" to the runner's globalSetup, pass address, or set ${ADDRESS_VARIABLE}`;
    throw new Error(`no node for the test's tenant: ${remedy}`);
  }
  const tenant = `test-${randomUUID()}`;
  const client = new Client<S>({ ...others, address, tenant, timeoutMs: others.timeoutMs ?? CALL_TIMEOUT_MS });
  if (schemaText !== undefined) await client.writeSchema(wellFormed(schemaText, "schemaText"));
  const given = typeof rows === "string" ? (rows.match(/\S(?:.*\S)?/g) ?? []) : listed(rows);
  const all = given.map(withGroup) as Fact<S>[];
  refuseContradictions(all, others.schema);
  for (let start = 0; start < all.length; start += MAX_ROWS_PER_WRITE) {
    await client.write(all.slice(start, start + MAX_ROWS_PER_WRITE));
  }
  return { client, address, tenant };
}

/** Returns a row whose text names a group of subjects as an object, which the client takes. */
function withGroup(row: unknown): unknown {
  const parts = typeof row === "string" && /^([^#]+)#([^@]+)@(?:(\w+):\*|([^#]+)#(\w+))$/.exec(row);
  if (!parts) return row;
  const [, entity, relation, type, group = "", member = ""] = parts;
  return { entity, relation, subject: type ? new Everyone(type) : new SubjectSet(group, member) };
}

/** Throws if two rows differ only in their times or value. Which of them counts would depend on the writes' boundaries. */
function refuseContradictions(rows: readonly unknown[], schema: Schema | undefined): void {
  const seen = new Map<string, { index: number; whole: string }>();
  for (const [index, row] of rows.entries()) {
    const encoded = facts(row, schema);
    const attribute = encoded.attributes[0];
    const key = JSON.stringify(attribute ? [attribute.entity, attribute.attribute] : encoded.relationships[0]?.tuple);
    const whole = JSON.stringify(encoded);
    const earlier = seen.get(key);
    if (earlier && earlier.whole !== whole) {
      const what = attribute ? "one attribute different values" : "one relationship different times";
      throw new TypeError(`rows[${earlier.index}] and rows[${index}] give ${what}; keep one of them`);
    }
    seen.set(key, { index, whole });
  }
}

/**
 * Starts a node that serves from memory. `program` is a path, or a name on PATH; by default `ringward`.
 * The node does not keep this process alive, and ends with it however it ends, since its standard input then closes.
 */
export async function startNode(options: { program?: string | undefined } = {}): Promise<TestNode> {
  withKeys(options, ["program"]);
  const program = wellFormed(options.program ?? "ringward", "program");
  const child = spawn(program, SERVE, { env: nodeVariables(), windowsHide: true });
  const closed = new Promise((resolve) => child.once("close", resolve));
  const address = await announcedAddress(child, program);
  // Why a call failed with a server error is only in the log.
  child.stderr.on("data", (text) => process.stderr.write(text));
  child.once("exit", (code, signal) => {
    if (code !== 0) process.stderr.write(`${show(program)} has ended during the tests, with ${ending(code, signal)}\n`);
  });
  const handles = [child, ...(child.stdio as unknown as Socket[])];
  for (const handle of handles) handle.unref();
  async function stop(): Promise<void> {
    for (const handle of handles) handle.ref();
    child.stdin.destroy();
    await closed;
  }
  return { address, stop };
}

function ending(code: number | null, signal: string | null): string {
  return signal ?? `exit code ${code}`;
}

/** Returns the environment without the developer's settings, except one that the application's schema may need. */
function nodeVariables(): NodeJS.ProcessEnv {
  const isKept = (name: string) => !/^(RINGWARD|PERMIFY)_/.test(name) || name === "RINGWARD_SERVICE_SCHEMA_MAX_SIZE";
  return Object.fromEntries(Object.entries(process.env).filter(([name]) => isKept(name)));
}

/** Returns the URL that a starting node prints. Throws with the node's log if it ends or hangs before that. */
async function announcedAddress(child: ChildProcessWithoutNullStreams, program: string): Promise<string> {
  let banner = "";
  let log = "";
  let timer: ReturnType<typeof setTimeout> | undefined;
  const addToLog = (text: string) => {
    log += text;
  };
  child.stderr.setEncoding("utf8").on("data", addToLog);
  try {
    return await new Promise((resolve, reject) => {
      const fail = (problem: string) => reject(new Error(`${show(program)} ${problem}\n${log}`.trimEnd()));
      child.stdout.setEncoding("utf8").on("data", (text) => {
        banner += text;
        const address = /^ {2}HTTP +(http:\S+)\/v1\s/m.exec(banner)?.[1];
        if (address) resolve(address);
      });
      child.once("error", (error) => {
        fail(
          `cannot be run (${error.message}); put the Ringward server on PATH, or pass its path to startNode as program`,
        );
      });
      child.once("close", (code, signal) => fail(`did not start; it ended with ${ending(code, signal)}:`));
      timer = setTimeout(() => {
        fail(`did not start within ${START_TIMEOUT_MS / 1000} s:`);
        child.kill("SIGKILL");
        // If the program is a wrapper, its child survives the signal and holds the pipes.
        for (const pipe of child.stdio) pipe?.destroy();
      }, START_TIMEOUT_MS);
    });
  } finally {
    clearTimeout(timer);
    child.stderr.off("data", addToLog);
  }
}
