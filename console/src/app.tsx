// The frame of the console: navigation, the tenant, the key, and the view that the address names.
import { type FunctionComponent, render } from "preact";
import { useEffect } from "preact/hooks";
import { ApiError, call, changeKey, hasKey, hasStatus, Status } from "./api";
import { useLoad } from "./loading";
import { Tabs } from "./parts/layout";
import { Await, Notice, OwnTenants, SignIn } from "./parts/states";
import { go, href, PAST_VIEWS, type Route, useRoute } from "./route";
import { latestVersion } from "./schema";
import { Access } from "./views/access";
import { Cluster } from "./views/cluster";
import { Decisions } from "./views/decisions";
import { Grants } from "./views/grants";
import { History } from "./views/history";
import { hasPlaygroundEdits, Playground } from "./views/playground";
import { Schema } from "./views/schema";
import { Why } from "./views/why";

const DEFAULT_TENANT = "t1";
const VIEWS = new Map<string, [title: string, view: FunctionComponent<Route>]>([
  ["why", ["Why?", Why]],
  ["access", ["Access", Access]],
  ["grants", ["Grants", Grants]],
  ["decisions", ["Decisions", Decisions]],
  ["history", ["History", History]],
  ["schema", ["Schema", Schema]],
  ["playground", ["Playground", Playground]],
  ["cluster", ["Cluster", Cluster]],
]);

function App() {
  const route = useRoute();
  const tenants = useLoad("", listTenants);
  const tenant = route.tenant || (tenants.value?.first ?? "");
  const [title, View] = VIEWS.get(route.view) ?? ["Not found", NotFound];
  const needsKey = hasStatus(tenants.error, Status.noKey);
  useEffect(() => {
    document.title = `${title} · Ringward`;
  }, [title]);
  const linkTo = (view: string) => {
    const keepsMoment = PAST_VIEWS.includes(route.view) && PAST_VIEWS.includes(view);
    return href(view, tenant, keepsMoment ? { as_of: route.params.as_of } : {});
  };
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
        <Tabs label="Views" tabs={[...VIEWS].map(([name, [text]]) => [text, linkTo(name), name === route.view])} />
        {!needsKey && (
          <form class="inline" onSubmit={chooseTenant}>
            <label for="tenant">Tenant</label>
            <input
              key={tenant}
              id="tenant"
              name="tenant"
              list="tenants"
              placeholder="tenant"
              defaultValue={tenant}
              title={tenant}
              autocomplete="off"
              required
              onChange={(event) => event.currentTarget.form?.requestSubmit()}
            />
            <datalist id="tenants">
              {tenants.value?.ids.map((id) => (
                <option key={id} value={id} />
              ))}
            </datalist>
            {hasKey() && (
              <button type="button" onClick={signOut}>
                Sign out
              </button>
            )}
          </form>
        )}
      </header>
      <main>
        <h1 class="unseen">{title}</h1>
        {needsKey ? (
          <SignIn error={tenants.error} />
        ) : View === Playground ? (
          <Playground />
        ) : View === Cluster ? (
          // It must not wait for the list of tenants, which needs a database that answers.
          <Cluster {...route} tenant={tenant} />
        ) : tenants.error && tenant ? (
          // The list is read only once, and its failure must not outlast an outage.
          <View key={tenant} {...route} tenant={tenant} />
        ) : (
          <Await loaded={tenants}>
            {({ patterns }) =>
              tenant || View === NotFound ? (
                <View key={tenant} {...route} tenant={tenant} />
              ) : (
                <Notice title="Choose a tenant">
                  <p>
                    {!patterns.length && "No tenant that you may use has data yet. "}Enter the id of a tenant at the
                    top.
                  </p>
                  <OwnTenants view={route.view} tenants={patterns} />
                </Notice>
              )
            }
          </Await>
        )}
      </main>
      <footer>
        Read-only · <a href="docs">API</a> · <a href="console/LICENSES.txt">Licences</a>
      </footer>
    </>
  );
}

function signOut() {
  if (!hasPlaygroundEdits() || confirm("Signing out discards your edits in the playground. Go on?")) changeKey(null);
}

/** ids: some tenants that the key may use. first: the one to start on. patterns: known if it may not list tenants. */
interface Tenants {
  ids: string[];
  first?: string;
  patterns: string[];
}

async function listTenants(signal: AbortSignal): Promise<Tenants> {
  try {
    const { tenant_ids: ids } = await call<{ tenant_ids: string[] }>("backup/list-tenants", { page_size: 100 }, signal);
    const other = ids.find((id) => id !== DEFAULT_TENANT);
    const prefersDefault = ids.includes(DEFAULT_TENANT) && (!other || (await latestVersion(DEFAULT_TENANT, signal)));
    return { ids, first: prefersDefault ? DEFAULT_TENANT : other, patterns: [] };
  } catch (error) {
    if (!(error instanceof ApiError && error.code === Status.forbidden)) throw error;
    const patterns = error.tenants;
    const ids = patterns.filter((pattern) => !pattern.endsWith("*"));
    return { ids, first: ids[0] ?? (patterns.includes("*") ? DEFAULT_TENANT : undefined), patterns };
  }
}

function NotFound() {
  return (
    <Notice title="There is no such view">
      <p>Choose one of the views at the top.</p>
    </Notice>
  );
}

render(<App />, document.body);
