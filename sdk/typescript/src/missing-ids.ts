// Recognizes the ids that a template literal makes of a missing value, as in `user:${undefined}`.
//
// All requests without a user share such an id, so one grant to it would admit them all.

import { InvalidReference } from "./errors.js";

export const OBJECT_ID = "[object Object]";

interface Reference {
  type: string;
  id: string;
}

/** The references of a question, a relationship or an attribute. */
interface Parts {
  subject?: Reference;
  entity?: Reference;
}

/** Returns the part that has such an id. An entity may be called `null`: unlike a subject, it stands for no caller. */
export function findMissing({ subject, entity }: Parts): Reference | undefined {
  if (subject?.id === "null") return subject;
  return [subject, entity].find((each) => each?.id === "undefined" || each?.id === OBJECT_ID);
}

/** Throws InvalidReference if a write has such an id. */
export function refuseMissing(parts: Parts): void {
  const found = findMissing(parts);
  if (found) throw new InvalidReference(`cannot write ${described(found)}`);
}

/** Returns whether one of the questions must be denied because of such an id, and warns if so. */
export function deniesMissing(questions: Parts[]): boolean {
  const found = questions.map(findMissing).find(Boolean);
  if (found) console.warn(`ringward: denied a question about ${described(found)}`);
  return found !== undefined;
}

function described({ type, id }: Reference): string {
  return `${type}:${id}: the id comes from ${id === OBJECT_ID ? "an object" : "a missing value"}; pass the real id`;
}
