// Keeps the view and its parameters in the fragment of the address, which can be shared and is never sent.
import { useEffect, useState } from "preact/hooks";

export type Params = Record<string, string | undefined>;

export interface Route {
  view: string;
  tenant: string;
  params: Params;
}

/** The views that can show a past moment, which is in their parameter `as_of`. */
export const PAST_VIEWS = ["why", "access"];

export function href(view: string, tenant: string, params: Params = {}): string {
  const given = Object.entries({ ...params, tenant }).filter((entry): entry is [string, string] => Boolean(entry[1]));
  return `#/${view}?${String(new URLSearchParams(given)).replaceAll("%3A", ":")}`;
}

export function go(view: string, tenant: string, params: Params = {}) {
  location.hash = href(view, tenant, params);
}

/** True if a form was sent without a change. The address may change even then, for example in its order. */
export const isSame = (a: Params, b: Params) => href("", "", a) === href("", "", b);

export function useRoute(): Route {
  const [hash, setHash] = useState(location.hash);
  useEffect(() => {
    const update = () => setHash(location.hash);
    addEventListener("hashchange", update);
    update();
    return () => removeEventListener("hashchange", update);
  }, []);
  const [, path, query] = /^#\/([^?]*)\??(.*)/.exec(hash) ?? [];
  // Saved links of 0.6.0 to 0.9.0 have this prefix.
  const view = PAST_VIEWS.find((name) => path === `past/${name}`) ?? path;
  const { tenant, ...params } = Object.fromEntries(new URLSearchParams(query));
  return { view: view || "why", tenant: tenant ?? "", params };
}
