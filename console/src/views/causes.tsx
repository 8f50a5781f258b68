// The causes of a verdict: unknown ids, rules, removals, exclusions, and the starts and ends that will change it.
import { useContext } from "preact/hooks";
import { entityText, factText, refText } from "../format";
import {
  ALLOWED,
  type Event,
  type Explanation,
  type Fact,
  type Forecast,
  MISSING_VALUE,
  SOME_PATHS,
  type Step,
  type UnknownId,
} from "../messages";
import { Muted, Time } from "../parts/layout";
import { href, type Params } from "../route";
import { ByInline, FactWords, Name, Named, Subject } from "./facts";
import { blockingFacts, requestValues, resultText, valueText } from "./path";

/** Without a tenant, as in the playground, there are no links to other questions. */
interface CausesProps {
  tenant?: string;
  params: Params;
  explanation: Explanation;
}

/** What stands above the sentence of a verdict. */
export function Causes({ tenant, params, explanation }: CausesProps) {
  const { can, events, unknown_ids: unknownIds, until, until_unknown: isUnknown } = explanation;
  const rules = explanation.blocking_rules;
  const blocking = blockingFacts(explanation);
  const others = can === ALLOWED ? [] : eventsBesides(events, blocking);
  const isComing = ({ kind }: Event) => kind === "EVENT_KIND_STARTS" || kind === "EVENT_KIND_ENDS";
  return (
    <ul class="causes" aria-label="Causes">
      {unknownIds.map((unknown) => (
        <li key={entityText(unknown.entity)}>
          <Unknown view="why" {...{ tenant, params, unknown }} />
        </li>
      ))}
      {rules.map((rule, index) => (
        <li key={`${entityText(rule.entity)} ${rule.name}`}>
          {index ? "and" : <strong>Blocked:</strong>} <RuleWords rule={rule} />
        </li>
      ))}
      {blocking.map((fact, index) => (
        <li key={factText(fact)}>
          {index || rules.length ? "and" : <strong>Blocked:</strong>} <FactWords fact={fact} />
          {fact.until && [" until ", <Time time={fact.until} />]}
          <ByInline author={fact.author} lead=", as written " />
        </li>
      ))}
      <Events events={others.filter((event) => !isComing(event))} />
      {can !== ALLOWED && until && !isUnknown && (
        <li>
          <strong>
            {params.as_of ? "Was to be" : "Will be"} allowed from <Time time={until} />
          </strong>
        </li>
      )}
      <Events events={others.filter(isComing)} />
    </ul>
  );
}

/** As "inside(networks) does not hold for organization:acme with context.data.ip = '203.0.113.7'", then its arguments. */
function RuleWords({ rule }: { rule: Step }) {
  const request = requestValues(rule);
  const stored = rule.values.filter((each) => !request.includes(each));
  return (
    <>
      <b>{rule.name}</b> {resultText(rule)} for <Name text={entityText(rule.entity)} />
      {request.map((each, index) => [
        index > 0 && " and",
        each.value === MISSING_VALUE ? " without " : " with ",
        <code class="strong">{each.value === MISSING_VALUE ? each.name : valueText(each)}</code>,
      ])}
      {stored.length > 0 && [", where ", <code>{stored.map(valueText).join(", ")}</code>]}
    </>
  );
}

/** What stands below it: when an access ends, and whether there are other paths. */
export function Outlook({ tenant, params, explanation }: CausesProps) {
  const { can, events, until, until_unknown: isUnknown, other_paths: otherPaths } = explanation;
  const isAllowed = can === ALLOWED;
  if (!isAllowed && !isUnknown) return null;
  return (
    <ul class="outlook" aria-label="Outlook">
      <li>
        {isUnknown ? (
          <>
            When access {isAllowed ? "ends" : "begins"} is <End forecast={explanation} />.
          </>
        ) : until ? (
          <strong>
            Access {params.as_of ? "was to end" : "ends"} on <Time time={until} />.
          </strong>
        ) : params.as_of ? (
          "No end was scheduled then."
        ) : (
          "Access has no end."
        )}
        {otherPaths === SOME_PATHS && [
          " There are other paths. ",
          tenant && params.paths !== "all" && (
            <a href={href("why", tenant, { ...params, paths: "all" })}>Show all paths</a>
          ),
        ]}
      </li>
      {isAllowed && <Events events={events} />}
    </ul>
  );
}

/** When an access ends; for an excluded subject, when it begins. */
export function End({ forecast, isExcluded }: { forecast: Forecast; isExcluded?: boolean }) {
  const { until, until_unknown: isUnknown } = forecast;
  if (isUnknown) {
    return (
      <span title="A limit was reached, or a later check cannot be decided">
        unknown{until && [", not before ", <Time time={until} />]}
      </span>
    );
  }
  if (!until) return <Muted>{isExcluded ? "stays denied" : "no end"}</Muted>;
  return (
    <>
      {isExcluded && "allowed from "}
      <Time time={until} />
    </>
  );
}

export const eventsBesides = (events: Event[], facts: Fact[]) =>
  events.filter((event) => !facts.some((fact) => factText(fact) === factText(event)));

export function Events({ events }: { events: Event[] }) {
  return (
    <>
      {events.map((event) => (
        <li key={event.kind + factText(event)}>
          <EventWords event={event} />
        </li>
      ))}
    </>
  );
}

const WORDS: Record<string, [label: string, verb: string, when: string, lead: string]> = {
  EVENT_KIND_CANCELLED: ["Cancelled", "was to become", ", but that was withdrawn on", " "],
  EVENT_KIND_EXPIRED: ["Expired", "was", " until", ", as written "],
  EVENT_KIND_STARTS: ["Starts", "becomes", " on", ", as written "],
  EVENT_KIND_ENDS: ["Ends", "is", " until", ", as written "],
};

function EventWords({ event }: { event: Event }) {
  const { kind, tuple, time, until, author } = event;
  const { subject } = useContext(Named);
  if (!tuple) {
    return (
      <>
        <strong>Removed</strong> <FactWords fact={event} /> on <Time time={time} />
        <ByInline author={author} />
      </>
    );
  }
  const isOwn = refText(tuple.subject) === subject;
  const words = WORDS[kind];
  if (!words) {
    return (
      <>
        <strong>Removed</strong> {!isOwn && [<Subject subject={tuple.subject} />, " "]}from{" "}
        <Name text={entityText(tuple.entity)} /> as <b>{tuple.relation}</b> on <Time time={time} />
        <ByInline author={author} />
      </>
    );
  }
  const [label, verb, when, lead] = words;
  return (
    <>
      <strong>{label}:</strong> <FactWords fact={event} verb={verb} />
      {when} <Time time={time} />
      {until && [" until ", <Time time={until} />]}
      <ByInline {...{ author, lead }} />
    </>
  );
}

/** An id of the question that occurs nowhere, with links to the same view for similar ids. */
export function Unknown(props: { view: string; tenant?: string; params: Params; unknown: UnknownId }) {
  const { view, tenant, params, unknown } = props;
  const text = entityText(unknown.entity);
  const [field, relation] = params.entity === text ? ["entity", ""] : ["subject", params.subject?.slice(text.length)];
  return (
    <>
      <strong>Unknown {field}:</strong> <Name text={text} /> occurs in no relationship or attribute.
      {unknown.similar_ids.map((id, index, { length }) => {
        const similar = `${unknown.entity.type}:${id}`;
        return [
          index ? " or " : " Did you mean ",
          tenant ? (
            <a class="mono" href={href(view, tenant, { ...params, decision: "", [field]: similar + relation })}>
              {similar}
            </a>
          ) : (
            <code>{similar}</code>
          ),
          index === length - 1 && "?",
        ];
      })}
    </>
  );
}
