// Sends calls to the REST API with fetch, and reads their responses, pages and streams.

import { Addresses, isUnsent } from "./addresses.js";
import { isPlainObject, wellFormed } from "./arguments.js";
import { Reply } from "./decode.js";
import { CallFailed, nodeError, proxyError, Unavailable } from "./errors.js";
import type { ClientOptions, FetchResponse } from "./options.js";
import { abortable, onAbort, RetryBudget, retried } from "./retries.js";

const MAX_TIMEOUT_MS = 99_999_999; // Grpc-Timeout has eight digits. A longer timeout counts as none.
const PAGE_SIZE = 1000;

let requestCount = 0;
let cacheOption: object | undefined;

export interface Call {
  /** Below `/v1/tenants/`. */
  path: string;
  /** Without a body, the method is DELETE. */
  body: object | undefined;
  timeoutMs: number;
  signal: AbortSignal | undefined;
  reason?: string | undefined;
  /** Whether the node may delay the call in favour of checks. */
  isBackground?: boolean;
  /** The value of the header `ringward-allow`. */
  allow?: string;
  /** The value of the header `ringward-max-staleness`. */
  maxStaleness?: string | undefined;
  /** The snap token in the body, if the call asks for the state of one. */
  snapToken?: string | undefined;
  /** If the node sends a stream that ends with a summary: the fields whose lists the reply joins. */
  joinedLists?: readonly string[];
}

/** The addresses, credentials and retry budgets that the clients from `using` share. */
export class Connection {
  readonly #addresses: Addresses;
  readonly #token: ClientOptions["token"];
  readonly #fetch: ClientOptions["fetch"];
  // Separate, so that a flood of checks does not fail a revocation.
  readonly #budgets = { read: new RetryBudget(), change: new RetryBudget(), watch: undefined };
  #hasWarned = false;

  constructor({ token = "", fetch, ...options }: ClientOptions) {
    this.#addresses = new Addresses(options);
    this.#token = typeof token === "function" || token === "" ? token : validToken(token);
    this.#fetch = fetch;
  }

  get renewsToken(): boolean {
    return typeof this.#token === "function";
  }

  /** Sends a call, with the retries of its kind. */
  send(kind: "read" | "change" | "watch", call: Call): Promise<Reply> {
    const once = async (leftMs: number) => {
      const attempt = new Attempt(this.#addresses, call.signal);
      const headers = leftMs <= MAX_TIMEOUT_MS ? { "grpc-timeout": `${leftMs}m` } : {};
      const read = async () => {
        const text = await attempt.io((await this.#open(call, attempt, headers)).text());
        return call.joinedLists ? joined(text, call.joinedLists, attempt.address) : Reply.parse(text);
      };
      try {
        return await attempt.within(leftMs, read, call.timeoutMs);
      } catch (error) {
        attempt.recordError(error);
        throw error;
      } finally {
        attempt.release();
      }
    };
    return retried(once, { ...call, isChange: kind === "change", budget: this.#budgets[kind] });
  }

  async *pages(call: Call): AsyncGenerator<Reply, void> {
    let token = "";
    do {
      const body = { page_size: PAGE_SIZE, ...call.body, continuous_token: token };
      const page = await this.send("read", { ...call, body });
      const next = page.get("continuous_token").string();
      if (next && next === token) throw new CallFailed(`the node repeats a page of ${call.path}`, "DATA_LOSS");
      yield page;
      token = next;
    } while (token);
  }

  /** Yields the messages of an endless stream. Throws Unavailable if it ends, or is silent for `idleTimeoutMs`. */
  async *stream(call: Call, idleTimeoutMs: number): AsyncGenerator<Reply, never> {
    const attempt = new Attempt(this.#addresses, call.signal);
    try {
      const open = () => this.#open(call, attempt, {});
      const response = await attempt.within(Math.min(call.timeoutMs, idleTimeoutMs), open);
      const type = response.headers.get("content-type");
      if (!response.body || !type?.includes("json")) return new Reply(type, "content type").refuse("a stream of JSON");
      const [reader, decoder] = [response.body.getReader(), new TextDecoder()];
      let partial = "";
      while (true) {
        const { done, value } = await attempt.within(idleTimeoutMs, () => attempt.io(reader.read()));
        if (done) throw new Unavailable(`${attempt.address} ended the stream`, "UNAVAILABLE");
        const lines = decoder.decode(value, { stream: true }).split("\n");
        lines[0] = partial + lines[0];
        partial = lines.pop() ?? "";
        for (const line of lines.map(Reply.parse)) {
          call.signal?.throwIfAborted();
          yield messageOf(line);
        }
      }
    } catch (error) {
      attempt.recordError(error);
      throw error;
    } finally {
      attempt.abort();
      attempt.release();
    }
  }

  async #open(call: Call, attempt: Attempt, extraHeaders: Record<string, string>): Promise<FetchResponse> {
    const reason = encodeURIComponent(wellFormed(call.reason ?? "", "reason").trim()).replaceAll("%20", " ");
    const token = await this.#currentToken();
    const { signal } = attempt;
    signal.throwIfAborted();
    const headers = {
      "content-type": "application/json",
      // No two requests are equal, for caches that ignore the rest, as Next.js does with `fetchCache = "force-cache"`.
      // Unlike other headers, this one needs no entry in a node's `cors_allowed_headers`.
      accept: `application/json, */*; request=${performance.timeOrigin + performance.now()}-${requestCount++}`,
      ...(call.maxStaleness && { "ringward-max-staleness": call.maxStaleness }),
      ...(call.allow && { "ringward-allow": call.allow }),
      ...(call.isBackground && { "ringward-background": "true" }),
      ...(token && { authorization: `Bearer ${token}` }),
      ...(reason && { "ringward-change-reason": reason }),
      ...extraHeaders,
    };
    const content = call.body ? { method: "POST", body: JSON.stringify(call.body) } : { method: "DELETE" };
    const send = this.#fetch ?? fetch; // Some runtimes refuse to run fetch as a method of another object.
    cacheOption ??= supportedCacheOption();
    const init = { ...content, ...cacheOption, headers, signal, redirect: "manual" } as const;
    const response = await attempt.connect((address) => send(`${address}/v1/tenants/${call.path}`, init));
    if (response.status === 200) {
      this.#addresses.recordAnswer(attempt.address);
      if (call.snapToken) this.#warnIfReplaced(response, attempt.address);
      const warning = response.headers.get("ringward-warning");
      if (warning) console.warn(`ringward: ${warning}`);
      return response;
    }
    const text = await attempt.io(response.text());
    const body = Reply.parse(text).value;
    // The refusal of a stream is its only line, `{"error": …}`.
    const refusal = nodeError(body) ?? nodeError(isPlainObject(body) && body.error);
    throw refusal ?? proxyError(attempt.address, response.status, text);
  }

  #warnIfReplaced(response: FetchResponse, address: string): void {
    if (this.#hasWarned || response.headers.get("ringward-snap-token") !== "replaced") return;
    this.#hasWarned = true;
    console.warn(
      `ringward: ${address} answered at the newest state, since it cannot use the snap token of a call; this is logged once`,
    );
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
}

/** One request, which a timeout or the caller's signal aborts. AbortSignal.any would leak with a long-lived signal. */
class Attempt {
  readonly #controller = new AbortController();
  readonly signal = this.#controller.signal;
  readonly abort = () => this.#controller.abort(this.parent?.reason);
  /** Stops following the caller's signal. */
  readonly release: () => void;
  address: string;

  constructor(
    readonly addresses: Addresses,
    readonly parent: AbortSignal | undefined,
  ) {
    parent?.throwIfAborted();
    this.release = onAbort(parent, this.abort);
    this.address = addresses.take(performance.now());
  }

  /** Goes on to another address only if no connection was made, so that even a change is sent once at most. */
  async connect(send: (address: string) => Promise<FetchResponse>): Promise<FetchResponse> {
    for (let others = this.addresses.size - 1; ; others--) {
      try {
        return await this.io(send(this.address));
      } catch (error) {
        if (others === 0 || this.signal.aborted || !(error instanceof Unavailable && isUnsent(error.cause)))
          throw error;
        this.recordError(error);
        this.address = this.addresses.take(performance.now());
      }
    }
  }

  /** Turns a network error into Unavailable. */
  async io<T>(pending: Promise<T>): Promise<T> {
    try {
      return await pending;
    } catch (cause) {
      // Next.js throws an error with a digest from fetch to stop prerendering a page, and must get it back.
      if (typeof Object(cause).digest === "string") throw cause;
      // The message of Node.js is always "fetch failed"; its cause says why. Under Jest, neither is an `instanceof Error`.
      const detail = Object(cause).cause?.message || cause;
      throw new Unavailable(`${this.address} cannot be reached: ${detail}`, "UNAVAILABLE", { cause });
    }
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

  recordError(error: unknown): void {
    this.addresses.recordError(this.address, error, performance.now());
  }
}

/** Returns the message in a line of a stream, or throws the line's error. */
function messageOf(line: Reply): Reply {
  const error = line.optional("error");
  if (error) throw nodeError(error.value) ?? error.refuse("a status");
  return line.get("result");
}

/** Returns one reply with the summary of a whole stream, and with the items of all its messages. */
function joined(text: string, lists: readonly string[], address: string): Reply {
  // What follows the last line end is a part of a message that was cut off.
  const messages = text.split("\n").slice(0, -1).map(Reply.parse).map(messageOf);
  const summary = messages.at(-1)?.optional("summary");
  if (!summary) throw new Unavailable(`${address} ended its answer without a summary`, "UNAVAILABLE");
  const items = (key: string) => messages.flatMap((each) => each.get(key).list()).map((item) => item.value);
  return new Reply({ ...Object.fromEntries(lists.map((key) => [key, items(key)])), summary: summary.value });
}

/** Returns the option that turns off the runtime's cache. workerd throws on it before the compatibility date 2024-11-11. */
function supportedCacheOption(): object {
  const option = { method: "POST", cache: "no-store" } as const;
  try {
    new Request("http://localhost", option);
    return { cache: option.cache };
  } catch {
    return {};
  }
}

/** The error never quotes the token, as that of fetch would. */
function validToken(token: unknown): string {
  if (typeof token === "string" && /^[ -~]+$/.test(token)) return token;
  throw new TypeError("the token must be a non-empty string of printable ASCII, without a line end");
}
