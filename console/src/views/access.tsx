// The view "Access": who can reach an entity, and what a subject can reach.
import { useState } from "preact/hooks";
import { hasStatus, Status } from "../api";
import { countText, downloadCsv, factText, typeOf } from "../format";
import { useFeed, useLoad, usePages } from "../loading";
import type { Evidence } from "../messages";
import { Field, Form } from "../parts/fields";
import { By, Card, FactCode, Muted, Pager, Table, Tabs, Time } from "../parts/layout";
import { Await, Failure, Notice } from "../parts/states";
import { go, href, type Route } from "../route";
import { useSuggestions } from "../schema";
import { type AccessPage, type AccessQuery, accessRows, explainPage, type Grant, listAccess } from "./grants";

const PAGE_SIZE = 20;

export function Access({ tenant, params }: Route) {
  const { refs, members, types, version } = useSuggestions(tenant);
  const given = params.of === "subject" ? "subject" : "entity";
  const isOfEntity = given === "entity";
  const { permission, type } = params;
  const query = params[given] && permission && type ? { tenant, permission, type, [given]: params[given] } : null;
  return (
    <>
      <Tabs
        label="Direction"
        tabs={[
          ["Who can reach an entity", href("access", tenant), isOfEntity],
          ["What a subject can reach", href("access", tenant, { of: "subject" }), !isOfEntity],
        ]}
      />
      <Form params={params} action="List" onSubmit={(values) => go("access", tenant, values)}>
        {(bind, values) => (
          <>
            <Field
              label={isOfEntity ? "Entity" : "Subject"}
              placeholder="type:id"
              required
              suggest={refs}
              version={version}
              {...bind(given)}
            />
            <Field
              label={isOfEntity ? "Type of subjects" : "Type of entities"}
              required
              suggest={types}
              version={version}
              {...bind("type")}
            />
            <Field
              label="Permission"
              required
              suggest={members(typeOf(isOfEntity ? values.entity : values.type))}
              version={version}
              {...bind("permission")}
            />
          </>
        )}
      </Form>
      {query ? (
        <AccessList key={JSON.stringify(query)} query={query} />
      ) : (
        <Notice title="Review access">
          <p>Fill in the fields to see who has access, through what, granted by whom, and until when.</p>
        </Notice>
      )}
    </>
  );
}

function AccessList({ query }: { query: AccessQuery }) {
  const pages = usePages();
  const loaded = useLoad(pages.token, (signal) => listAccess(query, pages.token, PAGE_SIZE, signal));
  const [download, setDownload] = useState<{ withPaths: boolean }>();
  const { permission, entity, subject, type } = query;
  const actions = (
    <>
      <button type="button" disabled={Boolean(download)} onClick={() => setDownload({ withPaths: false })}>
        Download CSV
      </button>
      <button type="button" disabled={Boolean(download)} onClick={() => setDownload({ withPaths: true })}>
        CSV with paths
      </button>
    </>
  );
  return (
    <Card
      title={entity ? `Who has ${permission} on ${entity}` : `Where ${subject} has ${permission}`}
      actions={actions}
    >
      {download && <Download query={query} {...download} onEnd={() => setDownload(undefined)} />}
      <Await loaded={loaded}>
        {(page) => (
          <>
            {page.everyone && (
              <p class="banner">
                Every {type} has this permission{page.pairs.length ? ", except those below." : "."}
              </p>
            )}
            {page.pairs.length > 0 && <Grants key={pages.token} query={query} page={page} />}
            {!page.pairs.length && !page.everyone && (
              <Notice title={pages.number > 1 ? "No more access" : "No access"}>
                <p>
                  No {pages.number > 1 && "other "}
                  {type} is found. Rules are evaluated without context data here.
                </p>
              </Notice>
            )}
          </>
        )}
      </Await>
      <Pager pages={pages} next={loaded.value?.next} />
    </Card>
  );
}

function Grants({ query, page }: { query: AccessQuery; page: AccessPage }) {
  const grants = useFeed<Grant[]>("", async (publish, signal) => {
    const found: Grant[] = [];
    await explainPage(query, page, signal, (index, grant) => {
      found[index] = grant;
      publish([...found]);
    });
  });
  const rows = page.pairs.map((pair, index): [string, ...preact.ComponentChildren[]] => {
    const name = query.entity ? pair.subject : pair.entity;
    const grant = grants.value?.[index];
    const authors = distinctAuthors(grant?.facts ?? []);
    return [
      name,
      <a class="mono" href={href("why", query.tenant, { ...pair, permission: query.permission })}>
        {name}
      </a>,
      grant ? (
        (grant.problem ??
        grant.facts.map((fact) => (
          <div key={factText(fact)} class="block">
            <FactCode fact={fact} />
          </div>
        )))
      ) : (
        <Muted>…</Muted>
      ),
      [...authors].map(([key, author]) => <By key={key} author={author} />),
      grant && !grant.problem && !page.everyone && (grant.until ? <Time time={grant.until} /> : <Muted>no end</Muted>),
    ];
  });
  const details = page.everyone ? ["Excluded through", "Written by"] : ["Shortest path", "Granted by", "Path ends"];
  return (
    <>
      {hasStatus(grants.error, Status.forbidden) ? (
        <p class="banner">
          To see paths, authors and ends, your key needs the role <code>insight</code>.
        </p>
      ) : (
        Boolean(grants.error) && <Failure error={grants.error} retry={grants.reload} />
      )}
      <Table columns={[query.entity ? "Subject" : "Entity", ...(grants.error ? [] : details)]} rows={rows} />
    </>
  );
}

/** One for each caller and reason. A caller who gave a reason for some fact is not listed without one too. */
function distinctAuthors(facts: Evidence[]) {
  const all = facts.map(({ author }) => author);
  const telling = all.filter(
    (one) => one?.reason || !all.some((other) => other?.reason && other.caller === one?.caller),
  );
  return new Map(telling.map((author) => [JSON.stringify([author?.caller, author?.reason]), author]));
}

/** Saves the file only once it is complete. */
function Download({ query, withPaths, onEnd }: { query: AccessQuery; withPaths: boolean; onEnd: () => void }) {
  const progress = useFeed<number>("", async (publish, signal) => {
    const rows = await accessRows(query, withPaths, signal, publish);
    downloadCsv(`access-${query.tenant}-${query.permission}.csv`, rows);
    onEnd();
  });
  return (
    <>
      <p class="banner inline" role="status">
        {progress.error ? "No file was saved." : `Collecting: ${countText(progress.value ?? 0, "row")} so far.`}
        <button type="button" onClick={onEnd}>
          Cancel
        </button>
      </p>
      {Boolean(progress.error) && <Failure error={progress.error} retry={progress.reload} />}
    </>
  );
}
