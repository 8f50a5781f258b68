// Sends calls to the REST API with fetch, and reads their responses, pages and streams.

import { wellFormed } from "./arguments.js";
import { Reply } from "./decode.js";
import { CallFailed, nodeError, proxyError, Unavailable } from "./errors.js";
import type { ClientOptions, FetchResponse } from "./options.js";
import { abortable, RetryBudget, retried } from "./retries.js";

const MAX_TIMEOUT_MS = 99_999_999; // Grpc-Timeout has eight digits. A longer timeout counts as none.
const PAGE_SIZE = 1000;

export interface Call {
  /** Below `/v1/tenants/`. */
  path: string;
  /** Without a body, the method is DELETE. */
  body: object | undefined;
  timeoutMs: number;
  signal: AbortSignal | undefined;
  reason?: string | undefined;
}

/** The address, credentials and retry budgets that the clients from `using` share. */
export class Connection {
  readonly #address: string;
  readonly #token: ClientOptions["token"];
  readonly #fetch: ClientOptions["fetch"];
  // Separate, so that a flood of checks does not fail a revocation.
  readonly #budgets = { read: new RetryBudget(), change: new RetryBudget(), watch: undefined };

  constructor({ address = "http://localhost:3476", token = "", fetch }: ClientOptions) {
    if (!/^https?:\/\/[^@?#]+$/i.test(address)) {
      // The address is not quoted, since it may hold a password.
      throw new TypeError("address must be a URL such as http://localhost:3476, without credentials or a query");
    }
    this.#address = new URL(address).href.replace(/\/$/, "");
    this.#token = typeof token === "function" || token === "" ? token : validToken(token);
    this.#fetch = fetch;
  }

  get renewsToken(): boolean {
    return typeof this.#token === "function";
  }

  /** Sends a call, with the retries of its kind. */
  send(kind: "read" | "change" | "watch", call: Call): Promise<Reply> {
    const once = async (leftMs: number) => {
      const attempt = new Attempt(this.#address, call.signal);
      const headers = leftMs <= MAX_TIMEOUT_MS ? { "grpc-timeout": `${leftMs}m` } : {};
      const read = async () => Reply.parse(await this.#io((await this.#open(call, attempt.signal, headers)).text()));
      try {
        return await attempt.within(leftMs, read, call.timeoutMs);
      } finally {
        attempt.release();
      }
    };
    return retried(once, { ...call, isChange: kind === "change", budget: this.#budgets[kind] });
  }

  async *pages(call: Call): AsyncGenerator<Reply, void> {
    let token = "";
    do {
      const body = { ...call.body, page_size: PAGE_SIZE, continuous_token: token };
      const page = await this.send("read", { ...call, body });
      const next = page.get("continuous_token").string();
      if (next && next === token) throw new CallFailed(`${this.#address} repeats a page of ${call.path}`, "DATA_LOSS");
      yield page;
      token = next;
    } while (token);
  }

  /** Yields the messages of an endless stream. Throws Unavailable if it ends, or is silent for `idleTimeoutMs`. */
  async *stream(call: Call, idleTimeoutMs: number): AsyncGenerator<Reply, never> {
    const attempt = new Attempt(this.#address, call.signal);
    try {
      const open = () => this.#open(call, attempt.signal, {});
      const response = await attempt.within(Math.min(call.timeoutMs, idleTimeoutMs), open);
      const type = response.headers.get("content-type");
      if (!response.body || !type?.includes("json")) return new Reply(type, "content type").refuse("a stream of JSON");
      const [reader, decoder] = [response.body.getReader(), new TextDecoder()];
      let partial = "";
      while (true) {
        const { done, value } = await attempt.within(idleTimeoutMs, () => this.#io(reader.read()));
        if (done) throw new Unavailable(`${this.#address} ended the stream`, "UNAVAILABLE");
        const lines = decoder.decode(value, { stream: true }).split("\n");
        lines[0] = partial + lines[0];
        partial = lines.pop() ?? "";
        for (const line of lines.map(Reply.parse)) {
          call.signal?.throwIfAborted();
          const error = line.optional("error");
          if (error) throw nodeError(error.value) ?? error.refuse("a status");
          yield line.get("result");
        }
      }
    } finally {
      attempt.abort();
      attempt.release();
    }
  }

  async #open(call: Call, signal: AbortSignal, extraHeaders: Record<string, string>): Promise<FetchResponse> {
    const reason = encodeURIComponent(wellFormed(call.reason ?? "", "reason").trim()).replaceAll("%20", " ");
    const token = await this.#currentToken();
    signal.throwIfAborted();
    const headers = {
      "content-type": "application/json",
      ...(token && { authorization: `Bearer ${token}` }),
      ...(reason && { "ringward-change-reason": reason }),
      ...extraHeaders,
    };
    const content = call.body ? { method: "POST", body: JSON.stringify(call.body) } : { method: "DELETE" };
    const send = this.#fetch ?? fetch; // Some runtimes refuse to run fetch as a method of another object.
    const url = `${this.#address}/v1/tenants/${call.path}`;
    const response = await this.#io(send(url, { ...content, headers, signal, redirect: "manual" }));
    if (response.status === 200) return response;
    const text = await this.#io(response.text());
    throw nodeError(Reply.parse(text).value) ?? proxyError(this.#address, response.status, text);
  }

  async #currentToken(): Promise<string | undefined> {
    const source = this.#token;
    if (typeof source !== "function") return source;
    let token: string;
    try {
      token = await source();
    } catch (cause) {
      throw new Unavailable(`the token function failed: ${cause}`, "UNAVAILABLE", { cause });
    }
    return validToken(token);
  }

  /** Turns a network error into Unavailable. */
  async #io<T>(pending: Promise<T>): Promise<T> {
    try {
      return await pending;
    } catch (cause) {
      // The message of Node.js is always "fetch failed"; its cause says why.
      const detail = (cause instanceof Error && cause.cause instanceof Error && cause.cause.message) || cause;
      throw new Unavailable(`${this.#address} cannot be reached: ${detail}`, "UNAVAILABLE", { cause });
    }
  }
}

/** Aborts one request on a timeout or on the caller's signal. AbortSignal.any would leak with a long-lived signal. */
class Attempt {
  readonly #controller = new AbortController();
  readonly signal = this.#controller.signal;
  readonly abort = () => this.#controller.abort(this.parent?.reason);

  constructor(
    readonly address: string,
    readonly parent: AbortSignal | undefined,
  ) {
    parent?.throwIfAborted();
    parent?.addEventListener("abort", this.abort);
  }

  async within<T>(leftMs: number, work: () => Promise<T>, totalMs = leftMs): Promise<T> {
    const expire = () =>
      this.#controller.abort(
        new Unavailable(`${this.address} gave no answer within ${totalMs / 1000} s`, "DEADLINE_EXCEEDED"),
      );
    const timer = leftMs <= MAX_TIMEOUT_MS ? setTimeout(expire, leftMs) : undefined;
    try {
      return await abortable(work, this.signal);
    } finally {
      clearTimeout(timer);
    }
  }

  release(): void {
    this.parent?.removeEventListener("abort", this.abort);
  }
}

/** The error never quotes the token, as that of fetch would. */
function validToken(token: unknown): string {
  if (typeof token === "string" && /^[ -~]+$/.test(token)) return token;
  throw new TypeError("the token must be a non-empty string of printable ASCII, without a line end");
}
