// Hooks that load data and cancel the calls whose results are no longer wanted.
import { useEffect, useState } from "preact/hooks";

export interface Loaded<T> {
  value?: T;
  error?: unknown;
  /** When the value came, in milliseconds since 1970. */
  atMs?: number;
  reload: () => void;
}

type Publish<T> = (value: T) => void;

/** The latest value that `run` has published. It starts again, without a value, whenever the key changes. */
export function useFeed<T>(key: unknown, run: (publish: Publish<T>, signal: AbortSignal) => Promise<void>): Loaded<T> {
  const [attempt, setAttempt] = useState(0);
  const id = JSON.stringify([key, attempt]);
  const [state, setState] = useState<{ id: string; value?: T; error?: unknown; atMs?: number }>();
  useEffect(() => {
    const controller = new AbortController();
    const { signal } = controller;
    setState(undefined);
    run((value) => signal.aborted || setState({ id, value, atMs: Date.now() }), signal).catch((error) => {
      if (!signal.aborted) setState({ id, error });
      controller.abort();
    });
    return () => controller.abort();
  }, [id]);
  return { ...(state?.id === id ? state : {}), reload: () => setAttempt(attempt + 1) };
}

export function useLoad<T>(key: unknown, load: (signal: AbortSignal) => Promise<T>): Loaded<T> {
  return useFeed<T>(key, async (publish, signal) => publish(await load(signal)));
}

/** The token of the page that is shown, and those of the pages before it. */
export function usePages() {
  const [tokens, setTokens] = useState<string[]>([]);
  return {
    token: tokens.at(-1) ?? "",
    number: tokens.length + 1,
    next: (token: string) => setTokens([...tokens, token]),
    back: () => setTokens(tokens.slice(0, -1)),
  };
}

/** Waits so long, and then for as long as the tab is hidden. Throws if aborted meanwhile. */
export async function pause(ms: number, signal: AbortSignal) {
  await new Promise((resolve) => setTimeout(resolve, ms));
  while (document.hidden && !signal.aborted) {
    await new Promise((resolve) => document.addEventListener("visibilitychange", resolve, { once: true }));
  }
  signal.throwIfAborted();
}
