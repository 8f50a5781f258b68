// Decides any number of checks in batches.

import type { Call, Connection } from "./connection.js";
import * as decode from "./decode.js";
import type { Question } from "./encode.js";
import { CallFailed } from "./errors.js";
import { deniesMissing, findMissing } from "./missing-ids.js";

const BULK_ITEMS = 100; // the API's limit

/** Returns the verdicts in order. An item that fails is sent to Check, so its error and retries are those of a check. */
export async function verdicts(
  connection: Connection,
  questions: Question[],
  call: (path: string, body: object) => Call,
): Promise<boolean[]> {
  const send = (path: string, body: object) => connection.send("read", call(path, body));
  const hasMissing = deniesMissing(questions);
  const asked = hasMissing ? questions.filter((each) => !findMissing(each)) : questions;
  const allowed = new Set<Question>();

  for (let start = 0; start < asked.length; start += BULK_ITEMS) {
    const items = asked.slice(start, start + BULK_ITEMS);
    const results = (await send("decide", { items })).get("results").list();
    if (results.length !== items.length) {
      throw new CallFailed(`invalid response: ${results.length} results for ${items.length} checks`, "DATA_LOSS");
    }
    for (const [index, result] of results.entries()) {
      const item = items[index] as Question;
      if (decode.verdict(result.optional("error") ? await send("check", item) : result)) allowed.add(item);
    }
  }
  return questions.map((each) => allowed.has(each));
}
