// Facts and sentences in words. The subject and the entity of the question read as "this user" if their ids are long.
import { type ComponentChildren, createContext } from "preact";
import { useContext } from "preact/hooks";
import { entityText, factText, typeOf } from "../format";
import type { Author, Evidence, Fact, Ref } from "../messages";
import { By, Id, Muted, Time } from "../parts/layout";

const SHORT_ID = 16;

export interface Pair {
  subject: string;
  entity: string;
}

/** The subject and the entity that the page has named already. */
export const Named = createContext<Pair>({ subject: "", entity: "" });

const idOf = (text: string) => text.slice(text.indexOf(":") + 1);

/** A `type:id`, which is whole on hover and when it is copied. */
export function Name({ text, isFirst }: { text: string; isFirst?: boolean }) {
  const { subject, entity } = useContext(Named);
  if ((text !== subject && text !== entity) || idOf(text).length <= SHORT_ID) {
    return (
      <code>
        <Id text={text} />
      </code>
    );
  }
  const isAmbiguous = typeOf(subject) === typeOf(entity);
  const mark = isAmbiguous ? `the ${text === subject ? "subject" : "entity"}` : `this ${typeOf(text)}`;
  return (
    <span class="elided alias" data-mark={isFirst ? `T${mark.slice(1)}` : mark} title={text}>
      <span>{text}</span>
    </span>
  );
}

/** Text of the server, which names entities as `type id` or `type:id`, and the subject also by its id alone. */
export function Prose({ text }: { text: string }) {
  const { subject, entity } = useContext(Named);
  const names = new Map<string, string>();
  for (const ref of [entity, subject].filter((each) => idOf(each).length > SHORT_ID)) {
    for (const form of [ref, ref.replace(":", " "), ...(ref === subject ? [idOf(ref)] : [])]) names.set(form, ref);
  }
  const forms = [...names.keys()].map((form) => `${form.replace(/[\\^$.*+?()[\]{}|]/g, "\\$&")}|`).join("");
  const words = text.split(new RegExp(`(?<!\\S)(${forms}[^\\s(]*[\\d:@-][^\\s(]*?)(?=[,;]?(?:\\s|$))`));
  return (
    <>
      {words.map((word, index) => {
        const ref = names.get(word);
        return index % 2 === 0 ? (
          word
        ) : ref ? (
          <Name text={ref} isFirst={index === 1 && !words[0]} />
        ) : (
          <Id text={word} />
        );
      })}
    </>
  );
}

/** If `type:*` itself is asked about, it may be an ordinary id. */
const isWildcard = (subject: Ref, asked: string) => subject.id === "*" && entityText(subject) !== asked;

export function Subject({ subject }: { subject: Ref }) {
  if (isWildcard(subject, useContext(Named).subject)) return <>every {subject.type}</>;
  return (
    <>
      <Name text={entityText(subject)} />
      {subject.relation && <code>#{subject.relation}</code>}
    </>
  );
}

export const preposition = (relation: string) => (relation.endsWith("ed") ? "on" : "of");

/** As "user:ann is viewer of document:plan". verb: stands in place of "is". */
export function FactWords({ fact, verb = "is" }: { fact: Fact; verb?: string }) {
  const { tuple, attribute } = fact;
  if (tuple) {
    return (
      <>
        <Subject subject={tuple.subject} /> {verb} <b>{tuple.relation}</b> {preposition(tuple.relation)}{" "}
        <Name text={entityText(tuple.entity)} />
      </>
    );
  }
  return attribute ? (
    <>
      <b>{attribute.attribute}</b> = <code>{JSON.stringify(attribute.value.data)}</code> on{" "}
      <Name text={entityText(attribute.entity)} />
    </>
  ) : null;
}

/** As " by hr-sync: moved to sales", within a sentence; nothing if the author is unknown. */
export function ByInline({ author, lead = " " }: { author: Author | null; lead?: ComponentChildren }) {
  if (!author?.caller && !author?.reason && !author?.bundle && !author?.undo) return null;
  return (
    <span class="by">
      {lead}by <By author={author} />
    </span>
  );
}

export function Writer({ fact: { contextual, author, rescheduled } }: { fact: Evidence }) {
  if (contextual) return <Muted>sent with the check</Muted>;
  return (
    <>
      <By author={author} />
      {rescheduled && (
        <div class="muted">
          Times changed on <Time time={rescheduled.time} />
          <ByInline author={rescheduled.author} />
        </div>
      )}
    </>
  );
}

/** A path on one line, without its two ends: "member of group:sales › editor of folder:plans › parent". */
export function PathLine({ facts }: { facts: Fact[] }) {
  const { subject, entity } = useContext(Named);
  return (
    <>
      {facts.map((fact, index) => {
        const { tuple, attribute } = fact;
        const owner = (tuple ?? attribute)?.entity;
        return (
          <span key={factText(fact)}>
            {index > 0 && <Muted> › </Muted>}
            {tuple && isWildcard(tuple.subject, subject) && `every ${tuple.subject.type} is `}
            {tuple?.relation ?? `${attribute?.attribute} = ${JSON.stringify(attribute?.value.data)}`}
            {owner && entityText(owner) !== entity && (
              <>
                {` ${preposition(tuple?.relation ?? "")} `}
                <Name text={entityText(owner)} />
              </>
            )}
          </span>
        );
      })}
    </>
  );
}
