// Turns an explanation into a graph that leads from the subject to the entity.
import { entityText, factText, parseRef } from "../format";
import {
  ALLOWED,
  type Evidence,
  type Explanation,
  type Fact,
  MISSING_VALUE,
  NOT_SET,
  type Ref,
  type Step,
} from "../messages";
import type { GraphEdge, GraphNode } from "../parts/graph";

const MAX_EDGES = 60;
const MAX_BLOCKING = 3;

/** Why a fact that a path would need does not hold, by the kind of its event. */
export const ABSENCES: Record<string, string> = {
  EVENT_KIND_REVOKED: "removed",
  EVENT_KIND_CANCELLED: "cancelled",
  EVENT_KIND_EXPIRED: "expired",
  EVENT_KIND_STARTS: "starts later",
};

/** Every step, and whether it speaks against the permission if it holds. */
export function* stepsOf(step: Step, isAgainst = false): Generator<[Step, boolean]> {
  const against = isAgainst !== step.excluded;
  yield [step, against];
  for (const below of step.steps) yield* stepsOf(below, against);
}

/** The evidence in the order of the path, from the subject to the entity. */
export function orderedEvidence({ tree, evidence }: Explanation): Evidence[] {
  const visited = [...stepsOf(tree)].flatMap(([step]) => step.evidence.map(factText));
  return evidence.toSorted((a, b) => visited.indexOf(factText(b)) - visited.indexOf(factText(a)));
}

/**
 * The evidence as conditions that hold together, such as the two sides of `a and b`. Each is a path from the subject or
 * from an attribute to the entity. It needs an explanation of the shortest path, whose tree has no alternatives.
 */
export function conditionsOf(explanation: Explanation): Fact[][] {
  const evidence = orderedEvidence(explanation);
  const deciding = new Set(evidence.map(factText));
  // The tree expands a member only once. Where it comes again, the first path below it completes the condition.
  const expanded = new Map<string, Fact[]>();
  const pathsOf = (step: Step): Fact[][] => {
    const member = `${entityText(step.entity)}#${step.name.split(".").at(-1)}`;
    const facts = step.evidence.filter((fact) => deciding.has(factText(fact)));
    const links = facts.filter(({ tuple }) => tuple && `${entityText(tuple.entity)}#${tuple.relation}` !== member);
    const own = facts.filter((fact) => !links.includes(fact)).map((fact): Fact[] => [fact]);
    const [first = expanded.get(member) ?? [], ...others] = [...own, ...step.steps.flatMap(pathsOf)];
    expanded.set(member, first);
    return [first, ...others].map((path) => [...path, ...links]).filter((path) => path.length);
  };
  const found = pathsOf(explanation.tree);
  const texts = found.map((path) => path.map((fact) => `\n${factText(fact)}`).join(""));
  // A link also leads to exclusions that do not apply. That end of another path is no condition of its own.
  const paths = found.filter((_, index) => {
    const text = texts[index] ?? "";
    return texts.indexOf(text) === index && !texts.some((other) => other !== text && other.endsWith(text));
  });
  // The tree is bounded, so it may lack some of the evidence.
  const shown = new Set(paths.flat().map(factText));
  return [...paths, ...evidence.filter((fact) => !shown.has(factText(fact))).map((fact) => [fact])];
}

/** The values that a rule read from the request, or looked for there. */
export const requestValues = (rule: Step) => rule.values.filter(({ name }) => name.startsWith("context.data"));

/** The values that an explanation's rules looked for in the request in vain. */
export function missingValues({ tree, blocking_rules: rules }: Explanation): string[] {
  const values = [...rules, ...[...stepsOf(tree)].map(([step]) => step)].flatMap(requestValues);
  return [...new Set(values.filter(({ value }) => value === MISSING_VALUE).map(({ name }) => name))];
}

export const valueText = ({ name, value }: Step["values"][number]) =>
  `${name} ${value === MISSING_VALUE || value.startsWith(NOT_SET) ? "is" : "="} ${value}`;

export const resultText = (rule: Step) => (rule.can === ALLOWED ? "holds" : "does not hold");

/**
 * The relationships that lead from the subject to its grant, or for a denial to its ban, from the subject on. Conditions
 * beside them are left out. If there are none, as for a public document, it is all evidence.
 */
export function creditedFacts(explanation: Explanation, subject: Ref): Evidence[] {
  const { can, tree } = explanation;
  const textsOf = (step: Step, isExcluded: boolean): string[] => {
    const isBan = isExcluded || step.excluded;
    const own = isBan === (can === ALLOWED) ? [] : step.evidence.map(factText);
    return [...own, ...step.steps.flatMap((below) => textsOf(below, isBan))];
  };
  const deciding = new Set(textsOf(tree, false));
  const evidence = orderedEvidence(explanation);
  const links = evidence.filter((fact) => deciding.has(factText(fact))).toReversed();
  const reached = new Set([entityText(subject), `${subject.type}:*`]);
  const credited: Evidence[] = [];
  for (const holder of reached) {
    for (const fact of links) {
      if (!fact.tuple || entityText(fact.tuple.subject) !== holder) continue;
      credited.push(fact);
      reached.add(entityText(fact.tuple.entity));
    }
  }
  return credited.length ? credited : evidence;
}

/** The first facts that exclude the subject of a denial, besides the attributes of its blocking rules. */
export function blockingFacts(explanation: Explanation): Evidence[] {
  if (explanation.can === ALLOWED) return [];
  const steps = [...stepsOf(explanation.tree)].filter(([step, isAgainst]) => isAgainst && step.can === ALLOWED);
  const against = new Set(steps.flatMap(([step]) => step.evidence.map(factText)));
  for (const rule of explanation.blocking_rules) for (const fact of rule.evidence) against.delete(factText(fact));
  return orderedEvidence(explanation)
    .filter((fact) => against.has(factText(fact)))
    .slice(0, MAX_BLOCKING);
}

/** restored: the facts of the path that a denial had before its removals, or will have after its starts. */
export function pathOf(explanation: Explanation, subjectText: string, restored: Fact[]) {
  const { can, tree, evidence, changes, events, blocking_rules: rules, request_change: request } = explanation;
  const nodes = new Map<string, GraphNode>();
  const edges = new Map<string, GraphEdge>();
  let isCut = false;
  const node = (ref: Ref, isMarked = false) => {
    const id = entityText(ref);
    if (!nodes.has(id)) nodes.set(id, { id, caption: ref.type, title: ref.id, isMarked });
    return id;
  };
  const add = (fact: Fact, kind: GraphEdge["kind"], absence = "missing") => {
    const [id, { tuple, attribute }] = [factText(fact), fact];
    if (edges.has(id)) return;
    if (edges.size >= MAX_EDGES) {
      isCut = true;
    } else if (tuple) {
      const label = kind === "missing" ? `${tuple.relation} (${absence})` : tuple.relation;
      edges.set(id, { from: node(tuple.subject), to: node(tuple.entity), label, kind });
    } else if (attribute) {
      nodes.set(id, { id, caption: attribute.attribute, title: JSON.stringify(attribute.value.data) ?? "" });
      edges.set(id, {
        from: id,
        to: node(attribute.entity),
        label: kind === "missing" ? `(${absence})` : "attribute",
        kind,
      });
    }
  };
  const subject = parseRef(subjectText, "subject");
  node(subject, true);
  node(tree.entity, true);
  for (const [step, isAgainst] of stepsOf(tree)) {
    for (const fact of step.evidence) add(fact, step.can !== ALLOWED ? "plain" : isAgainst ? "bad" : "good");
  }
  for (const fact of evidence) add(fact, can === ALLOWED ? "good" : "plain");
  const absent = can === ALLOWED ? [] : events.filter(({ kind }) => ABSENCES[kind]);
  for (const event of absent.toReversed()) add(event, "missing", ABSENCES[event.kind]);
  for (const fact of restored) add(fact, "plain");
  const remedy = absent.length ? undefined : (request?.stored ?? changes[0]);
  for (const change of remedy?.changes ?? []) if (change.missing) add(change, "missing");
  for (const rule of rules) {
    const id = `${rule.name} for ${entityText(rule.entity)}`;
    const lines = requestValues(rule).map((each) => valueText(each).replace("context.data.", ""));
    nodes.set(id, { id, caption: "rule", title: rule.name, lines });
    edges.set(id, { from: id, to: node(rule.entity), label: resultText(rule), kind: "bad" });
  }
  const everyone = `${subject.type}:*`;
  if (nodes.has(everyone) && subject.id !== "*") {
    edges.set(everyone, { from: node(subject), to: everyone, label: "is one of", kind: "plain" });
  }
  return { nodes: [...nodes.values()], edges: [...edges.values()], isCut };
}
