// The frame of the console: navigation, the tenant, the key, and the view that the address names.
import { type FunctionComponent, render } from "preact";
import { useEffect } from "preact/hooks";
import { call, changeKey, hasKey, hasStatus, Status } from "./api";
import { useLoad } from "./loading";
import { Tabs } from "./parts/layout";
import { Await, Notice, SignIn } from "./parts/states";
import { go, href, type Route, useRoute } from "./route";
import { Access } from "./views/access";
import { Cluster } from "./views/cluster";
import { Decisions } from "./views/decisions";
import { History } from "./views/history";
import { Schema } from "./views/schema";
import { Why } from "./views/why";

const DEFAULT_TENANT = "t1";
const VIEWS = new Map<string, [title: string, view: FunctionComponent<Route>]>([
  ["why", ["Why?", Why]],
  ["access", ["Access", Access]],
  ["decisions", ["Decisions", Decisions]],
  ["history", ["History", History]],
  ["schema", ["Schema", Schema]],
  ["cluster", ["Cluster", Cluster]],
]);

function App() {
  const route = useRoute();
  const tenants = useLoad("", listTenants);
  const known = tenants.value ?? [];
  const tenant = route.tenant || (known.includes(DEFAULT_TENANT) ? DEFAULT_TENANT : (known[0] ?? DEFAULT_TENANT));
  const [title, View] = VIEWS.get(route.view) ?? ["Not found", NotFound];
  const needsKey = hasStatus(tenants.error, Status.noKey);
  useEffect(() => {
    document.title = `${title} · Ringward`;
  }, [title]);
  const chooseTenant = (event: SubmitEvent) => {
    event.preventDefault();
    go(route.view, String(new FormData(event.target as HTMLFormElement).get("tenant")).trim());
  };
  return (
    <>
      <header class="top">
        <span class="brand">
          <img src="console/icon.svg" alt="" width="24" height="24" /> Ringward
        </span>
        <Tabs
          label="Views"
          tabs={[...VIEWS].map(([name, [text]]) => [
            text,
            href(name, tenants.value ? tenant : route.tenant),
            name === route.view,
          ])}
        />
        {!needsKey && (
          <form class="inline" onSubmit={chooseTenant}>
            <label for="tenant">Tenant</label>
            <input
              key={tenant}
              id="tenant"
              name="tenant"
              list="tenants"
              defaultValue={tenant}
              autocomplete="off"
              required
              onChange={(event) => event.currentTarget.form?.requestSubmit()}
            />
            <datalist id="tenants">
              {known.map((id) => (
                <option key={id} value={id} />
              ))}
            </datalist>
            {hasKey() && (
              <button type="button" onClick={() => changeKey(null)}>
                Sign out
              </button>
            )}
          </form>
        )}
      </header>
      <main>
        <h1 class="unseen">{title}</h1>
        {needsKey ? (
          <SignIn />
        ) : (
          <Await loaded={tenants}>{() => <View key={tenant} {...route} tenant={tenant} />}</Await>
        )}
      </main>
      <footer>
        Read-only · <a href="docs">API</a> · <a href="console/LICENSES.txt">Licences</a>
      </footer>
    </>
  );
}

/** The first of the caller's tenants; none for a key that may not list them. */
async function listTenants(signal: AbortSignal): Promise<string[]> {
  try {
    return (await call<{ tenant_ids: string[] }>("backup/list-tenants", { page_size: 100 }, signal)).tenant_ids;
  } catch (error) {
    if (hasStatus(error, Status.forbidden)) return [];
    throw error;
  }
}

function NotFound() {
  return <Notice title="There is no such view" />;
}

render(<App />, document.body);
