// The view "Access": who can reach an entity, and what a subject can reach.
import { useState } from "preact/hooks";
import { hasStatus, Status } from "../api";
import { csvName, factText, typeOf } from "../format";
import { useFeed, useLoad, usePages } from "../loading";
import { type Evidence, SOME_PATHS } from "../messages";
import { Download } from "../parts/download";
import { Field, Form } from "../parts/fields";
import { By, Card, Id, Muted, Pager, Table, Tabs, Time } from "../parts/layout";
import { Await, Failure, Notice } from "../parts/states";
import { go, href, type Route } from "../route";
import { useSuggestions } from "../schema";
import { End, Events, eventsBesides } from "./causes";
import { ByInline, FactWords, Named, PathLine } from "./facts";
import { type AccessPage, type AccessQuery, accessRows, explainPage, type Grant, listAccess } from "./grants";

const PAGE_SIZE = 20;

export function Access({ tenant, params }: Route) {
  const { refs, members, types, version } = useSuggestions(tenant);
  const given = params.of === "subject" ? "subject" : "entity";
  const isOfEntity = given === "entity";
  const { permission, type, data } = params;
  const query = params[given] && permission && type ? { tenant, permission, type, data, [given]: params[given] } : null;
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
            <Field label="Context data" placeholder="JSON, optional" {...bind("data")} />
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
      {download && (
        <Download
          collect={async (signal, progress) => ({
            name: csvName("access", query.tenant, entity ?? subject ?? "", permission),
            rows: await accessRows(query, download.withPaths, signal, progress),
          })}
          onEnd={() => setDownload(undefined)}
        />
      )}
      <Await loaded={loaded}>
        {(page) => (
          <>
            {page.everyone && (
              <p class="banner">
                Every {type} has this permission
                {page.rows.every((row) => row.isAllowed) ? "." : ", except those marked as excluded."}
              </p>
            )}
            {page.rows.length > 0 && <Grants key={pages.token} query={query} page={page} />}
            {!page.rows.length && !page.everyone && (
              <Notice title={pages.number > 1 ? "No more access" : "No access"}>
                <p>
                  No {pages.number > 1 && "other "}
                  {type} is found.
                </p>
              </Notice>
            )}
          </>
        )}
      </Await>
      {!query.data && String(loaded.error).includes("context.data") && (
        <p class="banner">A rule of this permission needs context data. Enter it above, as a JSON object.</p>
      )}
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
  const rows = page.rows.map(({ isAllowed, ...pair }, index): [string, ...preact.ComponentChildren[]] => {
    const name = query.entity ? pair.subject : pair.entity;
    const check = { ...pair, permission: query.permission, data: query.data };
    const grant = grants.value?.[index];
    const isEveryone = page.everyone && isAllowed;
    return [
      name,
      <>
        <a class="mono" href={href("why", query.tenant, check)}>
          {isEveryone ? `every ${query.type}` : <Id text={name} />}
        </a>
        {!isAllowed && [" ", <span class="badge bad">excluded</span>]}
      </>,
      grant ? (
        <Named.Provider value={pair}>
          {grant.problem ?? <Path grant={grant} allPaths={href("why", query.tenant, { ...check, paths: "all" })} />}
        </Named.Provider>
      ) : (
        <Muted>…</Muted>
      ),
      grant && <Grantor facts={grant.credited} />,
      grant && <End forecast={grant} isExcluded={!isAllowed} />,
    ];
  });
  const details = ["Path", page.everyone ? "Written by" : "Granted by", "Access ends"];
  return (
    <div class="access stack">
      {hasStatus(grants.error, Status.forbidden) ? (
        <p class="banner">
          To see paths, authors and ends, your key needs the role <code>insight</code>.
        </p>
      ) : (
        Boolean(grants.error) && <Failure error={grants.error} retry={grants.reload} />
      )}
      <Table columns={[query.entity ? "Subject" : "Entity", ...(grants.error ? [] : details)]} rows={rows} />
    </div>
  );
}

/** One line, which opens to every fact with its author and times. */
function Path({ grant: { facts, events, other_paths: otherPaths }, allPaths }: { grant: Grant; allPaths: string }) {
  if (!facts.length) return <Muted>no stored fact</Muted>;
  const hasOthers = otherPaths === SOME_PATHS;
  return (
    <details>
      <summary>
        <span class="one-line">
          <PathLine facts={facts} />
        </span>
        {hasOthers && <span class="badge">+ other paths</span>}
      </summary>
      <ul>
        {facts.map((fact) => (
          <li key={factText(fact)}>
            <FactWords fact={fact} />
            <div class="muted">
              {fact.since && ["since ", <Time time={fact.since} />, fact.since_or_earlier && " or earlier"]}
              {fact.until && [" until ", <Time time={fact.until} />]}
            </div>
            <div class="muted">
              <ByInline author={fact.author} lead="written " />
              {fact.rescheduled && ["; times changed", <ByInline author={fact.rescheduled.author} />]}
            </div>
          </li>
        ))}
        <Events events={eventsBesides(events, facts)} />
        {hasOthers && (
          <li>
            <a href={allPaths}>Show all paths</a>
          </li>
        )}
      </ul>
    </details>
  );
}

/** The author of the fact that is nearest to the subject, and how many others have written the path. */
function Grantor({ facts: [first, ...rest] }: { facts: Evidence[] }) {
  if (!first) return null;
  const others = new Set(rest.flatMap(({ author }) => author?.caller || []));
  others.delete(first.author?.caller ?? "");
  return (
    <div class="grantor">
      <div class="by one-line" title={first.author?.reason}>
        <By author={first.author && { ...first.author, request_id: "" }} />
      </div>
      {others.size > 0 && (
        <span class="muted" title={`The rest of the path was written by ${[...others].join(", ")}`}>
          +{others.size}
        </span>
      )}
    </div>
  );
}
