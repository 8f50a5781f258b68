// The view "Why?": asks a check and shows its explanation.
import { useEffect, useMemo } from "preact/hooks";
import { ApiError, collect, DEPTH, Status, tenantPath } from "../api";
import { entityText, factText, parseRef, typeOf } from "../format";
import { useLoad } from "../loading";
import {
  ALLOWED,
  type Change,
  type ChangeSet,
  type Decision,
  type Explanation,
  type Fact,
  type Step,
} from "../messages";
import { type Binding, Choice, Field, Form } from "../parts/fields";
import { AnsweredAt } from "../parts/freshness";
import { Graph } from "../parts/graph";
import { Card, Copy, Muted, Table, Time, Verdict } from "../parts/layout";
import { AsOfField, PastBanner, Unasked } from "../parts/moment";
import { Await, ContextHint, Notice } from "../parts/states";
import { ask } from "../past";
import { go, href, isSame, type Params, type Route } from "../route";
import { findVersion, useSuggestions } from "../schema";
import { parseData } from "./access-list";
import { Causes, Outlook } from "./causes";
import { usedDefinitions } from "./definitions";
import { FactWords, Name, Named, Prose, Writer } from "./facts";
import { ABSENCES, missingValues, orderedEvidence, pathOf } from "./path";

const QUESTION = ["subject", "permission", "entity"];

export function Why({ tenant, params }: Route) {
  const missing = QUESTION.filter((field) => !params[field]);
  const isAsked = !missing.length;
  const isPartial = !isAsked && missing.length < QUESTION.length;
  useEffect(() => {
    const fields = document.querySelectorAll<HTMLInputElement>("form.query input[required]");
    if (isPartial) fields[QUESTION.indexOf(missing[0] ?? "")]?.focus();
  }, [JSON.stringify(params)]);
  const loaded = useLoad([tenant, params], async (signal) => (isAsked ? explain(tenant, params, signal) : null));
  const submit = (values: Params) => {
    const question = { ...values, decision: "" };
    go("why", tenant, question);
    if (isSame(question, params)) loaded.reload();
  };
  return (
    <>
      <Form params={params} action="Explain" onSubmit={submit}>
        {(bind, values) => <QuestionFields {...{ tenant, bind, values }} />}
      </Form>
      <PastBanner tenant={tenant} moment={loaded.value?.moment}>
        {loaded.value?.record && "The question and its context are those of a recorded decision."}
      </PastBanner>
      <ContextHint error={loaded.error} />
      {!params.as_of && <AnsweredAt of={loaded} />}
      {isAsked ? (
        <Await loaded={loaded}>
          {(found) =>
            found && (
              <Named.Provider value={{ subject: params.subject ?? "", entity: params.entity ?? "" }}>
                <Answer {...{ tenant, params }} {...found} />
              </Named.Provider>
            )
          }
        </Await>
      ) : (
        <Unasked asOf={params.as_of}>
          {isPartial ? (
            <Notice title="Complete the question">
              <p>Choose the {missing.join(" and the ")} to see the answer and its reasons.</p>
            </Notice>
          ) : (
            <Notice title="Ask why someone has access, or why not">
              <p>
                Choose a subject, a permission and an entity, or open one of the{" "}
                <a href={href("decisions", tenant)}>recent decisions</a>.
              </p>
            </Notice>
          )}
        </Unasked>
      )}
    </>
  );
}

function QuestionFields({ tenant, bind, values }: { tenant: string; bind: (name: string) => Binding; values: Params }) {
  const { refs, members, version } = useSuggestions(tenant, values.as_of?.trim());
  return (
    <>
      <Field label="Subject" placeholder="type:id" required suggest={refs} version={version} {...bind("subject")} />
      <Field
        label="Permission"
        required
        suggest={members(typeOf(values.entity))}
        version={version}
        {...bind("permission")}
      />
      <Field label="Entity" placeholder="type:id" required suggest={refs} version={version} {...bind("entity")} />
      <Field label="Context data" placeholder="JSON, optional" {...bind("data")} />
      <AsOfField {...bind("as_of")} />
      <Choice
        label="Paths"
        options={[
          ["", "Shortest"],
          ["all", "All"],
        ]}
        {...bind("paths")}
      />
    </>
  );
}

async function explain(tenant: string, params: Params, signal: AbortSignal) {
  const record = params.decision ? await findDecision(tenant, params.decision, signal) : undefined;
  if (record && !params.as_of) {
    // Saved links of 0.5.0 name only the decision. This page's field and links take the moment from the address.
    location.replace(href("why", tenant, { ...params, as_of: record.time }));
    return null;
  }
  // A record names the very snapshot and schema version of its check, which its time only comes close to.
  const exact = record?.time === params.as_of ? record : undefined;
  const scope = { tenant, asOf: exact?.snap_token || params.as_of };
  const body = {
    metadata: { depth: DEPTH, schema_version: exact?.schema_version },
    subject: parseRef(params.subject ?? "", "subject"),
    permission: params.permission,
    entity: parseRef(params.entity ?? "", "entity"),
    context: record ? record.context : { data: parseData(params.data) },
    arguments: record?.arguments.map((name) => ({ computed_attribute: { name } })),
    paths: params.paths === "all" ? "PATHS_ALL" : "PATHS_SHORTEST",
  };
  const explanation = await ask<Explanation>(scope, "explain", body, signal);
  // The time of a token is that of its newest write, which may be long before the decision.
  const moment = explanation.moment && { ...explanation.moment, time: exact?.time ?? explanation.moment.time };
  const absent = explanation.events.filter(({ kind }) => ABSENCES[kind]);
  if (explanation.can === ALLOWED || !absent.length) return { explanation, moment, record, restored: [] };
  const context = {
    ...body.context,
    tuples: [...(record?.context?.tuples ?? []), ...absent.flatMap(({ tuple }) => tuple ?? [])],
    attributes: [...(record?.context?.attributes ?? []), ...absent.flatMap(({ attribute }) => attribute ?? [])],
  };
  const restored = await ask<Explanation>(scope, "explain", { ...body, context, paths: "PATHS_SHORTEST" }, signal).then(
    ({ can, evidence }) => (can === ALLOWED ? evidence : []),
    () => [], // it only completes the picture
  );
  return { explanation, moment, record, restored };
}

async function findDecision(tenant: string, id: string, signal: AbortSignal): Promise<Decision> {
  const [found] = await collect<{ decision: Decision }>(tenantPath(tenant, "decisions"), { id, limit: 1 }, signal);
  if (!found) throw new ApiError(Status.notFound, `The decision ${id} is not in the log of this node.`);
  return found.decision;
}

interface AnswerProps {
  tenant: string;
  params: Params;
  explanation: Explanation;
  record?: Decision;
  restored: Fact[];
}

function Answer({ tenant, params, explanation, record, restored }: AnswerProps) {
  const { can, sentence, tree } = explanation;
  const isPast = Boolean(params.as_of);
  const evidence = orderedEvidence(explanation);
  const lacking = can === ALLOWED ? [] : missingValues(explanation);
  const path = useMemo(() => pathOf(explanation, params.subject ?? "", restored), [explanation, params.subject]);
  return (
    <>
      <section class={`card verdict ${can === ALLOWED ? "good" : "bad"}`} aria-label="Verdict">
        <header>
          <Verdict can={can} />
          <div class="reasons" role="status">
            <Causes {...{ tenant, params, explanation }} />
            <p>
              <Prose text={sentence} />
            </p>
            <Outlook {...{ tenant, params, explanation }} />
          </div>
          <Copy label="Copy link" text={location.href} />
        </header>
        {lacking.length > 0 && !record && (
          <p class="banner">
            The question has no <code>{lacking.join(", ")}</code>. Enter the values above in the field{" "}
            <b>Context data</b>, as a JSON object.
          </p>
        )}
        {record?.masked && (
          <p class="banner">Part of the context was not recorded, so the verdict may differ from the recorded one.</p>
        )}
        <Graph label={`The path from ${params.subject} to ${params.entity}`} {...path} />
        {path.isCut && <Muted>Only the first {path.edges.length} facts are drawn.</Muted>}
      </section>
      <div class="columns">
        <Card title={isPast ? "What would have changed the answer" : "What would change the answer"}>
          <Changes explanation={{ ...explanation, evidence }} isPast={isPast} />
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
            columns={["Fact", "Written by", "Since", isPast ? "Was to end" : "Until"]}
            rows={evidence.map((each) => [
              factText(each),
              <FactWords fact={each} />,
              <Writer fact={each} />,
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

export function Changes({ explanation, isPast }: { explanation: Explanation; isPast?: boolean }) {
  const { can, changes, obstacle, evidence, request_change: request } = explanation;
  if (can === ALLOWED) {
    const stored = evidence.filter((each) => !each.contextual);
    return stored.length ? (
      <ul class="list">
        {stored.map((each) => (
          <li key={factText(each)}>
            <ChangeLine
              change={{ ...each, add: false, replaces_start: null, ends_at: null, missing: false }}
              isPast={isPast}
            />
            {each.redundant && <div class="muted">This alone would not end the access.</div>}
            {each.lifts.length ? (
              <p class="banner warn">
                This lifts the {each.lifts.length > 1 ? "restrictions" : "restriction"} {each.lifts.join(", ")} for
                others, who may gain access.
              </p>
            ) : null}
          </li>
        ))}
      </ul>
    ) : (
      <p class="muted">It rests on no stored fact; only another context or schema would change it.</p>
    );
  }
  return (
    <ul class="list">
      {request ? (
        <li>
          <div>
            <span class="badge">Send</span> <Prose text={request.text} />
          </div>
          <ChangeSetLines set={request.stored} isPast={isPast} />
        </li>
      ) : (
        obstacle && (
          <li>
            <Prose text={obstacle} />
          </li>
        )
      )}
      {changes.map((set) => (
        <li key={set.changes.map(factText).join()}>
          <ChangeSetLines set={set} isPast={isPast} />
        </li>
      ))}
    </ul>
  );
}

/** If a set lifts restrictions, its summary is a warning. */
function ChangeSetLines({ set, isPast }: { set: ChangeSet; isPast?: boolean }) {
  const lifts = set.lifts.length > 0;
  return (
    <>
      {set.changes.map((change) => (
        <ChangeLine key={factText(change)} change={change} isPast={isPast} />
      ))}
      <div class={lifts ? "banner warn" : "muted"}>
        {[...(set.broad && !lifts ? ["This affects others too."] : []), ...set.summary].map((line) => (
          <div key={line}>
            <Prose text={line} />
          </div>
        ))}
      </div>
    </>
  );
}

/** A relationship is copied as `ringward data write` takes it, with its end. A change for the past may not fit today. */
function ChangeLine({ change, isPast }: { change: Change; isPast?: boolean }) {
  const { add, tuple, replaces, replaces_start: start, ends_at: end } = change;
  const startLabel = isPast ? "Start then" : "Start now";
  return (
    <div class="change">
      <div>
        <span class={start ? "badge warn" : "badge"}>
          {start ? startLabel : replaces ? "Change" : add ? "Add" : "Remove"}
        </span>{" "}
        <FactWords fact={change} verb="as" />
        {replaces && [", in place of ", <code>{JSON.stringify(replaces.value.data)}</code>]}
        {end && [" until ", <Time time={end} />]}
      </div>
      {tuple && !isPast && <Copy label="Copy" text={factText(change) + (end ? ` until ${end}` : "")} />}
    </div>
  );
}

function SchemaLines({ tenant, explanation }: { tenant: string; explanation: Explanation }) {
  const { schema_version: version, tree } = explanation;
  const loaded = useLoad([tenant, version], (signal) => findVersion(tenant, version, signal));
  return (
    <Await loaded={loaded}>
      {(found) => {
        if (!found) return <Muted>Version {version} is no longer stored.</Muted>;
        return (
          <div class="lines definitions">
            {usedDefinitions(found.schema, tree).map(({ line, type, text }) => (
              <div key={line}>
                <Muted>{line}</Muted>
                <Muted>{type}</Muted>
                <code>{text}</code>
              </div>
            ))}
          </div>
        );
      }}
    </Await>
  );
}

/** isInExclusion: whether the step above it speaks against the permission if it holds. */
export function StepItem({ step, isInExclusion = false }: { step: Step; isInExclusion?: boolean }) {
  const holds = step.can === ALLOWED;
  const isAgainst = isInExclusion !== step.excluded;
  const tone = step.error ? "warn" : holds ? (isAgainst ? "bad" : "good") : "";
  return (
    <li>
      <span class={`badge ${tone}`}>{step.error ? "undecided" : holds ? "yes" : "no"}</span>{" "}
      <code class="strong">{step.name}</code>{" "}
      <Muted>
        on <Name text={entityText(step.entity)} />
        {step.excluded && ", an exclusion"}
        {step.definition && <code> = {step.definition}</code>}
        {step.values.map(({ name, value }) => `, ${name} is ${value}`)} {step.error}
      </Muted>
      {step.steps.length > 0 && (
        <ul>
          {step.steps.map((below) => (
            <StepItem key={`${entityText(below.entity)} ${below.name}`} step={below} isInExclusion={isAgainst} />
          ))}
          {step.left_out > 0 && <li class="muted">and {step.left_out} more</li>}
        </ul>
      )}
    </li>
  );
}
