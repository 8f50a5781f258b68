// Retries calls within their deadline and a shared budget.

import { CallFailed } from "./errors.js";

const PAUSES_MS = [50, 200, 500, 1000];
const OVERLOAD_FAILURES = 10;
const OVERLOAD_WINDOW_MS = 5000;
const CALLS_PER_RETRY = 10;
const MAX_SAVED_RETRIES = 10;

const abortListeners = new WeakMap<AbortSignal, { listeners: Set<() => void>; notify(): void }>();

/**
 * Limits the retries after refusals to a tenth of the calls, while refused calls keep failing.
 * Refusals alone don't start the limit: a job that a rate limit paces needs many retries, and all its calls succeed.
 */
export class RetryBudget {
  #credit = 0;
  #failedAt: number[] = [];

  recordCall(): void {
    this.#credit = Math.min(this.#credit + 1, MAX_SAVED_RETRIES * CALLS_PER_RETRY);
  }

  recordFailure(now: number): void {
    this.#failedAt = [...this.#failedAt, now].slice(-OVERLOAD_FAILURES);
  }

  takeRetry(now: number): boolean {
    if (this.#credit < CALLS_PER_RETRY)
      return now - (this.#failedAt.at(-OVERLOAD_FAILURES) ?? -Infinity) > OVERLOAD_WINDOW_MS;
    this.#credit -= CALLS_PER_RETRY;
    return true;
  }
}

interface RetryOptions {
  /** A change is retried only if a busy node refused it: a repeated change could undo a later one. */
  isChange: boolean;
  budget: RetryBudget | undefined;
  timeoutMs: number;
  signal: AbortSignal | undefined;
}

/** Repeats an attempt, which gets the time that is left. */
export async function retried<T>(attempt: (leftMs: number) => Promise<T>, options: RetryOptions): Promise<T> {
  const deadline = performance.now() + options.timeoutMs;
  options.budget?.recordCall();
  let retries = 0;
  while (true) {
    try {
      return await attempt(Math.max(1, Math.ceil(deadline - performance.now())));
    } catch (error) {
      if (!(error instanceof CallFailed)) throw error;
      const isRefusal = error.retryAfterMs !== undefined;
      if (!isRefusal && (options.isChange || error.code !== "UNAVAILABLE")) throw error;
      const budget = isRefusal ? options.budget : undefined;
      // A retry beyond the budget is skipped, but not its pause: callers in a loop would send more if they failed sooner.
      do {
        const pauseMs = (error.retryAfterMs ?? 0) + backoffMs(retries);
        if (retries++ === PAUSES_MS.length || performance.now() + pauseMs >= deadline) {
          budget?.recordFailure(performance.now());
          throw error;
        }
        await pause(pauseMs, options.signal);
      } while (budget && !budget.takeRetry(performance.now()));
    }
  }
}

export function backoffMs(retries: number): number {
  return (PAUSES_MS[retries] ?? Math.max(...PAUSES_MS)) * (0.5 + Math.random() / 2);
}

export async function pause(ms: number, signal: AbortSignal | undefined): Promise<void> {
  let timer: ReturnType<typeof setTimeout> | undefined;
  try {
    await abortable(
      () =>
        new Promise((resolve) => {
          timer = setTimeout(resolve, ms);
        }),
      signal,
    );
  } finally {
    clearTimeout(timer);
  }
}

/** Rejects with the signal's reason as soon as it aborts, even if the work ignores it. */
export function abortable<T>(work: () => Promise<T>, signal: AbortSignal | undefined): Promise<T> {
  return new Promise((resolve, reject) => {
    signal?.throwIfAborted();
    const release = onAbort(signal, () => reject(signal?.reason));
    work().finally(release).then(resolve, reject);
  });
}

/** Returns a function that removes the listener. All calls share one on the signal: Node.js warns of a leak at eleven. */
export function onAbort(signal: AbortSignal | undefined, listener: () => void): () => void {
  if (!signal) return () => {};
  const { listeners, notify } = abortListeners.get(signal) ?? {
    listeners: new Set<() => void>(),
    notify() {
      for (const each of listeners) each();
    },
  };
  abortListeners.set(signal, { listeners, notify });
  if (listeners.size === 0) signal.addEventListener("abort", notify);
  listeners.add(listener);
  return () => {
    if (listeners.delete(listener) && listeners.size === 0) signal.removeEventListener("abort", notify);
  };
}
