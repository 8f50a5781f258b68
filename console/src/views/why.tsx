// The view "Why?": asks a check and shows its explanation.
import { useMemo, useState } from "preact/hooks";
import { ApiError, call, collect, DEPTH, Status, tenantPath } from "../api";
import { entityText, factText, parseRef, typeOf } from "../format";
import { useLoad } from "../loading";
import { ALLOWED, type Decision, type Explanation, type Step } from "../messages";
import { Choice, Field, Form } from "../parts/fields";
import { Graph } from "../parts/graph";
import { By, Card, FactCode, Muted, Table, Time, Verdict } from "../parts/layout";
import { Await, Notice } from "../parts/states";
import { go, href, type Params, type Route } from "../route";
import { definitionLines, findVersion, useSuggestions } from "../schema";
import { orderedEvidence, pathOf, stepsOf } from "./path";

export function Why({ tenant, params }: Route) {
  const { refs, members, version } = useSuggestions(tenant);
  const isAsked = Boolean(params.subject && params.permission && params.entity);
  const loaded = useLoad([tenant, params], async (signal) => (isAsked ? explain(tenant, params, signal) : null));
  const ask = (values: Params) => {
    const before = location.hash;
    go("why", tenant, { ...values, decision: "" });
    if (location.hash === before) loaded.reload();
  };
  return (
    <>
      <Form params={params} action="Explain" onSubmit={ask}>
        {(bind, values) => (
          <>
            <Field
              label="Subject"
              placeholder="type:id"
              required
              suggest={refs}
              version={version}
              {...bind("subject")}
            />
            <Field
              label="Permission"
              required
              suggest={members(typeOf(values.entity))}
              version={version}
              {...bind("permission")}
            />
            <Field label="Entity" placeholder="type:id" required suggest={refs} version={version} {...bind("entity")} />
            <Field label="Context data" placeholder="JSON, optional" {...bind("data")} />
            <Choice
              label="Paths"
              options={[
                ["", "Shortest"],
                ["all", "All"],
              ]}
              {...bind("paths")}
            />
          </>
        )}
      </Form>
      {isAsked && params.decision && (
        <p class="banner">
          This is about a recorded decision, with the data and schema of its time.{" "}
          <a href={href("why", tenant, { ...params, decision: "" })}>Ask it now</a>
        </p>
      )}
      <Await loaded={loaded}>
        {(found) =>
          found ? (
            <Answer {...{ tenant, params }} {...found} />
          ) : (
            <Notice title="Ask why someone has access, or why not">
              <p>
                Choose a subject, a permission and an entity, or open one of the{" "}
                <a href={href("decisions", tenant)}>recent decisions</a>.
              </p>
            </Notice>
          )
        }
      </Await>
    </>
  );
}

async function explain(tenant: string, params: Params, signal: AbortSignal) {
  const record = params.decision ? await findDecision(tenant, params.decision, signal) : undefined;
  const body = {
    metadata: { depth: DEPTH, snap_token: record?.snap_token, schema_version: record?.schema_version },
    subject: parseRef(params.subject ?? "", "subject"),
    permission: params.permission,
    entity: parseRef(params.entity ?? "", "entity"),
    context: record ? record.context : { data: parseData(params.data) },
    arguments: record?.arguments.map((name) => ({ computed_attribute: { name } })),
    paths: params.paths === "all" ? "PATHS_ALL" : "PATHS_SHORTEST",
  };
  return { explanation: await call<Explanation>(tenantPath(tenant, "permissions/explain"), body, signal), record };
}

async function findDecision(tenant: string, id: string, signal: AbortSignal): Promise<Decision> {
  const [found] = await collect<{ decision: Decision }>(tenantPath(tenant, "decisions"), { id, limit: 1 }, signal);
  if (!found) throw new ApiError(Status.notFound, `The decision ${id} is not in the log of this node.`);
  return found.decision;
}

function parseData(text?: string): object | undefined {
  if (!text) return undefined;
  try {
    const data = JSON.parse(text);
    if (data && typeof data === "object" && !Array.isArray(data)) return data;
  } catch {
    // reported below
  }
  throw new ApiError(Status.invalid, `Write context data as a JSON object such as {"hour": 10}, not as ${text}`);
}

function Answer(props: { tenant: string; params: Params; explanation: Explanation; record?: Decision }) {
  const { tenant, params, explanation, record } = props;
  const { can, sentence, tree } = explanation;
  const evidence = orderedEvidence(explanation);
  const path = useMemo(() => pathOf(explanation, params.subject ?? ""), [explanation, params.subject]);
  const [isCopied, setCopied] = useState(false);
  const copy = () => navigator.clipboard.writeText(location.href).then(() => setCopied(true));
  return (
    <>
      <section class={`card verdict ${can === ALLOWED ? "good" : "bad"}`} aria-label="Verdict">
        <header>
          <Verdict can={can} />
          <p role="status">{sentence}</p>
          {isSecureContext && (
            <button type="button" onClick={copy}>
              {isCopied ? "Copied" : "Copy link"}
            </button>
          )}
        </header>
        {record?.masked && (
          <p class="banner">Part of the context was not recorded, so the verdict may differ from the recorded one.</p>
        )}
        <Graph label={`The path from ${params.subject} to ${params.entity}`} {...path} />
        {path.isCut && <Muted>Only the first {path.edges.length} facts are drawn.</Muted>}
      </section>
      <div class="columns">
        <Card title="What would change the answer">
          <Changes explanation={{ ...explanation, evidence }} />
        </Card>
        <Card
          title="Schema lines"
          actions={<a href={href("schema", tenant, { version: explanation.schema_version })}>Open the schema</a>}
        >
          <SchemaLines tenant={tenant} explanation={explanation} />
        </Card>
      </div>
      {evidence.length > 0 && (
        <Card title="Facts that decided">
          <Table
            columns={["Fact", "Written by", "Since", "Until"]}
            rows={evidence.map((each) => [
              factText(each),
              <FactCode fact={each} />,
              each.contextual ? <Muted>sent with the check</Muted> : <By author={each.author} />,
              each.since && (
                <>
                  <Time time={each.since} />
                  {each.since_or_earlier && " or earlier"}
                </>
              ),
              each.until ? <Time time={each.until} /> : <Muted>no end</Muted>,
            ])}
          />
        </Card>
      )}
      <Card title="Evaluation">
        <ul class="steps">
          <StepItem step={tree} />
        </ul>
      </Card>
    </>
  );
}

function Changes({ explanation: { can, changes, obstacle, revoked, evidence } }: { explanation: Explanation }) {
  if (can === ALLOWED) {
    return evidence.length ? (
      <>
        <p class="muted">This path ends if one of these facts is removed or changed. Other paths may remain.</p>
        <ul class="list">
          {evidence.map((each) => (
            <li key={factText(each)}>
              <FactCode fact={each} />
            </li>
          ))}
        </ul>
      </>
    ) : (
      <p class="muted">It rests on no stored fact; only another context or schema would change it.</p>
    );
  }
  return (
    <ul class="list">
      {changes.map((set) => (
        <li key={set.changes.map(factText).join()}>
          {set.changes.map((change) => (
            <div key={factText(change)}>
              <span class="badge">{change.add ? "Add" : "Remove"}</span> <FactCode fact={change} />
            </div>
          ))}
          {[...(set.broad ? ["This affects others too."] : []), ...set.summary].map((line) => (
            <div key={line} class="muted">
              {line}
            </div>
          ))}
        </li>
      ))}
      {obstacle && <li>{obstacle}</li>}
      {revoked.map((entry) => (
        <li key={entry.id}>
          <span class="badge warn">Ended</span> <code>{entry.item}</code> <Time time={entry.time} />
          <By author={entry.author} />
        </li>
      ))}
    </ul>
  );
}

function SchemaLines({ tenant, explanation }: { tenant: string; explanation: Explanation }) {
  const { schema_version: version, tree } = explanation;
  const loaded = useLoad([tenant, version], (signal) => findVersion(tenant, version, signal));
  return (
    <Await loaded={loaded}>
      {(found) => {
        if (!found) return <Muted>Version {version} is too old to be shown here.</Muted>;
        const [texts, lines] = [found.schema.split("\n"), definitionLines(found.schema)];
        const used = new Map<number, string>();
        for (const [{ name, entity, evidence }] of stepsOf(tree)) {
          const keys = [
            name.includes("(") ? `#${name.split("(")[0]}` : `${entity.type}#${name.split(".").pop()}`,
            ...evidence.map(({ tuple }) => `${tuple?.entity.type}#${tuple?.relation}`),
          ];
          for (const key of keys) used.set(lines.get(key) ?? 0, key.split("#")[0] ?? "");
        }
        used.delete(0);
        return (
          <div class="lines">
            {[...used]
              .sort(([a], [b]) => a - b)
              .map(([line, type]) => (
                <div key={line}>
                  <Muted>{line}</Muted>
                  <Muted>{type}</Muted>
                  <code>{texts[line - 1]?.trim()}</code>
                </div>
              ))}
          </div>
        );
      }}
    </Await>
  );
}

function StepItem({ step }: { step: Step }) {
  const holds = step.can === ALLOWED;
  const tone = step.error ? "warn" : holds ? (step.excluded ? "bad" : "good") : "";
  return (
    <li>
      <span class={`badge ${tone}`}>{step.error ? "undecided" : holds ? "yes" : "no"}</span>{" "}
      <code class="strong">{step.name}</code>{" "}
      <Muted>
        on {entityText(step.entity)}
        {step.excluded && ", an exclusion"}
        {step.definition && <code> = {step.definition}</code>}
        {step.values.map(({ name, value }) => `, ${name} is ${value}`)} {step.error}
      </Muted>
      {step.steps.length > 0 && (
        <ul>
          {step.steps.map((below) => (
            <StepItem key={`${entityText(below.entity)} ${below.name}`} step={below} />
          ))}
          {step.left_out > 0 && <li class="muted">and {step.left_out} more</li>}
        </ul>
      )}
    </li>
  );
}
