// The command that undoes the call of a history entry, and the dialog that shows it.
import { useEffect, useRef } from "preact/hooks";
import { grpcListener } from "../api";
import { useLoad } from "../loading";
import { type HistoryEntry, RENAME, SCHEDULE } from "../messages";
import { Copy, FactCode, Time } from "../parts/layout";
import { Await } from "../parts/states";

/** What an erasure leaves in place of an id. */
const REDACTED = "(erased)";

/** A terminal may act on these when they are pasted, even between quotes. */
const UNPRINTABLE = /\p{C}/u;

/** For a POSIX shell. Null for an entry that no undo takes back, or whose call cannot be named. */
export function undoCommand(tenant: string, { tuple, attribute, author }: HistoryEntry): string | null {
  if (!(tuple || attribute) || !author || [SCHEDULE, RENAME].includes(author.caller)) return null;
  const { request_id: id, caller } = author;
  if (!id || id.includes(REDACTED) || UNPRINTABLE.test(id)) return null;
  const words = ["ringward undo", option("request-id", id), option("tenant", tenant)];
  // Callers choose their request ids, so another caller may have used the same.
  if (caller && !UNPRINTABLE.test(caller)) words.push(option("caller", caller));
  return words.join(" ");
}

function option(name: string, value: string): string {
  const quoted = /^[\w@+:,./-]+$/.test(value) ? value : `'${value.replaceAll("'", "'\\''")}'`;
  return `--${name}${value.startsWith("-") ? "=" : " "}${quoted}`;
}

/** Opens when it is shown. */
export function UndoDialog({ tenant, entry, onClose }: { tenant: string; entry: HistoryEntry; onClose: () => void }) {
  const dialog = useRef<HTMLDialogElement>(null);
  useEffect(() => dialog.current?.showModal(), []);
  const loaded = useLoad("", async (signal) => {
    const { port, tls } = await grpcListener(signal);
    return `${undoCommand(tenant, entry)} ${option("address", `${location.hostname}:${port}`)}${tls ? " --tls" : ""}`;
  });
  return (
    <dialog ref={dialog} aria-label="Undo the whole call" onClose={onClose}>
      <div class="stack">
        <h2>Undo the whole call</h2>
        <p>
          A call changed <FactCode fact={entry} /> on <Time time={entry.time} />. This command takes back{" "}
          <strong>all relationships and attributes that the call changed</strong>, not only this entry. If the request
          id was used again, it takes back those calls too.
        </p>
        <Await loaded={loaded}>{(command) => <code class="command">{command}</code>}</Await>
        <p class="muted">
          It shows its plan and asks before it changes anything. Run it in a POSIX shell, with a key that has the roles{" "}
          <code>insight</code> and <code>write-data</code>. If you reach the node's gRPC port through a proxy, change{" "}
          <code>--address</code>.
        </p>
        <div class="inline">
          {loaded.value && <Copy label="Copy command" text={loaded.value} />}
          <button type="button" onClick={() => dialog.current?.close()}>
            Close
          </button>
        </div>
      </div>
    </dialog>
  );
}
