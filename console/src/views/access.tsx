// The view "Access": who can reach an entity, and what a subject can reach.
import { useState } from "preact/hooks";
import { hasStatus, Status } from "../api";
import { factText, typeOf } from "../format";
import { useFeed, useLoad, usePages } from "../loading";
import { type Evidence, SOME_PATHS } from "../messages";
import { Download } from "../parts/download";
import { type Binding, Field, Form } from "../parts/fields";
import { AnsweredAt } from "../parts/freshness";
import { By, Card, Id, Muted, Pager, Table, Tabs, Time } from "../parts/layout";
import { AsOfField, PastBanner, Unasked } from "../parts/moment";
import { Await, ContextHint, Failure, Notice } from "../parts/states";
import { go, href, isSame, type Params, type Route } from "../route";
import { useSuggestions } from "../schema";
import {
  type AccessPage,
  type AccessQuery,
  accessFile,
  explainPage,
  type Grant,
  listAccess,
  unknownId,
} from "./access-list";
import { End, Events, eventsBesides, Unknown } from "./causes";
import { ByInline, FactWords, Named, PathLine } from "./facts";

const PAGE_SIZE = 20;

export function Access({ tenant, params }: Route) {
  const [attempt, setAttempt] = useState(0);
  const given = givenOf(params);
  const { permission, type, data, as_of: asOf } = params;
  const query =
    params[given] && permission && type ? { tenant, asOf, permission, type, data, [given]: params[given] } : null;
  const reload = () => setAttempt(attempt + 1);
  const submit = (values: Params) => {
    go("access", tenant, values);
    if (isSame(values, params)) reload();
  };
  return (
    <>
      <Tabs
        label="Direction"
        tabs={[
          ["Who can reach an entity", href("access", tenant, { as_of: asOf }), given === "entity"],
          ["What a subject can reach", href("access", tenant, { of: "subject", as_of: asOf }), given === "subject"],
        ]}
      />
      <Form params={params} action="List" onSubmit={submit}>
        {(bind, values) => <QueryFields {...{ tenant, bind, values }} />}
      </Form>
      {query ? (
        <AccessList key={JSON.stringify([query, attempt])} {...{ query, params, reload }} />
      ) : (
        <>
          <PastBanner tenant={tenant} />
          <Unasked asOf={asOf}>
            <Notice title="Review access">
              <p>Fill in the fields to see who has access, through what, granted by whom, and until when.</p>
            </Notice>
          </Unasked>
        </>
      )}
    </>
  );
}

const givenOf = (params: Params) => (params.of === "subject" ? "subject" : "entity");

function QueryFields({ tenant, bind, values }: { tenant: string; bind: (name: string) => Binding; values: Params }) {
  const { refs, members, types, version } = useSuggestions(tenant, values.as_of?.trim());
  const given = givenOf(values);
  const isOfEntity = given === "entity";
  return (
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
      <AsOfField {...bind("as_of")} />
    </>
  );
}

/** Passes on the result of a further request about the list. */
type Watch = <T>(request: Promise<T>, signal: AbortSignal) => Promise<T>;

function AccessList({ query, params, reload }: { query: AccessQuery; params: Params; reload: () => void }) {
  const pages = usePages();
  const loaded = useLoad(pages.token, async (signal): Promise<AccessPage> => {
    const page = await listAccess(query, pages.token, PAGE_SIZE, signal);
    return page.rows.length || pages.token ? page : { ...page, unknown: await unknownId(query, signal) };
  });
  const [download, setDownload] = useState<{ withPaths: boolean }>();
  const [failure, setFailure] = useState<unknown>();
  const { tenant, asOf, permission, entity, subject, type } = query;
  // A past moment can go at any time, for example by an erasure. Its list must not stay beside that error.
  const watch: Watch = (request, signal) =>
    request.catch((error) => {
      if (asOf && !signal.aborted) setFailure(error);
      throw error;
    });
  if (failure) {
    return (
      <>
        <PastBanner tenant={tenant} />
        <Failure error={failure} retry={reload} />
      </>
    );
  }
  const has = asOf ? "had" : "has";
  const hasNoFile = Boolean(download || loaded.error || loaded.value?.unknown);
  const actions = (
    <>
      <button type="button" disabled={hasNoFile} onClick={() => setDownload({ withPaths: false })}>
        Download CSV
      </button>
      <button type="button" disabled={hasNoFile} onClick={() => setDownload({ withPaths: true })}>
        CSV with paths
      </button>
    </>
  );
  return (
    <>
      <PastBanner tenant={tenant} moment={loaded.value?.moment} />
      {!loaded.value?.moment && <AnsweredAt of={loaded} />}
      <Card
        title={entity ? `Who ${has} ${permission} on ${entity}` : `Where ${subject} ${has} ${permission}`}
        actions={actions}
      >
        {download && (
          <Download
            collect={(signal, progress) => watch(accessFile(query, download.withPaths, signal, progress), signal)}
            onEnd={() => setDownload(undefined)}
          />
        )}
        <Await loaded={loaded}>
          {(page) => (
            <>
              {page.everyone && (
                <p class="banner">
                  Every {type} {has} this permission
                  {page.rows.every((row) => row.isAllowed) ? "." : ", except those marked as excluded."}
                </p>
              )}
              {page.rows.length > 0 && <Grants key={pages.token} query={query} page={page} watch={watch} />}
              {page.unknown && (
                <Notice title="This id is not known">
                  <p>
                    <Unknown view="access" {...{ tenant, params }} unknown={page.unknown} />
                  </p>
                </Notice>
              )}
              {!page.rows.length && !page.everyone && !page.unknown && (
                <Notice title={pages.number > 1 ? "No more access" : "No access"}>
                  <p>
                    No {pages.number > 1 && "other "}
                    {type} is found.{pages.number === 1 && " If you expected some, check the id."}
                  </p>
                </Notice>
              )}
            </>
          )}
        </Await>
        <ContextHint error={loaded.error} />
        <Pager pages={pages} next={loaded.value?.next} />
      </Card>
    </>
  );
}

function Grants({ query, page, watch }: { query: AccessQuery; page: AccessPage; watch: Watch }) {
  const grants = useFeed<Grant[]>("", async (publish, signal) => {
    const found: Grant[] = [];
    const explained = explainPage(query, page, signal, (index, grant) => {
      found[index] = grant;
      publish([...found]);
    });
    await watch(explained, signal);
  });
  const rows = page.rows.map(({ isAllowed, ...pair }, index): [string, ...preact.ComponentChildren[]] => {
    const name = query.entity ? pair.subject : pair.entity;
    const check = { ...pair, permission: query.permission, data: query.data, as_of: query.asOf };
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
  const details = ["Path", page.everyone ? "Written by" : "Granted by", query.asOf ? "Was to end" : "Access ends"];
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

/** One line for each condition. They open to every fact with its author and times. */
function Path({ grant, allPaths }: { grant: Grant; allPaths: string }) {
  const { facts, conditions, events, other_paths: otherPaths } = grant;
  if (!facts.length) return <Muted>no stored fact</Muted>;
  const hasOthers = otherPaths === SOME_PATHS;
  return (
    <details>
      <summary>
        <span class="conditions">
          {conditions.map((path, index) => (
            <span key={path.map(factText).join()} class="one-line">
              {index > 0 && <b> and </b>}
              <PathLine facts={path} />
            </span>
          ))}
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
