// Edits a draft of the schema, which is never stored, and shows what it does to rows, access and recent decisions.
import { useState } from "preact/hooks";
import { call, tenantPath } from "../api";
import { countText, numberText } from "../format";
import { pause, useLoad, usePages } from "../loading";
import {
  ALLOWED,
  DENIED,
  type Decision,
  type OrphanedRows,
  type Replayed,
  type SchemaVersion,
  type Validation,
} from "../messages";
import { Editor } from "../parts/editor";
import { Card, Id, Muted, Pager, Table } from "../parts/layout";
import { Await, Notice } from "../parts/states";
import { newestDecisions, whyLink } from "./decisions";
import { AccessImpact } from "./impact";

const REPLAYED = 500;
const PAGE_SIZE = 20;

export function Draft({ tenant, latest }: { tenant: string; latest: SchemaVersion }) {
  const place = `ringward.draft.${tenant}`;
  const basePlace = `ringward.draft-base.${tenant}`;
  // Until it is edited, the draft follows the latest version.
  const [edited, setEdited] = useState(sessionStorage.getItem(place));
  const text = edited ?? latest.schema;
  const base = (edited !== null && sessionStorage.getItem(basePlace)) || latest.version;
  const [resets, setResets] = useState(0);
  const [compared, setCompared] = useState<string>();
  const validation = useLoad([text, latest.version], async (signal) => {
    await pause(300, signal);
    return call<Validation>(tenantPath(tenant, "schemas/validate"), { schema: text, find_orphans: true }, signal);
  });
  const edit = (changed: string) => {
    sessionStorage.setItem(place, changed);
    sessionStorage.setItem(basePlace, base);
    setEdited(changed);
  };
  const reset = () => {
    sessionStorage.removeItem(place);
    setEdited(null);
    setResets(resets + 1);
  };
  const actions = (
    <button type="button" disabled={text === latest.schema} onClick={reset}>
      Discard edits
    </button>
  );
  const compare = (
    <button type="button" disabled={validation.value?.fault !== null} onClick={() => setCompared(text)}>
      Compare
    </button>
  );
  return (
    <div class="columns wide-first">
      <Card title="Draft" actions={actions}>
        {base !== latest.version && text !== latest.schema && (
          <p class="banner warn">
            Version {latest.version} was written after you began this draft. The draft may lack its changes, and is now
            compared with it.
          </p>
        )}
        <Editor key={`${resets} ${base}`} label="Draft" text={text} onChange={edit} marks={validation.value?.faults} />
      </Card>
      <div class="stack">
        <Card title="Validation">
          <Await loaded={validation}>{(found) => <Findings {...found} />}</Await>
        </Card>
        <Card title="Who gains and who loses">
          {validation.value?.fault === null ? (
            <AccessImpact key={latest.version} tenant={tenant} draft={text} />
          ) : (
            <Muted>A draft that compiles is compared with the latest schema, over all stored data.</Muted>
          )}
        </Card>
        <Card title="Recorded checks" actions={compare}>
          {compared === text ? (
            <Replay key={latest.version} tenant={tenant} latest={latest.schema} draft={text} />
          ) : (
            <Muted>
              Answers the newest {REPLAYED} recorded checks under the latest schema and under the draft. They bring
              their own context data.
            </Muted>
          )}
        </Card>
      </div>
    </div>
  );
}

function Findings({ fault, faults, warnings, orphans, revived, truncated }: Validation) {
  return (
    <ul class="list" aria-live="polite">
      {fault ? (
        faults.map(({ line, column, message, hint }) => (
          <li key={`${line}:${column} ${message}`}>
            <span class="badge bad">
              Line {line}, column {column}
            </span>{" "}
            {message}
            <div class="muted">{hint}</div>
          </li>
        ))
      ) : orphans.length ? (
        <li>
          <span class="badge bad">Orphans data</span> The draft compiles, but{" "}
          <strong>{orphanText(orphans, truncated)}</strong> would stop counting. Grants among them would end, and bans
          would be lifted.
        </li>
      ) : (
        !truncated &&
        !revived.length && (
          <li>
            <span class="badge">Compiles</span> No stored row stops or starts counting.
          </li>
        )
      )}
      {orphans.map((rows) => (
        <Orphans key={rows.pattern} {...rows} />
      ))}
      {revived.length > 0 && (
        <li>
          <span class="badge bad">Revives data</span> <strong>{orphanText(revived, truncated)}</strong> would start
          counting.
        </li>
      )}
      {revived.map((rows) => (
        <Orphans key={rows.pattern} {...rows} />
      ))}
      {truncated && (
        <li>
          <span class="badge warn">Cut short</span> The draft compiles, but not all the rows that it may affect were
          read. <code>ringward schema diff FILE</code> examines every kind.
        </li>
      )}
      {warnings.map((warning) => (
        <li key={warning}>
          <span class="badge warn">Warning</span> {warning}
        </li>
      ))}
    </ul>
  );
}

function orphanText(orphans: OrphanedRows[], truncated: boolean): string {
  const count = orphans.reduce((sum, rows) => sum + rows.count, 0);
  return `${truncated || orphans.some((rows) => rows.truncated) ? "at least " : ""}${countText(count, "stored row")}`;
}

function Orphans({ pattern, count, pending, truncated, examples }: OrphanedRows) {
  return (
    <li class="orphans">
      <div>
        <code>{pattern}</code>
        <span>
          {truncated && "at least "}
          {countText(count, pattern.includes("$") ? "attribute" : "relationship")}
          {pending > 0 && `, ${numberText(pending)} pending`}
        </span>
      </div>
      {examples.map((example) => (
        <Example key={example} text={example} />
      ))}
      {count > examples.length && <Muted>and {numberText(count - examples.length)} more</Muted>}
    </li>
  );
}

/** A relationship, perhaps with its times, or an attribute with its value. */
function Example({ text }: { text: string }) {
  const [, entity = text, member, subject, rest] = /^([^#$]+)(#\w+@|\$\w+)((?<=@)\S+)?(.*)$/s.exec(text) ?? [];
  return (
    <code class="muted">
      <Id text={entity} />
      <wbr />
      {member}
      <wbr />
      {subject && <Id text={subject} />}
      {rest}
    </code>
  );
}

function Replay({ tenant, latest, draft }: { tenant: string; latest: string; draft: string }) {
  const pages = usePages();
  const loaded = useLoad(draft, (signal) => replayBoth(tenant, latest, draft, signal));
  const start = Number(pages.token);
  return (
    <Await loaded={loaded}>
      {({ total, skipped, changed }) =>
        total + skipped ? (
          <>
            <p role="status">
              <strong>
                {changed.length} of {countText(total, "recorded check")}
              </strong>{" "}
              would be answered differently.
              {skipped > 0 && <Muted> Left out, since the latest schema cannot answer them: {skipped}.</Muted>}
            </p>
            <p class="banner">This is a sample: access that no recent check asked about may change too.</p>
            {changed.length > 0 && (
              <Table
                columns={["Effect", "Check"]}
                rows={changed.slice(start, start + PAGE_SIZE).map(({ decision, after }) => [
                  decision.id,
                  <Effect can={after.can} />,
                  <>
                    <a class="mono" href={whyLink(tenant, decision)}>
                      <Id text={decision.subject} /> {decision.permission} <Id text={decision.entity} />
                    </a>
                    <div class="muted">{after.error || after.sentence}</div>
                  </>,
                ])}
              />
            )}
            <Pager pages={pages} next={start + PAGE_SIZE < changed.length ? String(start + PAGE_SIZE) : ""} />
          </>
        ) : (
          <Notice title="No decisions to compare">
            <p>The comparison needs recorded checks of this tenant.</p>
          </Notice>
        )
      }
    </Await>
  );
}

function Effect({ can }: { can: string }) {
  if (can === ALLOWED) return <span class="badge good">Gains</span>;
  return can === DENIED ? <span class="badge bad">Loses</span> : <span class="badge warn">Fails</span>;
}

/** Replays under both schemas, so that a difference comes from the draft and not from an earlier version. */
async function replayBoth(tenant: string, latest: string, draft: string, signal: AbortSignal) {
  const replay = async (schema: string, decisions: Decision[], explain: boolean) => {
    if (!decisions.length) return [];
    const body = { schema, decisions, explain };
    return (await call<{ decisions: Replayed[] }>(tenantPath(tenant, "decisions/replay"), body, signal)).decisions;
  };
  const recent = (await newestDecisions(tenant, { limit: REPLAYED }, signal)).reverse();
  const question = (each: Decision) =>
    JSON.stringify([each.subject, each.permission, each.entity, each.context, each.arguments]);
  const distinct = [...new Map(recent.map((each) => [question(each), each])).values()];
  const before = await replay(latest, distinct, false);
  const answered = distinct.flatMap((each, index) => {
    const answer = before[index];
    return answer && !answer.error ? [{ ...each, can: answer.can, error: "" }] : [];
  });
  const changed = (await replay(draft, answered, true)).flatMap((after, index) => {
    const decision = answered[index];
    return decision && after.can !== decision.can ? [{ decision, after }] : [];
  });
  return { total: answered.length, skipped: distinct.length - answered.length, changed };
}
