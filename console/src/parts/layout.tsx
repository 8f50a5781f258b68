// Small pieces that all views are built from.
import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";
import { entityText, factText, splitLong, timeText, typeOf } from "../format";
import type { usePages } from "../loading";
import { ALLOWED, type Author, DENIED, type Fact, RENAME, SCHEDULE } from "../messages";

export function Card(props: { title: string; actions?: ComponentChildren; children: ComponentChildren }) {
  return (
    <section class="card" aria-label={props.title}>
      <header>
        <h2>
          <WithIds text={props.title} />
        </h2>
        <div class="inline">{props.actions}</div>
      </header>
      {props.children}
    </section>
  );
}

export function Tabs({ label, tabs }: { label: string; tabs: [text: string, href: string, isCurrent: boolean][] }) {
  return (
    <nav class="tabs" aria-label={label}>
      {tabs.map(([text, href, isCurrent]) => (
        <a key={text} href={href} aria-current={isCurrent ? "page" : undefined}>
          {text}
        </a>
      ))}
    </nav>
  );
}

/** In a narrow window each row becomes a block, with the column's name before each cell. */
export function Table({ columns, rows }: { columns: string[]; rows: [key: string, ...cells: ComponentChildren[]][] }) {
  return (
    <table>
      <thead>
        <tr>
          {columns.map((column) => (
            <th key={column}>{column}</th>
          ))}
        </tr>
      </thead>
      <tbody>
        {rows.map(([key, ...cells]) => (
          <tr key={key}>
            {columns.map((column, index) => (
              <td key={column} data-label={column}>
                <div>{cells[index]}</div>
              </td>
            ))}
          </tr>
        ))}
      </tbody>
    </table>
  );
}

export function Pager({ pages, next }: { pages: ReturnType<typeof usePages>; next?: string }) {
  if (pages.number === 1 && !next) return null;
  return (
    <nav class="pager" aria-label="Pages">
      <button type="button" disabled={pages.number === 1} onClick={pages.back}>
        Previous
      </button>
      <span>Page {pages.number}</span>
      <button type="button" aria-disabled={!next} onClick={() => next && pages.next(next)}>
        Next
      </button>
    </nav>
  );
}

/** Browsers offer the clipboard only to pages that come over TLS or from localhost. */
export function Copy({ label, text }: { label: string; text: string }) {
  const [copied, setCopied] = useState("");
  const copy = () => navigator.clipboard.writeText(text).then(() => setCopied(text));
  return isSecureContext ? (
    <button type="button" title={text} onClick={copy}>
      {copied === text ? "Copied" : label}
    </button>
  ) : null;
}

export function Verdict({ can }: { can: string }) {
  if (can === ALLOWED) return <span class="badge good">Allowed</span>;
  return can === DENIED ? <span class="badge bad">Denied</span> : <span class="badge warn">Failed</span>;
}

export const Time = ({ time }: { time: string }) => (
  <time dateTime={time} title={time}>
    {timeText(time)}
  </time>
);

export const Muted = ({ children }: { children: ComponentChildren }) => <span class="muted">{children}</span>;

/** An id or a reference. A long one is shortened in the middle, but is whole on hover and when it is copied. */
export function Id({ text }: { text: string }) {
  const [head, hidden, tail] = splitLong(text);
  if (!hidden) return <span class="id">{text}</span>;
  return (
    <span class="id" title={text}>
      {head}
      <Elided text={hidden} mark="…" />
      {tail}
    </span>
  );
}

/** Shows the mark in place of the text. A copy has the text. */
const Elided = ({ text, mark }: { text: string; mark: string }) => (
  <span class="elided" data-mark={mark}>
    <span>{text}</span>
  </span>
);

/** A title or a sentence in which each `type:id` is an `Id`. */
export const WithIds = ({ text }: { text: string }) => (
  <>{text.split(/(\w+:[^\s#]*[^\s#.,;:'")?])/).map((part, index) => (index % 2 ? <Id text={part} /> : part))}</>
);

/** Breaks, if it must, between the parts of a fact. If the page has `named` a long id, it reads as "this user". */
export function FactCode({ fact, named }: { fact: Fact; named?: string }) {
  const entity = (fact.tuple ?? fact.attribute)?.entity;
  if (!entity) return null;
  const id = (text: string) =>
    text === named && splitLong(text)[1] ? (
      <span class="id named" title={text}>
        <Elided text={text} mark={`this ${typeOf(text)}`} />
      </span>
    ) : (
      <Id text={text} />
    );
  const { tuple } = fact;
  return (
    <code>
      {id(entityText(entity))}
      <wbr />
      {tuple ? (
        <>
          #{tuple.relation}
          <wbr />@{id(entityText(tuple.subject))}
          {tuple.subject.relation && `#${tuple.subject.relation}`}
        </>
      ) : (
        factText(fact).slice(entityText(entity).length)
      )}
    </code>
  );
}

export const BUILT_IN_CALLERS = new Map([
  ["", "anonymous"],
  [SCHEDULE, "the schedule"],
  [RENAME, "a rename"],
]);

export function By({ author }: { author: Author | null }) {
  if (!author) return <div class="muted">not recorded</div>;
  const { caller, bundle, undo, reason, request_id: request } = author;
  return (
    <div title={request ? `Request ${request}` : undefined}>
      {BUILT_IN_CALLERS.has(caller) ? <Muted>{BUILT_IN_CALLERS.get(caller)}</Muted> : <Id text={caller} />}
      {undo && <Muted> through an undo</Muted>}
      {bundle && (
        <Muted>
          {" "}
          through the bundle <Id text={bundle} />
        </Muted>
      )}
      {reason && <q>{reason}</q>}
    </div>
  );
}
