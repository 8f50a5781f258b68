// The view "History": the changes of a tenant, with their authors.
import { useState } from "preact/hooks";
import { call, tenantPath } from "../api";
import { entityText, refText } from "../format";
import { pause, useFeed, usePages } from "../loading";
import type { HistoryEntry, Paged } from "../messages";
import { Choice, Field, Form } from "../parts/fields";
import { By, Card, LiveSwitch, Pager, Table, Time } from "../parts/layout";
import { Await, Notice } from "../parts/states";
import { go, href, type Route } from "../route";
import { useSuggestions } from "../schema";

type HistoryPage = Paged & { entries: HistoryEntry[] };

const PAGE_SIZE = 50;
const REFRESH_MS = 3000;
const KINDS = ["Relationship", "Attribute", "Schema", "Bundle", "Tenant"];

export function History(route: Route) {
  const { tenant, params } = route;
  const { refs, version } = useSuggestions(tenant);
  return (
    <>
      <Form params={params} action="Filter" onSubmit={(values) => go("history", tenant, values)}>
        {(bind) => (
          <>
            <Field label="Involving" placeholder="type:id" suggest={refs} version={version} {...bind("involving")} />
            <Field label="Relation or attribute" {...bind("relation")} />
            <Field label="Caller" placeholder="name of a key" {...bind("caller")} />
            <Choice
              label="Kind"
              options={[["", "Any"], ...KINDS.map((kind): [string, string] => [kind.toLowerCase(), kind])]}
              {...bind("kind")}
            />
            <Choice
              label="Change"
              options={[
                ["", "Any"],
                ["write", "Written"],
                ["delete", "Deleted"],
              ]}
              {...bind("operation")}
            />
          </>
        )}
      </Form>
      <ChangeList key={JSON.stringify(route)} {...route} />
    </>
  );
}

function ChangeList({ tenant, params }: Route) {
  const pages = usePages();
  const [frozen, setFrozen] = useState<HistoryPage>();
  const isFirst = pages.number === 1;
  const isPaused = isFirst && frozen !== undefined;
  const loaded = useFeed<HistoryPage>([pages.token, isPaused], async (publish, signal) => {
    if (isPaused) return publish(frozen);
    const { involving, relation, caller, kind, operation } = params;
    const body = {
      ...{ involving, relation, caller },
      kinds: kind ? [`HISTORY_KIND_${kind.toUpperCase()}`] : [],
      operation: operation && `HISTORY_OPERATION_${operation.toUpperCase()}`,
      page_size: PAGE_SIZE,
      continuous_token: pages.token,
    };
    do {
      publish(await call<HistoryPage>(tenantPath(tenant, "history"), body, signal));
      await pause(REFRESH_MS, signal);
    } while (isFirst);
  });
  const live = <LiveSwitch isLive={!isPaused} onChange={(isLive) => setFrozen(isLive ? undefined : loaded.value)} />;
  return (
    <Card title="Changes, the newest first" actions={isFirst && loaded.value && live}>
      <Await loaded={loaded}>
        {({ entries, continuous_token: next }) =>
          entries.length ? (
            <Table
              columns={["Time", "Change", "Item", "By", "Explanation"]}
              rows={entries.map((entry) => [
                entry.id,
                <Time time={entry.time} />,
                entry.operation.endsWith("DELETE") ? (
                  <span class="badge bad">Deleted</span>
                ) : (
                  <span class="badge good">Written</span>
                ),
                <Item entry={entry} />,
                <By author={entry.author} />,
                <Link tenant={tenant} entry={entry} />,
              ])}
            />
          ) : (
            <Notice title={next ? "No match in this part of the history" : "No changes"}>
              <p>
                {next ? "The next page searches further back." : "Changes that match appear here as they are made."}{" "}
                They are kept for <code>database.history.retention</code>.
              </p>
            </Notice>
          )
        }
      </Await>
      <Pager pages={pages} next={loaded.value?.continuous_token} />
    </Card>
  );
}

function Item({ entry }: { entry: HistoryEntry }) {
  const { tuple, attribute, kind, item, starts_at: start, ends_at: end } = entry;
  return (
    <>
      {!tuple && !attribute && `${KINDS.find((each) => kind.endsWith(each.toUpperCase())) ?? ""} `}
      <code>{item}</code>
      {start && (
        <div class="muted">
          from <Time time={start} />
        </div>
      )}
      {end && (
        <div class="muted">
          until <Time time={end} />
        </div>
      )}
    </>
  );
}

function Link({ tenant, entry: { tuple, attribute, kind, item } }: { tenant: string; entry: HistoryEntry }) {
  if (kind.endsWith("SCHEMA")) return <a href={href("schema", tenant, { version: item, tab: "changes" })}>Changes</a>;
  if (attribute) return <a href={href("why", tenant, { entity: entityText(attribute.entity) })}>Why?</a>;
  if (!tuple) return null;
  const check = { subject: refText(tuple.subject), permission: tuple.relation, entity: entityText(tuple.entity) };
  return <a href={href("why", tenant, check)}>Why?</a>;
}
