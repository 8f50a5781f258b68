// The results of the playground: errors, assertions, and the reasons for one of them.
import { useMemo } from "preact/hooks";
import { countText, factText } from "../format";
import type { Explanation, Fact, PlaygroundRun } from "../messages";
import type { Mark } from "../parts/codemirror";
import { Graph } from "../parts/graph";
import { Card, Muted, Time, Verdict, WithIds } from "../parts/layout";
import { Causes, eventsBesides, Outlook } from "./causes";
import { FactWords, Named, Prose } from "./facts";
import type { FileLine, Pane } from "./panes";
import { orderedEvidence, pathOf } from "./path";
import { Changes, StepItem } from "./why";

/** Without a pane it concerns the whole file. */
export type Finding = Mark & { pane?: Pane };

/** The assertion to explain, from 1, and for a lookup the id. */
export interface Chosen {
  explain: number;
  explain_id: string;
}

/** A run, with the lines of the file translated into those of the panes. */
export function findingsOf(run: PlaygroundRun, lines: FileLine[]) {
  const { fault, problems, warnings, assertions, explained } = run;
  const located = ({ line, message }: Mark): Finding => {
    const found = lines[Math.min(line, lines.length) - 1];
    return { pane: found?.pane, line: found?.line ?? 0, message: message.replace(/^\w+\[\d+\]: /, "") };
  };
  const errors: Finding[] = fault
    ? run.faults.map((each) => ({
        ...each,
        pane: "Schema",
        message: [each.message, each.hint].filter(Boolean).join("; "),
      }))
    : problems.map(located);
  const remarks = [...errors, ...warnings.map((each): Finding => ({ ...located(each), severity: "warning" }))];
  const results = assertions.map((each) => ({
    ...each,
    mark: located({ line: each.line, message: `${each.title}: expected ${each.expected}, got ${each.actual}` }),
  }));
  const failures = results.filter(({ passed }) => !passed).map(({ mark }) => mark);
  return { errors, remarks, results, failures, marks: [...remarks, ...failures], explained };
}

interface Props {
  run: ReturnType<typeof findingsOf>;
  chosen: Chosen;
  onChoose: (chosen: Chosen) => void;
}

export function Score({ run: { errors, results, failures } }: Pick<Props, "run">) {
  const [tone, text] = errors.length
    ? ["bad", countText(errors.length, "error")]
    : failures.length
      ? ["bad", `${failures.length} of ${results.length} failed`]
      : results.length
        ? ["good", `${results.length} of ${results.length} passed`]
        : ["", "No assertions"];
  return (
    <span class={`badge ${tone}`} role="status">
      {text}
    </span>
  );
}

/** Failed assertions come first. */
export function Results({ run, chosen, onChoose, onGo }: Props & { onGo: (finding: Finding) => void }) {
  const rows = run.results
    .map((each, index) => ({ ...each, number: index + 1 }))
    .sort((one, other) => Number(one.passed) - Number(other.passed));
  return (
    <ul class="results">
      {run.remarks.map((each) => (
        <li key={`${each.line}:${each.column} ${each.message}`} class="remark">
          <span class={each.severity ? "badge warn" : "badge bad"}>{each.severity ? "Warning" : "Error"}</span>
          <div>
            {each.pane && (
              <button type="button" class="link" onClick={() => onGo(each)}>
                {each.pane}, line {each.line}
              </button>
            )}
            <div>{each.message}</div>
          </div>
        </li>
      ))}
      {rows.map(({ number, scenario, kind, title, passed, expected, actual, context, mark }, index) => [
        scenario !== rows[index - 1]?.scenario && <li class="scenario">{scenario}</li>,
        <li key={number} aria-current={number === chosen.explain}>
          <span class={passed ? "badge good" : "badge bad"}>{passed ? "Pass" : "Fail"}</span>
          <div>
            <button type="button" class="link mono" title={`Go to line ${mark.line}`} onClick={() => onGo(mark)}>
              <WithIds text={title} />
            </button>{" "}
            {passed ? (
              <Muted>{expected}</Muted>
            ) : (
              <div>
                expected {expected}, got <strong>{actual}</strong>
              </div>
            )}
            {context && <div class="muted mono">with {context}</div>}
          </div>
          {kind !== "changes" && (
            <button type="button" onClick={() => onChoose({ explain: number, explain_id: "" })}>
              Why?
            </button>
          )}
        </li>,
      ])}
      {!rows.length && !run.errors.length && <li class="muted">The schema compiles. Add an assertion to test it.</li>}
    </ul>
  );
}

export function Reasons({ run: { results, explained }, chosen, onChoose }: Props) {
  const assertion = results[chosen.explain - 1];
  const isLookup = assertion?.kind.endsWith("_filters");
  const choice = isLookup && (
    <>
      <label for="explained-id">For the id</label>
      <input
        id="explained-id"
        list="listed-ids"
        autocomplete="off"
        placeholder={assertion?.ids[0]}
        value={chosen.explain_id}
        onInput={(event) => onChoose({ ...chosen, explain_id: event.currentTarget.value.trim() })}
      />
      <datalist id="listed-ids">
        {assertion?.ids.map((id) => (
          <option key={id} value={id} />
        ))}
      </datalist>
    </>
  );
  return (
    <Card title="Why?" actions={choice}>
      {explained?.explanation ? (
        <Explained {...explained} explanation={explained.explanation} />
      ) : explained ? (
        <p>
          <span class="badge warn">Undecided</span> {explained.error}
        </p>
      ) : (
        <Muted>
          {isLookup
            ? "The list is empty. Enter an id to see why it is not listed."
            : "Choose a result to see its reasons."}
        </Muted>
      )}
    </Card>
  );
}

function Explained(props: { subject: string; entity: string; explanation: Explanation; restored: Fact[] }) {
  const { subject, entity, explanation, restored } = props;
  const path = useMemo(() => pathOf(explanation, subject, restored), [explanation, subject]);
  const params = { subject, entity };
  const timed = orderedEvidence(explanation).filter(({ since, until }) => since || until);
  const hasTimes = timed.length > 0 || explanation.events.length > 0 || explanation.until_unknown;
  const events = eventsBesides(explanation.events, timed);
  return (
    <Named.Provider value={params}>
      <div class="answer">
        <Verdict can={explanation.can} />
        <div class="reasons">
          <Causes {...{ params, explanation }} />
          <p>
            <Prose text={explanation.sentence} />
          </p>
          {hasTimes && <Outlook params={params} explanation={{ ...explanation, events }} />}
          <ul class="outlook">
            {timed.map((fact) => (
              <li key={factText(fact)}>
                <FactWords fact={fact} />
                {fact.since && [" from ", <Time time={fact.since} />]}
                {fact.until && [" until ", <Time time={fact.until} />]}
              </li>
            ))}
            {hasTimes && explanation.at && (
              <li>
                As of <Time time={explanation.at} />
              </li>
            )}
          </ul>
        </div>
      </div>
      <Graph label={`The path from ${subject} to ${entity}`} {...path} />
      <h3>Evaluation</h3>
      <ul class="steps">
        <StepItem step={explanation.tree} />
      </ul>
      <h3>What would change the answer</h3>
      <Changes explanation={{ ...explanation, evidence: orderedEvidence(explanation) }} />
    </Named.Provider>
  );
}
