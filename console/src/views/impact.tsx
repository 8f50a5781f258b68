// Shows who gains and who loses access under a draft, over all stored data.
import { useState } from "preact/hooks";
import { stream, tenantPath } from "../api";
import { countText } from "../format";
import { pause, useFeed } from "../loading";
import type { AccessChange, ComparisonPart, PermissionImpact } from "../messages";
import { Id, Muted, WithIds } from "../parts/layout";
import { Await } from "../parts/states";
import { href } from "../route";

const FIRST_LIMIT_MS = 60_000;
const LONG_LIMIT_MS = 900_000;
const EXAMPLES = 20;
const BADGES: Record<string, string> = { widens: "badge bad", narrows: "badge warn", unknown: "badge warn" };

/** It starts by itself, and is cancelled when the draft changes. */
export function AccessImpact({ tenant, draft }: { tenant: string; draft: string }) {
  const [limit, setLimit] = useState(FIRST_LIMIT_MS);
  const loaded = useFeed<number | ComparisonPart[]>([draft, limit], async (publish, signal) => {
    await pause(400, signal);
    const body = { schema: draft, time_limit_ms: limit, examples: EXAMPLES };
    const parts: ComparisonPart[] = [];
    for await (const more of stream<ComparisonPart>(tenantPath(tenant, "schemas/compare"), body, signal)) {
      parts.push(...more);
      publish(parts.at(-1)?.progress ?? 0);
    }
    publish(parts);
  });
  const extend = limit < LONG_LIMIT_MS ? () => setLimit(LONG_LIMIT_MS) : undefined;
  return (
    <Await loaded={loaded}>
      {(value) =>
        typeof value === "number" ? (
          <label class="comparing">
            <Muted>Comparing both schemas over the stored data</Muted>
            <progress value={value} />
          </label>
        ) : (
          <Results tenant={tenant} parts={value} extend={extend} reload={loaded.reload} />
        )
      }
    </Await>
  );
}

function Results(props: { tenant: string; parts: ComparisonPart[]; extend?: () => void; reload: () => void }) {
  const { tenant, parts, extend, reload } = props;
  const results = parts.flatMap((part) => part.result ?? []);
  const rank = (each: PermissionImpact) => (each.may_widen ? 0 : each.may_narrow ? 1 : 2);
  const affected = results.filter((each) => each.affected).sort((one, other) => rank(one) - rank(other));
  const others = results.length - affected.length;
  return (
    <ul class="list" aria-live="polite">
      {affected.map((each) => (
        <Permission key={`${each.entity_type}.${each.permission}`} tenant={tenant} impact={each} />
      ))}
      {(others > 0 || !affected.length) && (
        <li>
          <span class="badge">Unchanged</span>{" "}
          {affected.length ? countText(others, "other permission") : "Every permission keeps its meaning."}
        </li>
      )}
      <li class="change">
        <Muted>Compared with version {parts[0]?.schema_version}</Muted>
        {extend && affected.some((each) => each.incomplete) ? (
          <button type="button" onClick={extend}>
            Allow {LONG_LIMIT_MS / 60_000} minutes
          </button>
        ) : (
          <button type="button" onClick={reload}>
            Refresh
          </button>
        )}
      </li>
    </ul>
  );
}

function Permission({ tenant, impact }: { tenant: string; impact: PermissionImpact }) {
  return (
    <li class="impact">
      <code>
        {impact.entity_type}.{impact.permission}
      </code>
      {impact.summary.map((line) => {
        const [, verdict = "", rest = ""] = /^(\w+):? ?(.*)$/s.exec(line) ?? [];
        return (
          <div key={line}>
            <span class={BADGES[verdict] ?? "badge"}>{verdict}</span> <WithIds text={rest} />
          </div>
        );
      })}
      {impact.changes.length > 0 && (
        <details>
          <summary>Examples</summary>
          {impact.changes.map((change) => (
            <Examples key={change.kind + change.subject_type} tenant={tenant} impact={impact} change={change} />
          ))}
        </details>
      )}
    </li>
  );
}

/** Each links to the reason for its answer under the latest schema. */
function Examples({ tenant, impact, change }: { tenant: string; impact: PermissionImpact; change: AccessChange }) {
  const { entity_type, permission } = impact;
  const kind = change.kind.replace("ACCESS_CHANGE_KIND_", "").replace("_", " ").toLowerCase();
  return change.examples.map(({ entity_id, subject_id }) => {
    const [type, relation] = change.subject_type.split("#");
    const named = `${type}:${subject_id}${relation ? `#${relation}` : ""}`;
    const subject = subject_id ? named : `any ${change.subject_type || "subject"}`;
    const entity = entity_id ? `${entity_type}:${entity_id}` : `any ${entity_type}`;
    const text = (
      <>
        <Id text={subject} /> on <Id text={entity} />
      </>
    );
    return (
      <div key={subject}>
        <Muted>{kind}:</Muted>{" "}
        {subject_id && entity_id ? <a href={href("why", tenant, { subject, permission, entity })}>{text}</a> : text}
      </div>
    );
  });
}
