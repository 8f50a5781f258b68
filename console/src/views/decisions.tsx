// The view "Decisions": follows the decision log.
import { useState } from "preact/hooks";
import { collect, tenantPath } from "../api";
import { durationText, typeOf } from "../format";
import { pause, useFeed, usePages } from "../loading";
import { ALLOWED, DENIED, type Decision } from "../messages";
import { Choice, Field, Form } from "../parts/fields";
import { Card, LiveSwitch, Muted, Pager, Table, Time, Verdict } from "../parts/layout";
import { Await, Notice } from "../parts/states";
import { go, href, type Route } from "../route";
import { useSuggestions } from "../schema";

const PAGE_SIZE = 50;
const REFRESH_MS = 2000;
const CLOCK_SKEW_MS = 600_000;
const RESULTS: Record<string, object> = {
  allowed: { can: ALLOWED },
  denied: { can: DENIED },
  failed: { failed: true },
};

export function Decisions(route: Route) {
  const { tenant, params } = route;
  const { refs, members, version } = useSuggestions(tenant);
  return (
    <>
      <Form params={params} action="Filter" onSubmit={(values) => go("decisions", tenant, values)}>
        {(bind, values) => (
          <>
            <Field
              label="Subject"
              placeholder="type or type:id"
              suggest={refs}
              version={version}
              {...bind("subject")}
            />
            <Field
              label="Permission"
              suggest={members(typeOf(values.entity))}
              version={version}
              {...bind("permission")}
            />
            <Field label="Entity" placeholder="type or type:id" suggest={refs} version={version} {...bind("entity")} />
            <Choice
              label="Result"
              options={[
                ["", "Any"],
                ["allowed", "Allowed"],
                ["denied", "Denied"],
                ["failed", "Failed"],
              ]}
              {...bind("result")}
            />
          </>
        )}
      </Form>
      <DecisionList key={JSON.stringify(route)} {...route} />
    </>
  );
}

function DecisionList({ tenant, params }: Route) {
  const pages = usePages();
  const [frozen, setFrozen] = useState<Decision[]>();
  const isFirst = pages.number === 1;
  const isPaused = isFirst && frozen !== undefined;
  const loaded = useFeed<Decision[]>([pages.token, isPaused], async (publish, signal) => {
    if (isPaused) return publish(frozen);
    const filter = {
      subject: params.subject?.replace(/^([^:]+):$/, "$1"),
      entity: params.entity?.replace(/^([^:]+):$/, "$1"),
      permission: params.permission,
      ...RESULTS[params.result ?? ""],
    };
    let page = await readPage(tenant, filter, pages.token, signal);
    publish(page);
    // Polling bounds the work for each viewer; following would send every check of a busy node.
    const openedAt = new Date(Date.now() - CLOCK_SKEW_MS).toISOString();
    while (isFirst) {
      await pause(REFRESH_MS, signal);
      const since = page.length === PAGE_SIZE ? page.at(-1)?.time : openedAt;
      const fresh = await readPage(tenant, { ...filter, since }, "", signal);
      const ids = new Set(fresh.map((each) => each.id));
      page = [...fresh, ...page.filter((each) => !ids.has(each.id))].slice(0, PAGE_SIZE);
      publish(page);
    }
  });
  const oldest = loaded.value?.length === PAGE_SIZE ? loaded.value.at(-1) : undefined;
  const live = <LiveSwitch isLive={!isPaused} onChange={(isLive) => setFrozen(isLive ? undefined : loaded.value)} />;
  return (
    <Card title="Decisions, the newest first" actions={isFirst && loaded.value && live}>
      <Await loaded={loaded}>
        {(decisions) =>
          decisions.length ? (
            <Table
              columns={["Time", "Result", "Subject", "Permission", "Entity", "Caller", "Took", "Explanation"]}
              rows={decisions.map((each) => [
                each.id,
                <Time time={each.time} />,
                <span title={each.error}>
                  <Verdict can={each.can} />
                </span>,
                <code>{each.subject}</code>,
                <code>{each.permission}</code>,
                <code>{each.entity}</code>,
                each.caller?.key_id || <Muted>anonymous</Muted>,
                <Muted>{each.cached ? "cached" : durationText(Number(each.cost?.duration_us ?? 0) / 1e6)}</Muted>,
                <a href={whyLink(tenant, each)}>Why?</a>,
              ])}
            />
          ) : (
            <Notice title="No decisions">
              <p>
                Checks that match appear here as they are logged. The settings under <code>decisions</code> choose which
                ones are.
              </p>
            </Notice>
          )
        }
      </Await>
      <Pager pages={pages} next={oldest && `${oldest.time} ${oldest.id}`} />
    </Card>
  );
}

/** The newest page, or the one before a record that is given as its time and id. */
async function readPage(tenant: string, filter: object, before: string, signal: AbortSignal): Promise<Decision[]> {
  const [until, lastId] = before ? before.split(" ") : [];
  // `until` is inclusive, and the up to 100 records of a bulk check may share a time.
  const found = await newestDecisions(tenant, { ...filter, until, limit: PAGE_SIZE + (before ? 100 : 0) }, signal);
  const start = found.findIndex((each) => each.id === lastId) + 1;
  return found.slice(start, start + PAGE_SIZE);
}

export async function newestDecisions(tenant: string, query: object, signal: AbortSignal): Promise<Decision[]> {
  const found = await collect<{ decision: Decision | null }>(tenantPath(tenant, "decisions"), query, signal);
  return found.flatMap((each) => each.decision ?? []).reverse();
}

export function whyLink(tenant: string, { id, subject, permission, entity, context }: Decision): string {
  const data = context?.data && Object.keys(context.data).length ? JSON.stringify(context.data) : "";
  return href("why", tenant, { subject, permission, entity, data, decision: id });
}
