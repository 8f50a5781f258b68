// Keeps the view and its parameters in the fragment of the address, which can be shared and is never sent.
import { useEffect, useState } from "preact/hooks";

export type Params = Record<string, string | undefined>;

export interface Route {
  view: string;
  tenant: string;
  params: Params;
}

export function href(view: string, tenant: string, params: Params = {}): string {
  const given = Object.entries({ ...params, tenant }).filter((entry): entry is [string, string] => Boolean(entry[1]));
  return `#/${view}?${String(new URLSearchParams(given)).replaceAll("%3A", ":")}`;
}

export function go(view: string, tenant: string, params: Params = {}) {
  location.hash = href(view, tenant, params);
}

export function useRoute(): Route {
  const [hash, setHash] = useState(location.hash);
  useEffect(() => {
    const update = () => setHash(location.hash);
    addEventListener("hashchange", update);
    update();
    return () => removeEventListener("hashchange", update);
  }, []);
  const [, view, query] = /^#\/([^?]*)\??(.*)/.exec(hash) ?? [];
  const { tenant, ...params } = Object.fromEntries(new URLSearchParams(query));
  return { view: view || "why", tenant: tenant ?? "", params };
}
