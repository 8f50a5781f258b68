// Calls the node's REST API with the user's key, which is kept for this tab and sent only in a header.

const KEY = "ringward.key";

const TIMEOUT_MS = 60_000;

export const DEPTH = 100;

/** An error of the API. code: the gRPC status. tenants: of a refusal, ids and patterns that the key may use. */
export class ApiError extends Error {
  constructor(
    readonly code: number,
    message: string,
    readonly tenants: string[] = [],
  ) {
    super(message);
  }
}

export const Status = {
  invalid: 3,
  notFound: 5,
  forbidden: 7,
  exhausted: 8,
  refused: 9,
  notServed: 12,
  unavailable: 14,
  noKey: 16,
};

export const hasStatus = (error: unknown, code: number) => error instanceof ApiError && error.code === code;

export const hasKey = () => sessionStorage.getItem(KEY) !== null;

/** Stores the key, or with null forgets it, and starts afresh so that nothing read with another key remains. */
export function changeKey(key: string | null) {
  if (key === null) {
    sessionStorage.clear();
    history.replaceState(null, "", location.href.replace(/(#[^?]*)\?.*/, "$1"));
  } else {
    sessionStorage.setItem(KEY, key);
  }
  location.reload();
}

export const tenantPath = (tenant: string, path: string) => `tenants/${encodeURIComponent(tenant)}/${path}`;

export function call<T>(
  path: string,
  body: object,
  signal: AbortSignal,
  { timeoutMs = TIMEOUT_MS, headers = {} } = {},
): Promise<T> {
  return within(timeoutMs, signal, async (limited) =>
    (await post(path, body, limited, headers)).json().catch(unreachable),
  );
}

/** The results of a streaming call that ends by itself, as they arrive. Throws if the stream breaks off. */
export async function* stream<T>(path: string, body: object, signal: AbortSignal): AsyncGenerator<T[]> {
  const response = await post(path, body, signal);
  const reader = response.body?.pipeThrough(new TextDecoderStream()).getReader() ?? unreachable();
  let rest = "";
  while (true) {
    const { done, value } = await reader.read().catch(unreachable);
    if (done) return rest ? unreachable() : undefined;
    const lines = (rest + value).split("\n");
    rest = lines.pop() ?? "";
    yield lines.filter(Boolean).map((line) => {
      const { result, error } = JSON.parse(line);
      if (error) throw errorOf(error);
      return result as T;
    });
  }
}

/** All results of such a call. */
export function collect<T>(path: string, body: object, signal: AbortSignal): Promise<T[]> {
  return within(TIMEOUT_MS, signal, async (limited) => {
    const parts: T[][] = [];
    for await (const results of stream<T>(path, body, limited)) parts.push(results);
    return parts.flat();
  });
}

/** Where commands reach the node that serves the console. */
export async function grpcListener(signal: AbortSignal): Promise<{ port: number; tls: boolean }> {
  const response = await fetch("console/grpc.json", { signal }).catch(unreachable);
  return response.ok ? response.json() : unreachable();
}

/** Returns a function that gives the milliseconds since now. */
export function stopwatch(): () => number {
  // The monotonic clock may stand still while the machine sleeps, and the wall clock may be set back.
  const wall = Date.now();
  const monotonic = performance.now();
  return () => Math.max(Date.now() - wall, performance.now() - monotonic);
}

/** Runs a request, and cancels it with an ApiError if it takes too long. */
async function within<T>(ms: number, signal: AbortSignal, request: (signal: AbortSignal) => Promise<T>): Promise<T> {
  const late = new ApiError(Status.unavailable, `The node did not answer within ${ms / 1000} s.`);
  const elapsed = stopwatch();
  const timeout = new AbortController();
  const timer = setTimeout(() => timeout.abort(), ms);
  try {
    const result = await request(AbortSignal.any([signal, timeout.signal]));
    // Timers stand still while the machine sleeps, so an answer from before the sleep would pass for a new one.
    if (elapsed() > ms) throw late;
    return result;
  } catch (error) {
    throw timeout.signal.aborted ? late : error;
  } finally {
    clearTimeout(timer);
  }
}

async function post(path: string, body: object, signal: AbortSignal, more = {}): Promise<Response> {
  const key = sessionStorage.getItem(KEY);
  const headers = { "Content-Type": "application/json", ...(key ? { Authorization: `Bearer ${key}` } : {}), ...more };
  const request = { method: "POST", headers, body: JSON.stringify(body), signal };
  const response = await fetch(`v1/${path}`, request).catch(unreachable);
  if (response.ok) return response;
  const content = await response.json().catch(() => ({}));
  const error = content.error ?? content;
  if (error.code === undefined)
    throw new ApiError(Status.unavailable, `The answer has the HTTP status ${response.status}.`);
  throw errorOf(error);
}

/** The message is often only the name of a code; the details then have the explanation. */
function errorOf(status: { code: number; message: string; details?: { metadata?: Record<string, string> }[] }) {
  const { explanation, tenants } = status.details?.[0]?.metadata ?? {};
  return new ApiError(status.code, explanation || status.message, tenants?.split(" "));
}

function unreachable(): never {
  throw new ApiError(Status.unavailable, "The node cannot be reached.");
}
