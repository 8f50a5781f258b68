// The view "Grants": the grants and bans that reach a permission on an entity, or those that give one subject access.
import { useState } from "preact/hooks";
import { call, DEPTH, tenantPath } from "../api";
import { countText, entityText, parseRef, refText, typeOf } from "../format";
import { useLoad, usePages } from "../loading";
import { ALLOWED, type Forecast, type GrantsPage, type ListedGrant } from "../messages";
import { Field, Form } from "../parts/fields";
import { AnsweredAt } from "../parts/freshness";
import { Card, Muted, Pager, Table, Time, Verdict } from "../parts/layout";
import { Await, ContextHint, Notice } from "../parts/states";
import { go, href, isSame, type Params, type Route } from "../route";
import { type Entities, readEntities, useSuggestions } from "../schema";
import { parseData } from "./access-list";
import { FactWords, Name, preposition } from "./facts";

const PAGE_SIZE = 50;
/** The maximum, since a list fails if it changes between two calls. */
const GRANTS_PER_CALL = 10_000;
const COLUMNS = ["Effect", "Relationship or condition", "Reaches it", "Period", "Limits"];

/** In the order of the table. tone: only a ban has one, since a listed grant may be overruled. */
const EFFECTS: Record<string, { name: string; tone?: string; overruled: string }> = {
  EFFECT_BAN: { name: "Ban", tone: "bad", overruled: "An exception can lift it." },
  EFFECT_EXCEPTION: { name: "Exception", overruled: "A further ban can overrule it." },
  EFFECT_GRANT: { name: "Grant", overruled: "A ban can overrule it." },
};

export function Grants({ tenant, params }: Route) {
  const [attempt, setAttempt] = useState(0);
  const { refs, members, version } = useSuggestions(tenant);
  const submit = (values: Params) => {
    go("grants", tenant, values);
    if (isSame(values, params)) setAttempt(attempt + 1);
  };
  return (
    <>
      <Form params={params} action="List" onSubmit={submit}>
        {(bind, values) => (
          <>
            <Field label="Entity" placeholder="type:id" required suggest={refs} version={version} {...bind("entity")} />
            <Field
              label="Permission"
              required
              suggest={members(typeOf(values.entity))}
              version={version}
              {...bind("permission")}
            />
            <Field
              label="Subject"
              placeholder="type:id, optional"
              suggest={refs}
              version={version}
              {...bind("subject")}
            />
            <Field label="Context data" placeholder="JSON, optional" {...bind("data")} />
          </>
        )}
      </Form>
      {params.entity && params.permission ? (
        <GrantList key={JSON.stringify([params, attempt])} {...{ tenant, params }} />
      ) : (
        <Notice title="See where access comes from">
          <p>Choose an entity and a permission. Add a subject to see only the grants that give it access.</p>
        </Notice>
      )}
    </>
  );
}

/** Reads the whole list and puts the bans first, so that no page shows a grant before the ban that may overrule it. */
async function listGrants(tenant: string, params: Params, signal: AbortSignal) {
  const body = {
    metadata: { depth: DEPTH },
    entity: parseRef(params.entity ?? "", "entity"),
    permission: params.permission,
    subject: params.subject ? parseRef(params.subject, "subject") : undefined,
    context: { data: parseData(params.data) },
    page_size: GRANTS_PER_CALL,
  };
  const found: ListedGrant[] = [];
  let page: GrantsPage | undefined;
  do {
    const further = { ...body, continuous_token: page?.continuous_token };
    page = await call<GrantsPage>(tenantPath(tenant, "permissions/grants"), further, signal);
    found.push(...page.grants, ...page.bans);
  } while (page.continuous_token);
  const effects = Object.keys(EFFECTS);
  const grants = found.toSorted((one, other) => effects.indexOf(one.effect) - effects.indexOf(other.effect));
  // Only the schema says whether `*` means everyone, or is an ordinary id.
  const hasStar = grants.some(({ subject }) => subject?.id === "*");
  const entities: Entities = hasStar ? await readEntities(tenant, page.schema_version, signal) : new Map();
  return { ...page, grants, entities, counts: countsText(grants) };
}

/** As "1 ban and 121 grants". */
function countsText(grants: ListedGrant[]): string {
  const counts = Object.entries(EFFECTS).flatMap(([effect, { name }]) => {
    const count = grants.filter((each) => each.effect === effect).length;
    return count ? countText(count, name.toLowerCase()) : [];
  });
  return new Intl.ListFormat("en-GB").format(counts);
}

function GrantList({ tenant, params }: { tenant: string; params: Params }) {
  const pages = usePages();
  const loaded = useLoad("", (signal) => listGrants(tenant, params, signal));
  const { entity, permission, subject } = params;
  const isAllowed = loaded.value?.can === ALLOWED;
  const start = Number(pages.token);
  const end = start + PAGE_SIZE;
  const title = `Grants and bans of ${permission} on ${entity}${subject ? ` for ${subject}` : ""}`;
  return (
    <Card title={title} actions={<AnsweredAt of={loaded} />}>
      <Await loaded={loaded}>
        {({ grants, can, entities, counts, ...forecast }) => (
          <div class="stack">
            {subject ? (
              <p role="status">
                <Verdict can={can} /> <Name text={subject} /> {isAllowed ? "has" : "does not have"} <b>{permission}</b>{" "}
                on <Name text={entity ?? ""} />
                <Until forecast={forecast} />. <a href={href("why", tenant, params)}>Why?</a>
              </p>
            ) : (
              grants.length > 0 && (
                <p class="muted">
                  <b>{counts}.</b> This is what is stored, and not who has access: groups are not expanded, and a ban
                  can overrule a grant, or block only one of its chains. Enter a subject to check its access.
                </p>
              )
            )}
            {grants.length > 0 && (
              <Table
                columns={isAllowed ? [...COLUMNS, "If it is removed"] : COLUMNS}
                rows={grants
                  .slice(start, end)
                  .map((grant) => [
                    JSON.stringify(grant),
                    <Effect grant={grant} />,
                    <Source grant={grant} entities={entities} />,
                    <Chain grant={grant} />,
                    <Period grant={grant} />,
                    <Limits grant={grant} />,
                    <Removal grant={grant} />,
                  ])}
              />
            )}
            {!grants.length && !subject && (
              <Notice title="No grants or bans">
                <p>Nothing that is stored reaches this permission. If you expected some, check the id.</p>
              </Notice>
            )}
          </div>
        )}
      </Await>
      <ContextHint error={loaded.error} />
      <Pager pages={pages} next={end < (loaded.value?.grants.length ?? 0) ? String(end) : ""} />
    </Card>
  );
}

/** Continues a statement with the time up to which it holds; nothing if it has no end. */
function Until({ forecast: { until, until_unknown: isUnknown } }: { forecast: Forecast }) {
  if (!until) return isUnknown ? <>, for an unknown time</> : null;
  return (
    <>
      {isUnknown ? " at least until " : " until "}
      <Time time={until} />
    </>
  );
}

function Removal({ grant }: { grant: ListedGrant }) {
  const { required, condition, remains_until: until, remains_unknown: isUnknown } = grant;
  if (required) return <b>Access ends</b>;
  if (condition) return null;
  return (
    <span class={until || isUnknown ? undefined : "muted"}>
      Access remains
      <Until forecast={{ until, until_unknown: isUnknown }} />
    </span>
  );
}

function Effect({ grant: { effect } }: { grant: ListedGrant }) {
  const { name = effect, tone = "" } = EFFECTS[effect] ?? {};
  return <span class={`badge ${tone}`}>{name}</span>;
}

function Source({ grant, entities }: { grant: ListedGrant; entities: Entities }) {
  const { entity, relation, subject, condition } = grant;
  const owner = <Name text={entityText(entity)} />;
  if (subject) {
    const targets = entities.get(entity.type)?.relations[relation]?.relation_references ?? [];
    const isEveryone =
      subject.id === "*" && !subject.relation && targets.some(({ type }) => type === `${subject.type}:*`);
    return (
      <>
        {isEveryone ? `every ${subject.type}` : <Name text={refText(subject)} />} as <b>{relation}</b>{" "}
        {preposition(relation)} {owner}
      </>
    );
  }
  const [, type, member] = /^@(\w+)\.(\w+)$/.exec(condition) ?? [];
  if (type) {
    return (
      <>
        any {type} for whom <b>{member}</b> holds
      </>
    );
  }
  const isRule = condition.includes("(");
  return (
    <>
      {isRule ? "whenever the rule" : "the attribute"} <b>{condition}</b> {isRule ? "holds" : "is true"} for {owner}
    </>
  );
}

function Chain({ grant: { direct, chain } }: { grant: ListedGrant }) {
  if (direct && !chain.length) return <Muted>directly</Muted>;
  return (
    <>
      {chain.toReversed().map((link) => {
        const [, entity = "", relation = "", subject = ""] = /^([^#]+)#(\w+)@(.+)$/s.exec(link) ?? [];
        const tuple = { entity: parseRef(entity, "entity"), relation, subject: parseRef(subject, "subject") };
        return (
          <div key={link}>
            <FactWords fact={{ tuple }} />
          </div>
        );
      })}
    </>
  );
}

function Period({ grant: { starts_at: start, ends_at: end, end_unknown: isUnknown } }: { grant: ListedGrant }) {
  return (
    <>
      {start && (
        <div>
          <span class="badge warn">Not yet</span>{" "}
          <span class="nowrap">
            from <Time time={start} />
          </span>
        </div>
      )}
      {end ? (
        ["until ", <Time time={end} />, isUnknown && " at most"]
      ) : isUnknown ? (
        "end unknown"
      ) : (
        <Muted>no end</Muted>
      )}
    </>
  );
}

function Limits({ grant: { effect, partial, bannable } }: { grant: ListedGrant }) {
  return (
    <>
      {partial && <div>It counts only together with something else.</div>}
      {bannable && <div>{EFFECTS[effect]?.overruled}</div>}
    </>
  );
}
