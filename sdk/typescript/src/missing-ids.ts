// Recognizes the ids that a template literal makes of a missing value, as in `user:${undefined}`.
//
// All requests without a user share such an id, so one grant to it would admit them all.

import { InvalidReference } from "./errors.js";

export const OBJECT_ID = "[object Object]";

interface Reference {
  type: string;
  id: string;
}

let hasWarnedOfNull = false;

export function isMissing(id: string): boolean {
  return id === "undefined" || id === OBJECT_ID;
}

/** Throws InvalidReference if one of the references of a write has such an id. */
export function refuseMissing(...references: Reference[]): void {
  const found = findMissing(references);
  if (found) throw new InvalidReference(`cannot write ${described(found)}`);
}

/** Returns whether a question must be denied because of such an id, and warns if so. */
export function deniesMissing(references: Reference[]): boolean {
  const found = findMissing(references);
  if (found) console.warn(`ringward: denied a question about ${described(found)}`);
  return found !== undefined;
}

/** Only warns of `null`, which is also a name that people choose. */
function findMissing(references: Reference[]): Reference | undefined {
  const doubtful = !hasWarnedOfNull && references.find((each) => each.id === "null");
  if (doubtful) {
    hasWarnedOfNull = true;
    console.warn(`ringward: ${doubtful.type}:null is taken as a real id; test for null before you build a reference`);
  }
  return references.find((each) => isMissing(each.id));
}

function described({ type, id }: Reference): string {
  return `${type}:${id}: the id comes from ${id === OBJECT_ID ? "an object" : "a missing value"}; pass the real id`;
}
