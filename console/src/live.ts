// Keeps a view's data current by polling, and knows when that data is too old to be trusted.
import { useEffect, useState } from "preact/hooks";
import { hasStatus, Status, stopwatch } from "./api";
import { type Loaded, pause, useFeed } from "./loading";

/** How long an answer may be overdue before the previous one counts as old. */
const MAX_OVERDUE_MS = 4000;
const TICK_MS = 1000;
/** Asking again would not change these errors. */
const FINAL = [Status.invalid, Status.notFound, Status.forbidden, Status.notServed, Status.noKey];

/** `value` is the last answer, however old. `error` is set only if there is none to show. */
export interface Live<T> extends Loaded<T> {
  /** Since the last answer, or since the start if there has been none. */
  ageMs: number;
  /** Why the value is not current; empty while it is. */
  problem: string;
}

interface Polled<T> {
  value?: T;
  age: () => number;
  failure?: unknown;
}

/**
 * Calls `read` again `refreshMs` after each answer or passing error, while the tab is visible.
 * With a `refreshMs` of null it reads once, and the value never counts as old.
 */
export function useLive<T>(
  key: unknown,
  refreshMs: number | null,
  read: (signal: AbortSignal, previous?: T) => Promise<T>,
): Live<T> {
  const feed = useFeed<Polled<T>>([key, refreshMs], async (publish, signal) => {
    let last: Polled<T> = { age: stopwatch() };
    publish(last);
    for (;;) {
      try {
        const value = await read(signal, last.value);
        last = { value, age: stopwatch() };
        publish(last);
      } catch (failure) {
        if (FINAL.some((code) => hasStatus(failure, code))) throw failure;
        publish({ ...last, failure });
      }
      if (refreshMs === null) return;
      await pause(refreshMs, signal);
    }
  });
  useTicks(refreshMs !== null);
  const { value, age, failure } = feed.value ?? {};
  const ageMs = age?.() ?? 0;
  const isOverdue = refreshMs !== null && ageMs > refreshMs + MAX_OVERDUE_MS;
  return {
    value,
    error: feed.error ?? (value === undefined ? failure : undefined),
    reload: feed.reload,
    ageMs,
    problem: problemOf(failure, isOverdue),
  };
}

function problemOf(failure: unknown, isOverdue: boolean): string {
  if (failure) return failure instanceof Error ? failure.message : String(failure);
  return isOverdue ? "The node has not answered yet." : "";
}

/** Renders again each second, and when the tab is shown: data grows old although nothing arrives. */
function useTicks(isOn: boolean) {
  const [, setCount] = useState(0);
  useEffect(() => {
    if (!isOn) return;
    const tick = () => setCount((count) => count + 1);
    const timer = setInterval(tick, TICK_MS);
    document.addEventListener("visibilitychange", tick);
    return () => {
      clearInterval(timer);
      document.removeEventListener("visibilitychange", tick);
    };
  }, [isOn]);
}
